//! Majorities in scenarios drawn at random, as by `headcount sim swarm`. At most one side has a
//! majority, and every node has one that should.
//!
//! Thousands of scenarios: `HEADCOUNT_TEST_RUNS=2000 cargo test --release -p headcount-sim
//! --features system-tests --test it quorum`.

#![allow(clippy::print_stdout, reason = "what is counted and measured is printed")]

use std::collections::BTreeMap;
use std::time::Duration;

use headcount_sim::{
    DelayFault, EngineSettings, Expect, Fault, Packets, PartitionFault, Report, Scenario,
    Simulation, Start, swarm,
};
use headcount_swim::Detector;

const SEC: Duration = Duration::from_secs(1);

/// Metrics of the checkers, summed over all scenarios.
type Counts = BTreeMap<String, f64>;

fn judge(report: &Report, scenario: &Scenario, counts: &mut Counts) {
    for name in ["quorum_on_one_side", "quorum_where_it_should_be"] {
        let check = report.check(name).expect("a majority is asserted");
        assert!(
            check.pass,
            "seed {}: {name}: {}\n{}",
            report.seed,
            check.detail,
            scenario.to_toml().unwrap_or_default()
        );
    }
    for (name, count) in report.metrics.iter().filter(|(name, _)| name.starts_with("quorum_")) {
        *counts.entry(name.clone()).or_default() += count;
    }
}

/// Number of scenarios for each detector.
fn many() -> usize {
    headcount_tiers::runs(10, 80) as usize
}

/// Runs the first `many` scenarios from seed `first` on that define a quorum. Returns their
/// metrics.
fn run(first: u64, many: usize, detector: Detector) -> Counts {
    let settings = [format!("engine.detector={}", detector.as_str())];
    let drawn = (first..).map(|seed| {
        let scenario = swarm::draw(seed).and_then(|drawn| drawn.with_settings(&settings));
        (seed, scenario.unwrap_or_else(|error| panic!("{seed}: {error}")))
    });
    let has_quorum = |(_, scenario): &(u64, Scenario)| {
        !scenario.engine.voters.is_empty() || scenario.engine.expected_size.is_some()
    };
    let mut counts = Counts::new();
    for (seed, scenario) in drawn.filter(has_quorum).take(many) {
        let simulation = Simulation::new(&scenario, seed).unwrap_or_else(|e| panic!("{seed}: {e}"));
        judge(&simulation.run(), &scenario, &mut counts);
    }
    println!("{}: {many} scenarios, {counts:?}", detector.as_str());
    counts
}

/// Asserts that the runs exercised the checks: partitions, majorities during them, and majorities
/// required beside impaired and cut-off nodes. With up to ten scenarios, each count only has to be
/// above zero.
fn assert_checks_exercised(counts: &Counts, scenarios: usize) {
    let scenarios = if scenarios > 10 { scenarios as f64 } else { 0.0 };
    for (name, least) in [
        ("quorum_looks_while_parted", 50.0),
        ("quorum_majorities_seen", 2_000.0),
        ("quorum_majorities_owed", 1_000.0),
        ("quorum_majorities_owed_beside_trouble", 200.0),
    ] {
        assert!(counts[name] > least * scenarios, "{name}: {counts:?}");
    }
}

#[test]
fn late_answers_do_not_extend_a_majority_beyond_a_cut() {
    let engine = EngineSettings {
        voters: vec!["n0-n4".to_owned()],
        detector: Some(Detector::Swim),
        ..EngineSettings::default()
    };
    let (at, by) = (20 * SEC, 11 * SEC / 4);
    let nodes = vec!["n4".to_owned()];
    let delay = Fault::Delay(DelayFault { at, by, nodes, ..DelayFault::default() });
    // The cuts begin at many different points of the lease renewals.
    let cut = Fault::Partition(PartitionFault {
        at: 40 * SEC,
        until: Some(600 * SEC),
        sides: vec![vec!["n3".to_owned(), "n4".to_owned()]],
        random: 0,
        cut: Some(10 * SEC),
        open: 83 * SEC / 10,
    });
    let scenario = Scenario::new("late", 5, 600 * SEC)
        .engine(engine)
        .start(Start { known: true, ..Start::default() })
        .fault(delay)
        .fault(cut)
        .expect(Expect { no_false_failures: false, ..Expect::default() });
    let report = Simulation::new(&scenario, 1).expect("a scenario").run();
    judge(&report, &scenario, &mut Counts::new());
}

#[cfg(feature = "system-tests")]
#[test]
fn quorum_checks_pass_with_observers() {
    assert_checks_exercised(&run(1_000, many(), Detector::Observers), many());
}

#[cfg(feature = "system-tests")]
#[test]
fn quorum_checks_pass_with_lifeguard() {
    assert_checks_exercised(&run(3_000, many(), Detector::Lifeguard), many());
}

#[cfg(feature = "system-tests")]
#[test]
fn quorum_checks_pass_with_swim() {
    assert_checks_exercised(&run(5_000, many(), Detector::Swim), many());
}

/// Bytes per node and second in a calm cluster, with IP and UDP headers, and pings per node and
/// second that only the quorum needs. The first `voters` members vote.
fn cost(nodes: usize, voters: usize, detector: Detector) -> (f64, f64) {
    let (settled, end) = (30 * SEC, 150 * SEC);
    let voters = if voters > 0 { vec![format!("n0-n{}", voters - 1)] } else { Vec::new() };
    let detector = Some(detector);
    let engine = EngineSettings { voters, detector, ..EngineSettings::default() };
    let start = Start { known: true, ..Start::default() };
    let scenario = Scenario::new("calm", nodes, end).engine(engine).start(start);
    let mut simulation = Simulation::new(&scenario, 1).expect("a scenario");
    let so_far = |simulation: &Simulation| {
        let bytes: u64 = simulation.packets().iter().map(Packets::wire_bytes).sum();
        let engines = (0..nodes).filter_map(|node| simulation.engine(node));
        let pings: u64 = engines.map(|engine| engine.stats().quorum_pings).sum();
        (bytes as f64, pings as f64)
    };
    simulation.run_for(settled);
    let (bytes, pings) = so_far(&simulation);
    simulation.run_for(end - settled);
    let (all_bytes, all_pings) = so_far(&simulation);
    let node_seconds = nodes as f64 * (end - settled).as_secs_f64();
    ((all_bytes - bytes) / node_seconds, (all_pings - pings) / node_seconds)
}

/// `HEADCOUNT_THOROUGH=1 cargo test -p headcount-sim --test it the_cost -- --nocapture`
/// prints the traffic that voters cause.
#[test]
fn the_cost_is_proportional_to_the_voters() {
    println!("| members | voters | observers | lifeguard | swim |");
    for (nodes, voters) in [
        (3, 0),
        (3, 3),
        (5, 0),
        (5, 5),
        (9, 0),
        (9, 9),
        (50, 0),
        (50, 3),
        (50, 5),
        (50, 9),
        (50, 50),
    ]
    .into_iter()
    .filter(|(nodes, _)| *nodes < 50 || headcount_tiers::thorough())
    {
        let costs = [Detector::Observers, Detector::Lifeguard, Detector::Swim]
            .map(|detector| cost(nodes, voters, detector));
        let shown = costs.map(|(bytes, pings)| format!("{bytes:.0} ({pings:.2})"));
        println!("| {nodes} | {voters} | {} |", shown.join(" | "));
        for (_, pings) in costs {
            // At most one ping per voter and half detection time. No voter pings itself.
            assert!(pings <= voters as f64 / 2.5, "{nodes} {voters}: {pings}");
            assert!(voters > 0 || pings == 0.0);
        }
    }
}
