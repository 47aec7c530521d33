//! Scenarios drawn at random, with faults that overlap.
//!
//! They all expect the same: some time after the last fault all views are equal, no member is
//! declared failed that runs and is reachable, at most one side has a majority, and traffic stays
//! within bounds. Every third seed has a liveness phase: a member crashes while the network faults
//! last. Every sixth seed has repeated outages of one node or several, and every twelfth ends with
//! a partition that heals for one protocol only. Every sixth seed has a partial partition, and
//! every 24th a link with a limited rate. Most seeds end with a calm phase, in which a host dies.
//!
//! Each seed generates a scenario with 2 to 200 nodes, random settings, and up to twelve
//! overlapping faults within 75 s. The scenario must also pass the checks that always run, raise no
//! alarm before its first fault, and keep the failure detector's guarantees.
//! `headcount sim swarm --out` shrinks each failing scenario, and saves it as a regression test.

mod bandwidth;
mod calm;
mod cuts;
mod faults;
mod generator;
mod liveness;
mod outages;
mod settings;

use std::collections::BTreeMap;
use std::time::Duration;

use headcount_swim::{Detector, GossipMode};

use crate::report::{Check, Report};
use crate::scenario::{
    ExtraFaultKind, Fault, HangUp, MetricRule, Scenario, ScenarioError, SeedsFault, WriteFault,
};
use faults::{EXTRA_FAULTS, FAULTS, LASTING_FAULTS, REPLACEMENTS};
use generator::Generator;

/// The faults begin this many seconds after the start, when the cluster has formed.
const QUIET_S: usize = 15;

/// All faults are over this many seconds after the start.
const END_S: usize = 75;

/// After the last fault, all views are equal within this many seconds.
const CONVERGED_S: usize = 90;

/// The run goes on for this many seconds after those faults.
const SETTLING_S: usize = CONVERGED_S + 10;

/// A node whose subjects are all silent pings this many members in a period. See `WIDE_SEARCH` in
/// the engine, and the limits in its `detector/observers/watch.rs`.
const WIDE_SEARCH: usize = 64;

/// Larger clusters get no short detection times and no table rounds, and at most this many nodes
/// write keys.
const SMALL_MAX: usize = 20;

/// The settings, as a TOML template for [`generator`]. The detection time is at least five round
/// trips.
const SETTINGS: &str = "
start.seeds = <1|$nodes|$nodes>
<start.known = true|start.interval = '<50ms|400ms>'|>
network.loss = <0|0|0.01|0.05>
<network.latency = { constant = '<200us|2ms|30ms>' }
engine.detection_time = '<5s|5s|$short>'
|network.latency = <{ constant = '100ms' }|{ log_normal = { median = '5ms', sigma = 1 } }>
engine.detection_time = '<5s|10s>'>
engine.exchange = '<auto|auto|full|sketch|stream>'
engine.datagram_budget = <1400|1400|1000>
expect.allows_back_off = true
";

/// Draws the scenario of a seed. It is composed as TOML, so it has the defaults and checks of a
/// file.
///
/// # Errors
/// The scenario is invalid. That is a bug of this function.
pub fn draw(seed: u64) -> Result<Scenario, ScenarioError> {
    let mut generator = Generator::new(seed);
    let nodes = generator.nodes();
    let most = generator.one_of(&[(3, 5), (1, 12)]);
    let count = 1 + generator.below(most);
    let mut faults = draw_faults(&mut generator, FAULTS, count);

    let mut extra_generator = generator.fork(seed);
    let count = extra_generator.one_of(&[(3, 0), (2, 1), (1, 2)]);
    let extra_faults = draw_faults(&mut extra_generator, EXTRA_FAULTS, count);
    let has_liveness = liveness::is_drawn_by(seed);
    faults.extend(draw_faults(&mut extra_generator, LASTING_FAULTS, usize::from(has_liveness)));
    faults.extend(draw_faults(&mut extra_generator, REPLACEMENTS, usize::from(seed % 12 == 5)));
    faults.extend(extra_faults);

    // A short detection time multiplies the work of a run, as the number of nodes does.
    let short_times = if nodes > SMALL_MAX { "5s|4s" } else { "1s|2s" };
    let text = format!(
        "name = 'swarm-{seed}'\nnodes = {nodes}\nduration = '{}s'\nfaults = [\n{}\n]{}\
         expect.converge_within = '{CONVERGED_S}s'\n",
        END_S + SETTLING_S,
        faults.join(",\n"),
        SETTINGS.replace("$nodes", &nodes.to_string()).replace("$short", short_times),
    );
    let mut scenario = Scenario::from_toml(&generator.alternatives(&text))?;
    shorten_reloads(&mut scenario);
    let may_lack_seeds = restore_seeds(&mut scenario);

    if has_liveness {
        liveness::add(&mut scenario, &mut extra_generator);
    }
    let tests_rejoining = seed % 6 == 1 || seed % 12 == 2;
    if tests_rejoining {
        scenario.network.loss = 0.0;
        match seed % 6 {
            1 => outages::repeat(
                &mut scenario,
                &mut extra_generator,
                Duration::from_secs(END_S as u64),
            ),
            _ => outages::heal_one_protocol(&mut scenario, &mut extra_generator),
        }
    }

    let detector = generator.below(10);
    // Only `observers` gives these guarantees.
    let needs_observers = has_liveness || tests_rejoining;
    choose_detector(&mut scenario, if needs_observers { usize::MAX } else { detector });
    // A limited link has the rate and the queue for the default settings.
    if !bandwidth::is_drawn_by(seed) {
        settings::vary(&mut scenario, seed);
    }

    scenario.expect.no_alarms = scenario.network.loss == 0.0;
    scenario.completeness = scenario.promises_completeness();
    let electorate = generator.below(5);
    // A node that finds nobody has no majority.
    if !may_lack_seeds {
        choose_electorate(&mut scenario, electorate);
    }

    if bandwidth::is_drawn_by(seed) {
        bandwidth::add(&mut scenario, &mut extra_generator);
    }
    if cuts::is_drawn_by(seed) {
        cuts::add(&mut scenario, &mut extra_generator);
    }
    bound_traffic(&mut scenario);

    // Keys and leaders need a network that heals soon.
    if !has_liveness && seed % 12 != 2 {
        add_writes(&mut scenario, &mut generator);
        scenario.lease = choose_lease(&scenario, generator.below(6));
    }
    add_wills(&mut scenario, &mut generator);
    if has_liveness {
        liveness::heal(&mut scenario);
    }
    calm::add(&mut scenario, &mut generator);

    // A limited link has the rate and the queue for the default mode without encryption.
    if nodes <= SMALL_MAX && !bandwidth::is_drawn_by(seed) {
        scenario.engine.gossip = generator.one_of(&[(2, None), (1, Some(GossipMode::Tables))]);
        scenario.sealed = generator.below(3) == 0;
    }
    // A run depends on the numbers of its faults, and the seeds of known faults on this order.
    scenario.faults.sort_by_key(|fault| matches!(fault, Fault::Extra(_)));
    Ok(scenario)
}

fn draw_faults(generator: &mut Generator, all: &[(usize, &str)], count: usize) -> Vec<String> {
    let draw = |_| {
        let fault = generator.one_of(all);
        generator.fault(fault, QUIET_S * 1_000, END_S * 1_000)
    };
    (0..count).map(draw).collect()
}

/// Shortens each rejection by all firewalls to less than the pause that a member survives.
fn shorten_reloads(scenario: &mut Scenario) {
    let longest = scenario.engine.config().detection_time * 2 / 5;
    for fault in &mut scenario.faults {
        if let Fault::Extra(fault) = fault
            && fault.kind == ExtraFaultKind::Reject
            && fault.affects_all()
        {
            fault.until = fault.until.map(|until| until.min(fault.at + longest));
        }
    }
}

/// Enables fast crash detection in most scenarios. Proxies close its connections at the worst time:
/// just after a fault has begun.
fn add_wills(scenario: &mut Scenario, generator: &mut Generator) {
    scenario.wills.enabled = generator.below(5) > 0;
    if !scenario.wills.enabled {
        return;
    }
    for fault in scenario.faults.iter().filter(|fault| fault.as_extra().is_none()) {
        let at = fault.at() + Duration::from_millis([0, 1, 30, 700][generator.below(4)]);
        let (nodes, down) = match generator.below(8) {
            0..=3 => (vec![format!("n0-n{}", scenario.nodes - 1)], Duration::ZERO),
            4 if !fault.targets().0.is_empty() && !preserves_membership(fault) => {
                (fault.targets().0[..1].to_vec(), Duration::from_millis(200))
            }
            _ => continue,
        };
        scenario.wills.hang_ups.push(HangUp { at, nodes, down });
    }
}

/// Whether this fault should leave the membership unchanged.
fn preserves_membership(fault: &Fault) -> bool {
    match fault {
        Fault::Partition(_) | Fault::Cut { .. } | Fault::Extra(_) => false,
        Fault::Seeds(_) | Fault::Streams(_) | Fault::Write(_) => true,
        _ => fault.affects_messages() && fault.targets() == (&[], 0),
    }
}

/// Bounds the traffic while faults last. If the membership may change, only probes are bounded: by
/// the rate of a node that tests the links to all eight subjects, with two pings a period each. In
/// a large cluster, a wide search sends more.
fn bound_traffic(scenario: &mut Scenario) {
    let all_started = scenario.start.interval * scenario.nodes as u32;
    let causes_no_updates =
        |fault: &Fault| preserves_membership(fault) && fault.at() >= all_started;
    // An idle node sends a ping and an ack in each period.
    let wide_search = (scenario.most_nodes() - 1).min(WIDE_SEARCH) as f64 / 2.0;
    let (name, most) = match scenario.faults.iter().all(causes_no_updates) {
        true => ("fault_traffic", 3.0),
        false => ("fault_probes", wide_search.max(16.0)),
    };
    let rule = MetricRule { name: name.to_owned(), at_least: None, at_most: Some(most) };
    scenario.expect.metrics.push(rule);
}

/// In most scenarios, nodes write and delete keys.
fn add_writes(scenario: &mut Scenario, generator: &mut Generator) {
    let writers = generator.below(4);
    for delete in [false, true].into_iter().take(writers) {
        let keys = [1, 5, 50][generator.below(3)];
        let seconds = Duration::from_secs;
        scenario.faults.push(Fault::Write(WriteFault {
            at: seconds(QUIET_S as u64),
            until: Some(seconds(END_S as u64)),
            nodes: vec![format!("n0-n{}", generator.below(scenario.nodes.min(SMALL_MAX)))],
            interval: Some(Duration::from_millis([300, 2_000, 20_000][generator.below(3)])),
            keys,
            batch: 1 + generator.below(keys.min(3)),
            bytes: [10, 100, 3_000][generator.below(3)],
            delete,
            shared: generator.below(3) == 0,
            ..WriteFault::default()
        }));
    }
}

/// Enables leader election in some scenarios.
fn choose_lease(scenario: &Scenario, drawn: usize) -> Option<Duration> {
    let drifts = scenario.faults.iter().filter_map(|fault| match fault {
        Fault::Clock(clock) => Some(clock.drift),
        _ => None,
    });
    // Leases tolerate a clock drift of less than 20 %.
    let fits = scenario.nodes >= 3 && !drifts.into_iter().any(|drift| drift >= 0.2);
    let lease = [3, 10].get(drawn).filter(|_| fits);
    lease.map(|seconds| Duration::from_secs(*seconds))
}

/// Gives all nodes working seeds after the faults, if some may have none, because convergence
/// requires a seed. Returns whether nodes may have wrong seeds until then.
fn restore_seeds(scenario: &mut Scenario) -> bool {
    let invalidates_seeds = |fault: &Fault| match fault {
        Fault::Seeds(_) => true,
        Fault::Restart(restart) => restart.new_address,
        Fault::Extra(it) => {
            matches!(it.kind, ExtraFaultKind::AddressChange | ExtraFaultKind::LoadBalancer)
        }
        _ => false,
    };
    let may_lack_seeds =
        scenario.start.seeds < scenario.nodes || scenario.faults.iter().any(invalidates_seeds);
    // Newcomers have the first nodes as seeds, which may all be gone.
    let most_nodes = scenario.most_nodes();
    // Namesakes must be seeds too, because two processes of one name may be the only survivors.
    let taken = scenario.faults.iter().filter_map(|fault| match fault {
        Fault::Namesake { nodes, .. } => nodes.first(),
        _ => None,
    });
    let mut names: BTreeMap<&String, usize> = BTreeMap::new();
    taken.for_each(|name| *names.entry(name).or_insert(1) += 1);
    if may_lack_seeds || most_nodes > scenario.nodes || !names.is_empty() {
        let others = names
            .iter()
            .flat_map(|(name, count)| (2..=*count).map(move |number| format!("{name}#{number}")));
        let seeds = others.chain([format!("n0-n{}", most_nodes - 1)]).collect();
        let at = Duration::from_secs(END_S as u64);
        scenario.faults.push(Fault::Seeds(SeedsFault { at, seeds, ..SeedsFault::default() }));
    }
    may_lack_seeds
}

fn choose_detector(scenario: &mut Scenario, drawn: usize) {
    scenario.expect.no_false_failures = drawn > 1;
    if drawn > 1 {
        return;
    }
    // The published detectors suspect and fail members whose messages are lost. With constant loss
    // there is always a refutation on its way, so tables are never equal.
    scenario.engine.detector = Some([Detector::Swim, Detector::Lifeguard][drawn]);
    scenario.network.loss = 0.0;
}

/// Configures a quorum in small clusters, if the faults meet the conditions of `docs/leaders.md`.
fn choose_electorate(scenario: &mut Scenario, drawn: usize) {
    let breaks_promise = |fault: &Fault| matches!(fault, Fault::Namesake { .. });
    if scenario.most_nodes() > 40 || scenario.faults.iter().any(breaks_promise) {
        return;
    }
    match drawn {
        0 => scenario.engine.voters = vec![format!("n0-n{}", scenario.nodes - 1)],
        1 => scenario.engine.voters = vec![format!("n0-n{}", scenario.nodes / 2)],
        2 => scenario.engine.expected_size = Some(scenario.most_nodes()),
        _ => {}
    }
}

/// The failed checks of a run. Leaves out `faults_struck`, because a random fault may affect no
/// node.
pub fn failed_checks(report: &Report) -> impl Iterator<Item = &Check> {
    report.checks.iter().filter(|check| !check.pass && check.name != "faults_struck")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_seed_draws_a_valid_scenario_of_its_own() {
        let drawn: Vec<Scenario> = (0..1_000).map(|seed| draw(seed).expect("valid")).collect();
        assert_eq!(drawn[7], draw(7).expect("valid"));
        assert_ne!(drawn[7].faults, drawn[8].faults);
        let faults = drawn.iter().flat_map(|scenario| &scenario.faults);
        let kinds: BTreeSet<&str> = faults.map(Fault::kind).collect();
        assert_eq!(kinds.len(), 32, "{kinds:?}");
        let large = drawn.iter().filter(|scenario| scenario.nodes > 33).count();
        let modes =
            drawn.iter().map(|scenario| (scenario.engine.gossip.is_some(), scenario.sealed));
        assert_eq!(BTreeSet::from_iter(modes).len(), 4);
        let timed = drawn.iter().filter(|scenario| scenario.expect.detect_within.is_some()).count();
        assert!(timed >= 300, "{timed}");
        assert!((170..=230).contains(&large), "{large}");
    }

    #[test]
    fn every_third_scenario_keeps_its_network_faults_until_long_after_a_crash() {
        for seed in (0..300).step_by(3) {
            let scenario = draw(seed).expect("valid");
            let is_other = |fault: &&Fault| matches!(fault, Fault::Slow(_) | Fault::Extra(_));
            let network =
                scenario.faults.iter().filter(|it| it.affects_messages() && !is_other(it));
            let healed = scenario.calm_from.unwrap_or(scenario.duration)
                - Duration::from_secs(SETTLING_S as u64);
            assert!(network.into_iter().all(|fault| fault.until() == Some(healed)), "seed {seed}");
            let before = scenario.faults.iter().filter(|fault| fault.at() < healed);
            let last = before.max_by_key(|fault| fault.at()).expect("faults");
            assert_eq!(last.kind(), "crash", "seed {seed}");
            assert!(healed > last.at() + scenario.engine.config().detection_time * 12);
            assert_eq!(scenario.completeness, scenario.most_nodes() <= 100);
        }
    }

    #[test]
    fn every_scenario_with_the_default_detector_is_checked_for_false_failures() {
        for scenario in (0..300).map(|seed| draw(seed).expect("valid")) {
            assert_eq!(scenario.expect.no_false_failures, scenario.engine.detector.is_none());
        }
    }

    #[test]
    fn only_probes_are_bounded_if_a_fault_begins_before_all_nodes_have_started() {
        for (interval, metric) in [("1s", "fault_traffic"), ("10s", "fault_probes")] {
            let faults = "faults = [{ kind = 'loss', at = '20s', rate = 0.1 }]";
            let text = format!(
                "name = 'x'\nnodes = 5\nduration = '60s'\nstart.interval = '{interval}'\n{faults}"
            );
            let mut scenario = Scenario::from_toml(&text).expect("valid");
            bound_traffic(&mut scenario);
            assert_eq!(scenario.expect.metrics[0].name, metric);
        }
    }
}
