//! Draws the engine settings that the template leaves at their defaults.

use std::time::Duration;

use headcount_swim::Detector;

use crate::scenario::Scenario;
use crate::util::random::Random;

/// One of this many scenarios with the detector `observers` varies the settings. The defaults
/// matter most.
const VARIED_ONE_IN: usize = 4;

/// Gives each setting one of two other values in half of the cases. The draws have their own random
/// sequence.
pub(super) fn vary(scenario: &mut Scenario, seed: u64) {
    let mut random = Random::new(seed, "swarm settings");
    let engine = &mut scenario.engine;
    let has_observers = engine.config().detector == Detector::Observers;
    if random.below(VARIED_ONE_IN) > 0 && has_observers {
        return;
    }
    let detection_time = engine.config().detection_time;
    engine.period = draw(&mut random, [detection_time / 6, detection_time / 8]);
    let period = engine.config().period;
    engine.gossip_interval = draw(&mut random, [period / 10, period / 3]);
    engine.gossip_fanout = draw(&mut random, [2, 6]);
    engine.copies = draw(&mut random, [3, 8]);
    engine.exchange_interval = draw(&mut random, [period * 2, period * 8]);
    engine.tombstone_ttl = draw(&mut random, [120, 3_600].map(Duration::from_secs));
    if !has_observers {
        engine.period_max = draw(&mut random, [period * 2, period * 4]);
        engine.probe_timeout = draw(&mut random, [period * 2 / 5, period * 7 / 10]);
        engine.indirect_probes = draw(&mut random, [1, 5]);
        engine.suspicion_alpha = draw(&mut random, [3.0, 6.0]);
    }
    if engine.detector == Some(Detector::Lifeguard) {
        engine.suspicion_beta = draw(&mut random, [2.0, 4.0]);
        engine.suspicion_confirmations = draw(&mut random, [1, 5]);
    }
}

fn draw<T: Copy>(random: &mut Random, values: [T; 2]) -> Option<T> {
    values.get(random.below(2 * values.len())).copied()
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use headcount_swim::Config;

    const NO_KEY: &str =
        "a scenario file has no key for it, so a failing scenario could not be saved";

    /// The settings that are not drawn, with the reasons.
    const EXEMPT: [(&str, &str); 8] = [
        ("cluster", "it only names the cluster"),
        ("cluster_name", "it only names the cluster"),
        (
            "checks",
            "without verification, the sides of a healed partition fail each other by design",
        ),
        (
            "memberlist_retransmit",
            "it imitates memberlist for the calibration, and promises nothing",
        ),
        ("missing_ttl", NO_KEY),
        ("local_health_max", NO_KEY),
        ("reconnect_interval", NO_KEY),
        ("check_age", NO_KEY),
    ];

    /// The fields of a struct with their values, from its debug output, so that a new field shows
    /// up here.
    fn fields(value: impl std::fmt::Debug) -> BTreeMap<String, String> {
        let text = format!("{value:#?}").replace("\n     ", "");
        let fields = text.lines().filter_map(|line| line.trim().split_once(": "));
        fields.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    #[test]
    fn every_engine_setting_is_drawn_or_exempt() {
        let mut drawn = BTreeSet::new();
        let mut all = BTreeSet::new();
        for scenario in (0..300).map(|seed| crate::swarm::draw(seed).unwrap()) {
            let config = scenario.engine.config();
            // An interval that only follows the period is not drawn.
            let usual = Config {
                period: Config::new(config.cluster).period,
                ..Config::new(config.cluster).with_period(config.period)
            };
            for ((name, usual), (_, used)) in fields(usual).into_iter().zip(fields(config)) {
                drawn.extend((usual != used).then(|| name.clone()));
                all.insert(name);
            }
        }
        let exempt = BTreeSet::from(EXEMPT.map(|(name, _)| name.to_owned()));
        assert_eq!(&all - &drawn, exempt);
    }
}
