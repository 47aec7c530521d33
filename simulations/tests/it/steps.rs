//! Simulations controlled step by step: network, streams and faults, seen through the engines.

use std::time::Duration;

use crate::common::{SEC, events, live, simulate};
use headcount_sim::{
    DelayFault, Direction, EngineSettings, EventKind, Expect, Fault, Latency, RateFault,
    RestartFault, Scenario, Simulation, Targets,
};
use headcount_state::Time;

fn at(ms: u64) -> Time {
    Time::from_millis(ms)
}

fn cluster(nodes: usize) -> Scenario {
    Scenario::new("steps", nodes, 120 * SEC).network(Latency::Constant(SEC / 1_000), 0.0)
}

/// Time of the first event of this kind at `observer`.
fn first(simulation: &Simulation, observer: usize, kind: EventKind) -> Option<Time> {
    events(simulation, observer, kind).first().map(|event| event.at)
}

#[test]
fn nodes_that_join_through_a_seed_learn_of_each_other() {
    let mut simulation = simulate(&cluster(5));
    simulation.run_until(at(3_000));
    assert!((0..5).all(|node| live(&simulation, node) == 5));
    assert_eq!(simulation.now(), at(3_000));
    let joined = first(&simulation, 1, EventKind::SeedJoined).unwrap();
    assert!(joined >= at(3), "a stream takes a round trip to open and a half to be answered");
}

#[test]
fn streams_to_a_crashed_process_are_refused_and_to_a_dead_host_time_out() {
    for (silent, least, most) in [(false, 2, 2), (true, 10_000, 10_000)] {
        let crash = Fault::Crash { at: SEC, nodes: vec!["n0".to_owned()], random: 0, silent };
        let late = Fault::Join { at: 2 * SEC, count: 1 };
        let mut simulation = simulate(&cluster(1).fault(crash).fault(late));
        simulation.run_until(at(13_000));
        let failed = first(&simulation, 1, EventKind::SeedFailed).unwrap().as_millis() - 2_000;
        assert!((least..=most).contains(&failed), "silent {silent}: {failed} ms");
    }
}

#[test]
fn a_stream_survives_a_short_cut() {
    let mut simulation = simulate(&cluster(2));
    simulation.partition(&[&[0]]);
    simulation.run_until(at(2_000));
    assert_eq!(first(&simulation, 1, EventKind::SeedJoined), None);
    simulation.heal();
    simulation.run_until(at(6_000));
    assert!(first(&simulation, 1, EventKind::SeedJoined).is_some());
    assert_eq!(first(&simulation, 1, EventKind::SeedFailed), None);
}

#[test]
fn packet_loss_delays_streams_and_does_not_break_them() {
    let lossy = cluster(2).network(Latency::Constant(SEC / 1_000), 0.5);
    let mut times = Vec::new();
    for seed in 0..20 {
        let mut simulation = Simulation::new(&lossy, seed).unwrap();
        simulation.run_until(at(5_000));
        times.extend(first(&simulation, 1, EventKind::SeedJoined).map(Time::as_millis));
    }
    assert!(times.len() >= 18, "{times:?}");
    assert!(times.iter().any(|ms| *ms > 200), "{times:?}");
}

#[test]
fn sides_of_a_partition_fail_each_other_and_merge_after_it() {
    let mut simulation = simulate(&cluster(6));
    simulation.run_until(at(3_000));
    simulation.partition(&[&[0, 1], &[2, 3]]);
    simulation.run_until(at(60_000));
    assert!((0..6).all(|node| live(&simulation, node) == 2));
    simulation.heal();
    simulation.run_until(at(80_000));
    assert!((0..6).all(|node| live(&simulation, node) == 6));
    assert!(simulation.report().check("no_false_failures").unwrap().pass);
}

#[test]
fn a_crashed_node_restarts_without_memory() {
    let mut simulation = simulate(&cluster(4));
    simulation.run_until(at(3_000));
    let before = simulation.engine(2).unwrap().table().own_life();
    simulation.crash(2);
    assert!(simulation.engine(2).is_none());
    simulation.run_until(at(30_000));
    assert_eq!(live(&simulation, 0), 3);
    simulation.restart(2);
    assert_eq!(live(&simulation, 2), 1);
    simulation.run_until(at(35_000));
    assert!((0..4).all(|node| live(&simulation, node) == 4));
    let after = simulation.engine(2).unwrap().table().own_life();
    assert!(after.generation > before.generation && after.instance != before.instance);
    assert!(first(&simulation, 0, EventKind::Restarted).is_some());
}

#[test]
fn a_leaving_node_stops_after_acknowledgements() {
    let mut simulation = simulate(&cluster(4));
    simulation.run_until(at(3_000));
    simulation.leave(3);
    assert!(simulation.engine(3).is_some(), "it waits for acknowledgements");
    simulation.run_until(at(13_000));
    assert!(simulation.engine(3).is_none());
    assert!(first(&simulation, 3, EventKind::Departed).is_some());
    assert!((0..3).all(|node| first(&simulation, node, EventKind::Left).is_some()));
}

#[test]
fn a_deaf_node_is_suspected_and_recovers() {
    let deaf = Fault::Loss(RateFault {
        at: 5 * SEC,
        until: Some(60 * SEC),
        rate: 1.0,
        nodes: vec!["n1".to_owned()],
        random: 0,
        direction: Direction::In,
    });
    let mut simulation = simulate(&cluster(6).fault(deaf));
    simulation.run_until(at(50_000));
    assert!(first(&simulation, 0, EventKind::Suspected).is_some());
    simulation.run_until(at(80_000));
    let report = simulation.report();
    assert_eq!(report.metrics["faults_fired"], 1.0);
    assert!(report.metrics["datagrams_dropped_loss"] > 10.0);
    assert!((0..6).all(|node| live(&simulation, node) == 6), "{report}");
}

#[test]
fn a_one_way_cut_drops_one_direction() {
    let mute = Fault::Cut {
        at: 5 * SEC,
        until: Some(50 * SEC),
        from: Some(vec!["n1".to_owned()]),
        to: None,
    };
    let mut simulation = simulate(&cluster(6).fault(mute));
    simulation.run_until(at(45_000));
    assert!((2..6).all(|node| live(&simulation, node) == 5));
    simulation.run_until(at(70_000));
    assert!((0..6).all(|node| live(&simulation, node) == 6));
    assert!(simulation.report().metrics["datagrams_dropped_cut"] > 0.0);
}

#[test]
fn a_node_restarts_with_a_clock_that_is_behind() {
    let restart = RestartFault {
        at: 10 * SEC,
        nodes: vec!["n2".to_owned()],
        clock_behind: Duration::from_secs(86_400),
        ..RestartFault::default()
    };
    let scenario =
        cluster(5).fault(Fault::Restart(restart)).expect(Expect::converge_within(5 * SEC));
    let report = simulate(&scenario).run();
    assert!(report.passed(), "{report}");
}

#[test]
fn joins_through_a_delayed_seed_take_longer() {
    let nodes = vec!["n0".to_owned()];
    let slow = Fault::Delay(DelayFault { by: SEC / 50, nodes, ..DelayFault::default() });
    let joined = |scenario: Scenario| {
        let late = scenario.fault(Fault::Join { at: SEC, count: 1 });
        let mut simulation = simulate(&late);
        simulation.run_until(at(3_000));
        first(&simulation, 1, EventKind::SeedJoined).map(|joined| joined.as_millis() - 1_000)
    };
    let (fast, slow) = (joined(cluster(1)).unwrap(), joined(cluster(1).fault(slow)).unwrap());
    assert_eq!(slow, fast * 21, "every trip of 1 ms takes 21 ms");
}

#[cfg(feature = "system-tests")]
#[test]
fn a_shorter_period_detects_sooner() {
    let detected = |period| {
        let engine = EngineSettings { period: Some(period), ..EngineSettings::default() };
        let crash = Fault::crash(20 * SEC, Targets::random(1));
        let scenario = cluster(10).engine(engine).fault(crash);
        let first =
            |seed| Simulation::new(&scenario, seed).unwrap().run().metrics["first_failed_s"];
        (1..=10).map(first).sum::<f64>()
    };
    let ratio = detected(SEC) / detected(SEC / 5);
    assert!((4.0..6.0).contains(&ratio), "{ratio}");
}

#[test]
fn a_fault_that_affects_no_node_is_reported() {
    let twice = cluster(3)
        .fault(Fault::crash(5 * SEC, Targets::nodes(&["n1"])))
        .fault(Fault::crash(6 * SEC, Targets::nodes(&["n1"])));
    let report = simulate(&twice).run();
    let check = report.check("faults_struck").unwrap();
    assert!(!check.pass);
    assert!(check.detail.contains("but faults[1], a crash"), "{}", check.detail);
}

#[test]
fn a_crash_that_is_noticed_too_late_fails_its_check() {
    let impatient = Expect { detect_within: Some(SEC), ..Expect::default() };
    let crash = Fault::crash(20 * SEC, Targets::random(1));
    let report = simulate(&cluster(5).fault(crash).expect(impatient)).run();
    assert!(!report.check("detection").unwrap().pass);
    assert!(report.check("no_false_failures").unwrap().pass);
}
