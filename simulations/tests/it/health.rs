//! Cluster health and early warning, seen through the engines.

use std::time::Duration;

use crate::common::{SEC, events, simulate};
use headcount_sim::{EventKind, Fault, Latency, Scenario, Simulation, SlowFault, Start, Targets};
use headcount_state::{MemberId, Time};
use headcount_swim::{ClusterHealth, HealthLevel, MissingCause};

fn cluster(nodes: usize, lasts: Duration) -> Scenario {
    Scenario::new("health", nodes, lasts)
        .network(Latency::Constant(SEC / 1_000), 0.0)
        .start(Start { known: true, ..Start::default() })
}

fn health(simulation: &Simulation, node: usize) -> ClusterHealth {
    simulation.engine(node).expect("a running node").cluster_health()
}

/// Times of all events of this kind at `observer`, in seconds.
fn event_times(simulation: &Simulation, observer: usize, kind: EventKind) -> Vec<f64> {
    events(simulation, observer, kind).iter().map(|event| event.at.as_secs_f64()).collect()
}

fn warning(simulation: &Simulation, of: &str) -> u8 {
    let engines = (0..simulation.len()).filter_map(|node| simulation.engine(node));
    let warnings = engines.map(|engine| engine.warning(MemberId::of(of), simulation.now()));
    warnings.max().unwrap_or(0)
}

#[test]
fn the_level_falls_with_crashes_and_stays_low_when_they_are_forgotten() {
    let mut scenario = cluster(10, 900 * SEC);
    // Short enough that dead members are forgotten within the test.
    scenario.engine.tombstone_ttl = Some(30 * SEC);
    let mut simulation = simulate(&scenario);
    simulation.run_until(Time::ZERO + 10 * SEC);
    let ten = ClusterHealth { present: 10, ..ClusterHealth::default() };
    assert_eq!(health(&simulation, 0), ten);
    (6..10).for_each(|node| simulation.crash(node));
    simulation.run_for(10 * SEC);
    let found = health(&simulation, 0);
    let cause = Some(MissingCause::Failed);
    let level = HealthLevel::Critical;
    assert_eq!(found, ClusterHealth { level, present: 6, missing: 4, cause, ..ten });
    simulation.run_for(300 * SEC);
    let shown = simulation.engine(0).map(|engine| engine.members().count());
    assert_eq!(shown, Some(6), "the dead members are forgotten");
    assert_eq!(health(&simulation, 0), found);
    // One more node crashes, and is forgotten too.
    simulation.crash(5);
    simulation.run_for(200 * SEC);
    assert_eq!(health(&simulation, 0).level, HealthLevel::Critical);
    assert_eq!((health(&simulation, 0).present, health(&simulation, 0).missing), (5, 5));
    let changes = event_times(&simulation, 0, EventKind::HealthChanged);
    assert!((1..=3).contains(&changes.len()), "{changes:?}");
}

#[test]
fn a_member_that_left_is_not_missing() {
    let mut simulation = simulate(&cluster(4, 60 * SEC));
    simulation.run_until(Time::ZERO + 10 * SEC);
    (2..4).for_each(|node| simulation.leave(node));
    simulation.run_for(20 * SEC);
    let two = ClusterHealth { present: 2, ..ClusterHealth::default() };
    assert_eq!(health(&simulation, 0), two);
    assert_eq!(event_times(&simulation, 0, EventKind::HealthChanged), [0.0; 0]);
}

#[test]
fn the_level_rises_two_detection_times_after_a_return() {
    let mut simulation = simulate(&cluster(4, 120 * SEC));
    simulation.run_until(Time::ZERO + 10 * SEC);
    simulation.crash(3);
    simulation.run_for(10 * SEC);
    assert_eq!(health(&simulation, 0).level, HealthLevel::Degraded);
    simulation.restart(3);
    simulation.run_for(8 * SEC);
    let back = health(&simulation, 0);
    assert_eq!((back.level, back.missing, back.cause), (HealthLevel::Degraded, 0, None));
    simulation.run_for(6 * SEC);
    assert_eq!(health(&simulation, 0).level, HealthLevel::Healthy);
    assert_eq!(event_times(&simulation, 0, EventKind::HealthChanged).len(), 2);
}

#[test]
fn partitions_and_isolation_have_their_own_causes() {
    let mut simulation = simulate(&cluster(10, 120 * SEC));
    simulation.run_until(Time::ZERO + 10 * SEC);
    simulation.partition(&[&[0, 1, 2, 3], &[9]]);
    simulation.run_for(20 * SEC);
    let part = health(&simulation, 0);
    assert_eq!((part.level, part.present, part.missing), (HealthLevel::Failed, 4, 6));
    assert_eq!(part.cause, Some(MissingCause::CutOff));
    let rest = health(&simulation, 4);
    assert_eq!((rest.level, rest.cause), (HealthLevel::Critical, Some(MissingCause::CutOff)));
    let alone = health(&simulation, 9);
    assert_eq!((alone.level, alone.present), (HealthLevel::Failed, 1));
    assert_eq!(alone.cause, Some(MissingCause::Isolated));
    simulation.heal();
    simulation.run_for(40 * SEC);
    let ten = ClusterHealth { present: 10, ..ClusterHealth::default() };
    assert!((0..10).all(|node| health(&simulation, node) == ten));
}

#[test]
fn a_slow_member_is_degrading_until_it_recovers() {
    // The delay is close to the threshold, so some seeds give no warning. A much slower member
    // would fail.
    let warned = (1..=20).filter(|seed| warns_of_slow_member(*seed)).count();
    assert!(warned > 10, "only {warned} of 20 runs have a warning");
}

/// Whether any node warns. Each warning must be about the slow member, and must end.
fn warns_of_slow_member(seed: u64) -> bool {
    let slow = |at: u32, until: u32, ms: u64| {
        let slow = SlowFault::new(at * SEC, &["n3"], Duration::from_millis(ms));
        Fault::Slow(SlowFault { until: Some(until * SEC), ..slow })
    };
    let scenario = cluster(8, 300 * SEC).fault(slow(100, 140, 130));
    let mut simulation = Simulation::new(&scenario, seed).expect("a valid scenario");
    simulation.run_until(Time::ZERO + 100 * SEC);
    assert_eq!(warning(&simulation, "n3"), 0, "seed {seed}");
    // The score fades while observers get used to the slowness.
    let scores = (0..40).map(|_| {
        simulation.run_for(SEC);
        warning(&simulation, "n3")
    });
    let peak = scores.max();
    assert_eq!(warning(&simulation, "n4"), 0, "seed {seed}");
    simulation.run_until(Time::ZERO + 300 * SEC);
    let subject = MemberId::of("n3");
    let all = |kind| {
        let of = simulation.events().filter(move |s| s.kind == kind);
        of.map(|s| (s.subject, s.at.as_secs_f64())).collect::<Vec<_>>()
    };
    let (degrading, steady) = (all(EventKind::Degrading), all(EventKind::Steady));
    assert_eq!(degrading.len(), steady.len(), "seed {seed}: {degrading:?} {steady:?}");
    let right = |(of, at): &(Option<MemberId>, f64)| *of == Some(subject) && *at > 100.0;
    assert!(degrading.iter().all(right), "seed {seed}: {degrading:?}");
    assert!(
        simulation.events().all(|s| s.kind != EventKind::Failed),
        "seed {seed}: early warning removes no member"
    );
    peak >= Some(50) && !degrading.is_empty()
}

#[test]
fn one_bad_link_raises_no_warning() {
    let (from, to) = (Some(vec!["n0".to_owned()]), Some(vec!["n3".to_owned()]));
    let cut = Fault::Cut { at: 100 * SEC, until: None, from, to };
    let mut simulation = simulate(&cluster(12, 200 * SEC).fault(cut));
    simulation.run_until(Time::ZERO + 200 * SEC);
    let seen: Vec<_> = simulation.events().filter(|s| s.kind == EventKind::Degrading).collect();
    assert!(seen.is_empty(), "{seen:?}");
}

#[test]
fn a_member_notices_its_own_pauses() {
    let pauses = |number: u32| {
        let at = (50 + 5 * number) * SEC;
        Fault::freeze(at, at + 2 * SEC, Targets::nodes(&["n2"]))
    };
    let scenario = (0..4).map(pauses).fold(cluster(5, 80 * SEC), Scenario::fault);
    let mut simulation = simulate(&scenario);
    simulation.run_until(Time::ZERO + 68 * SEC);
    let own = simulation.engine(2).map(|e| e.warning(MemberId::of("n2"), simulation.now()));
    assert!(own.is_some_and(|own| own >= 50), "{own:?}");
    assert!(warning(&simulation, "n1") < 50);
}
