//! Reports the settings that have no effect in this node's cluster, and members that may run with
//! other parameters.
//!
//! An agent reports `setting_ignored` in these cases:
//!
//! - The cluster uses another `--detection-time`, `--period` or `--detector` than the agent was
//!   given.
//! - `--missing-ttl` or `--tombstone-ttl` is too short for the cluster, so the agent has raised it,
//!   or `--missing-ttl` exceeds 49 days.
//! - `--period-max` is set, but the cluster's detector is `observers`, or its period is at least
//!   that long.
//! - `--will on` is set, but the cluster's detector is `swim` or `lifeguard`.
//! - With those two detectors, `--detection-time` and `--period` both differ from their defaults,
//!   and the detection time is shorter than five periods. It then does not shorten the suspicions.
//!
//! If two running clusters with different values merge, their members may keep their own values
//! until the next `headcount set`.

use headcount_state::KeyIds;
use headcount_swim::{Config, Detector, Engine};

use crate::diagnosis::{Part, ProblemKind, ProblemReporter, Remedy};

#[derive(Debug)]
pub(super) struct SettingsWatch {
    own: Box<Config>,
    /// Fast crash detection was turned on explicitly.
    wants_wills: bool,
    ignored: ProblemReporter,
    conflict: ProblemReporter,
}

impl SettingsWatch {
    pub(super) fn new(
        own: &Config,
        wants_wills: bool,
        reporter: impl Fn() -> ProblemReporter,
    ) -> SettingsWatch {
        let own = Box::new(own.clone());
        SettingsWatch { own, wants_wills, ignored: reporter(), conflict: reporter() }
    }

    /// Until a node is ready, it does not know the parameters of its cluster.
    pub(super) fn report(&self, engine: &Engine, is_ready: bool) {
        if !is_ready {
            return;
        }
        let set = || with_command("set", engine);
        let findings = without_effect(&self.own, engine.config(), self.wants_wills);
        self.ignored.set((!findings.is_empty()).then(|| {
            let remedy = "change this node's configuration, or the cluster's parameters";
            ProblemKind::SettingIgnored.public(findings.join("; "), Remedy::from(remedy) + set())
        }));
        self.conflict.set(engine.parameter_conflict().map(|reason| {
            let remedy = Remedy::from("give all members the same parameters") + set();
            ProblemKind::ParametersDiffer.public(reason, remedy + ", or upgrade the oldest members")
        }));
    }
}

/// The words "with `headcount set`". Without a key, a node takes that command only from its agent.
pub(super) fn with_command(set: &str, engine: &Engine) -> Part {
    let has_key = engine.table().own_attributes().keys != KeyIds::PLAIN;
    match has_key {
        true => Part::command(set).after(" with "),
        false => Part::command(set).needs_agent(" with ", "").or_method("set_parameters"),
    }
}

/// What `own` asks for beyond the defaults, and does not get from the configuration `in_force`. A
/// sentence each.
fn without_effect(own: &Config, in_force: &Config, wants_wills: bool) -> Vec<String> {
    use Detector::{Lifeguard, Observers, Swim};

    // A program may set the period with or without the intervals that follow it.
    let plain = Config::new(own.cluster);
    let usual = plain.clone().with_period(own.period);
    let has_probe_timeout =
        ![plain.probe_timeout, usual.probe_timeout].contains(&own.probe_timeout);
    let adapts = own.period_max > own.period;

    // Each setting, whether it differs from its default, and the detectors that use it.
    let by_detector: [(&str, bool, &[Detector]); 8] = [
        ("--period-max", adapts, &[Swim, Lifeguard]),
        ("--will on", wants_wills, &[Observers]),
        ("probe_timeout", has_probe_timeout, &[Swim, Lifeguard]),
        ("indirect_probes", own.indirect_probes != usual.indirect_probes, &[Swim, Lifeguard]),
        ("suspicion_alpha", own.suspicion_alpha != usual.suspicion_alpha, &[Swim, Lifeguard]),
        ("suspicion_beta", own.suspicion_beta != usual.suspicion_beta, &[Lifeguard]),
        (
            "suspicion_confirmations",
            own.suspicion_confirmations != usual.suspicion_confirmations,
            &[Lifeguard],
        ),
        (
            "local_health_max",
            own.local_health_max != usual.local_health_max,
            &[Lifeguard, Observers],
        ),
    ];

    let detector = in_force.detector;
    let period = in_force.period;
    let mut findings = Vec::new();
    for (name, _, _) in
        by_detector.iter().filter(|(_, is_set, users)| *is_set && !users.contains(&detector))
    {
        findings.push(format!("{name} has no effect with the detector {}", detector.as_str()));
    }
    if adapts && detector != Observers && in_force.period_max == period {
        findings
            .push(format!("--period-max has no effect with the cluster's period of {period:?}"));
    }

    let time = own.detection_time;
    if detector != Observers
        && time != plain.detection_time
        && time == in_force.detection_time
        && time < period * 5
        && period > plain.clone().with_detection_time(time).period
    {
        findings.push(format!(
            "--detection-time below five periods has no effect on the suspicions of the detector {}",
            detector.as_str()
        ));
    }

    let intervals = |config: &Config| {
        [
            config.probe_timeout,
            config.gossip_interval,
            config.exchange_interval,
            config.reconnect_interval,
            config.check_age,
        ]
    };
    let names = [
        "probe_timeout",
        "gossip_interval",
        "exchange_interval",
        "reconnect_interval",
        "check_age",
    ];
    for (place, name) in names.into_iter().enumerate() {
        if ![&plain, &usual, in_force]
            .into_iter()
            .any(|other| intervals(other)[place] == intervals(own)[place])
        {
            findings.push(format!(
                "{name} has no effect, because it follows the cluster's period of {period:?}"
            ));
        }
    }

    if in_force.missing_ttl > own.missing_ttl {
        findings.push(format!(
            "--missing-ttl is raised to the cluster's detection time of {:?}",
            in_force.missing_ttl
        ));
    }
    if in_force.limits.tombstone_ttl > own.limits.tombstone_ttl {
        findings.push(format!("--tombstone-ttl is raised to the cluster's period of {period:?}"));
    }

    findings
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use headcount_wire::ClusterId;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn each_setting_is_reported_with_exactly_the_detectors_that_ignore_it() {
        let usual = || Config::new(ClusterId::of("test"));
        for (own, wants_wills, ignored_by) in [
            (usual(), false, ""),
            (usual(), true, "swim lifeguard"),
            (Config { period_max: 2 * SECOND, ..usual() }, false, "observers"),
            (Config { probe_timeout: SECOND / 4, ..usual() }, false, "observers"),
            (Config { indirect_probes: 1, ..usual() }, false, "observers"),
            (Config { suspicion_alpha: 2.0, ..usual() }, false, "observers"),
            (Config { suspicion_beta: 2.0, ..usual() }, false, "swim observers"),
            (Config { suspicion_confirmations: 1, ..usual() }, false, "swim observers"),
            (Config { detection_time: 4 * SECOND, ..usual() }, false, "swim lifeguard"),
            (Config { period: 2 * SECOND, period_max: 2 * SECOND, ..usual() }, false, ""),
            (Config { local_health_max: 1, ..usual() }, false, "swim"),
            (
                Config { detection_time: 9 * SECOND, check_age: SECOND, copies: 9, ..usual() },
                false,
                "",
            ),
        ] {
            let ignores = |detector: &Detector| {
                !without_effect(&own, &Config { detector: *detector, ..own.clone() }, wants_wills)
                    .is_empty()
            };
            let detectors: Vec<_> =
                Detector::ALL.into_iter().filter(ignores).map(Detector::as_str).collect();
            assert_eq!(detectors.join(" "), ignored_by, "{own:?}");
        }
    }

    #[test]
    fn an_interval_that_another_period_has_replaced_is_reported() {
        let own = Config {
            detector: Detector::Swim,
            period_max: 2 * SECOND,
            check_age: SECOND,
            ..Config::new(ClusterId::of("test"))
        };
        let expected = [
            "--period-max has no effect with the cluster's period of 2s",
            "check_age has no effect, because it follows the cluster's period of 2s",
        ];
        assert_eq!(without_effect(&own, &own.clone().with_period(2 * SECOND), false), expected);
    }
}
