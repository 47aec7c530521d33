//! Crashes, pauses and network partitions, with the detectors `swim` and `lifeguard`. The tests of
//! the detector `observers` are in `observers/`.

use std::time::Duration;

use crate::net::{self, Net, config, id};
use headcount_state::{Status, Time, Update};
use headcount_swim::{Config, Detector, Event};
use headcount_wire::Body;

fn swim() -> Config {
    Config { detector: Detector::Swim, ..config() }
}

fn lifeguard() -> Config {
    Config { detector: Detector::Lifeguard, ..config() }
}

/// When the first event of a kind happened at a node.
fn first(net: &Net, at: usize, kind: fn(&Event) -> bool) -> Option<Time> {
    net.events.iter().find(|(_, node, e)| *node == at && kind(e)).map(|(time, _, _)| *time)
}

#[test]
fn a_crashed_member_is_suspected_and_then_failed_at_all_nodes() {
    for config in [lifeguard(), swim()] {
        let mut net = Net::converged(8, &config);
        net.kill(3);
        let killed = net.now;
        let all = |net: &Net| (0..8).all(|at| at == 3 || net.status(at, 3) == Some(Status::Failed));
        assert!(net.run_until(killed + Duration::from_secs(30), all), "{:?}", config.detector);
        for at in (0..8).filter(|at| *at != 3) {
            let failed = first(&net, at, |e| matches!(e, Event::Failed(_))).expect("declared");
            // No suspicion is shorter than alpha * T.
            assert!(failed.since(killed) >= Duration::from_secs(5), "too early: {failed}");
        }
        let wrong = net.events.iter().filter(
            |(_, _, e)| matches!(e, Event::Failed(m) | Event::Suspected(m) if m.id() != id(3)),
        );
        assert_eq!(wrong.count(), 0);
    }
}

#[test]
fn a_member_that_relays_can_reach_is_not_suspected() {
    let mut net = Net::converged(5, &lifeguard());
    net.passes = Box::new(|from, to| (from.min(to), from.max(to)) != (1, 2));
    net.run(Duration::from_secs(60));
    assert!(
        !net.events.iter().any(|(_, _, e)| matches!(e, Event::Suspected(_) | Event::Failed(_)))
    );
    assert!(net.engine(1).stats().probes_indirect > 0);
    assert_eq!(net.engine(1).stats().probes_failed, 0);
}

#[test]
fn a_live_suspect_refutes_with_a_higher_incarnation() {
    let mut net = Net::converged(5, &lifeguard());
    net.passes = Box::new(|from, to| from != 4 && to != 4);
    let cut = net.now;
    let suspected = |net: &Net| (0..4).any(|at| net.status(at, 4) == Some(Status::Suspect));
    assert!(net.run_until(cut + Duration::from_secs(10), suspected));
    net.passes = Box::new(|_, _| true);
    net.run(Duration::from_secs(10));
    for at in 0..4 {
        let member = net.engine(at).member(id(4)).expect("a member");
        assert_eq!(member.status(), Status::Alive);
        assert!(member.incarnation() > 0);
        assert!(!net.events_at(at).any(|e| matches!(e, Event::Failed(_))));
    }
    assert!(net.engine(4).stats().refutations > 0);
}

#[test]
fn a_failed_member_returns_as_the_same_process_with_a_new_generation() {
    let mut net = Net::converged(5, &config());
    let before = net.engine(4).table().own_life();
    net.passes = Box::new(|from, to| from != 4 && to != 4);
    net.run(Duration::from_secs(60));
    assert!((0..4).all(|at| net.status(at, 4) == Some(Status::Failed)));
    net.passes = Box::new(|_, _| true);
    net.run(Duration::from_secs(20));
    for at in 0..4 {
        assert_eq!(net.status(at, 4), Some(Status::Alive));
        let back = net.events_at(at).filter(|e| matches!(e, Event::Recovered(_))).count();
        assert_eq!(back, 1);
    }
    let after = net.engine(4).table().own_life();
    assert_eq!(after.instance, before.instance);
    assert!(after.generation > before.generation);
}

#[test]
fn views_are_equal_after_a_partition_heals_and_no_member_fails_by_the_heal() {
    let mut config = config();
    config.limits.tombstone_ttl = Duration::from_secs(60);
    for (length, forgotten) in [(40, false), (200, true)] {
        let mut net = Net::converged(6, &config);
        net.passes = Box::new(|from, to| (from < 3) == (to < 3));
        net.run(Duration::from_secs(length));
        for at in 0..6 {
            let others = (0..6).filter(|of| (*of < 3) != (at < 3));
            let seen = others.map(|of| net.status(at, of)).collect::<Vec<_>>();
            let expected = if forgotten { None } else { Some(Status::Failed) };
            assert_eq!(seen, vec![expected; 3], "after {length} s");
        }
        net.passes = Box::new(|_, _| true);
        net.events.clear();
        let end = net.now + Duration::from_secs(20);
        let whole = |net: &Net| (0..6).all(|at| net.count(at, Status::Alive) == 6);
        assert!(net.run_until(end, whole), "after {length} s");
        net.run(Duration::from_secs(30));
        let view_id = net.engine(0).table().summary().view_id;
        for at in 0..6 {
            assert_eq!(net.engine(at).table().summary().view_id, view_id);
            let failed = net.events_at(at).filter(|e| matches!(e, Event::Failed(_))).count();
            assert_eq!(failed, 0, "at {at} after {length} s");
            let healed = net.events_at(at).filter(|e| matches!(e, Event::Healed { .. })).count();
            assert_eq!(healed, 1, "at {at} after {length} s");
        }
    }
}

#[test]
fn an_isolation_is_reported_when_it_begins_and_when_it_ends() {
    let mut net = Net::converged(4, &config());
    net.passes = Box::new(|_, to| to != 2);
    net.run(Duration::from_secs(30));
    assert!(net.engine(2).is_isolated());
    net.passes = Box::new(|_, _| true);
    net.run(Duration::from_secs(10));
    assert!(!net.engine(2).is_isolated());
    let count = |kind: fn(&Event) -> bool| net.events_at(2).filter(|e| kind(e)).count();
    assert_eq!(count(|e| matches!(e, Event::Isolated)), 1);
    assert_eq!(count(|e| matches!(e, Event::Reconnected)), 1);
}

#[test]
fn confirmations_shorten_the_suspicion_timeout_of_lifeguard() {
    // Eight accusers bring the timeout near its minimum. A single accuser would wait thirty
    // periods.
    let mut net = Net::converged(9, &lifeguard());
    net.kill(0);
    let killed = net.now;
    let declared = |net: &Net| (1..9).any(|at| net.status(at, 0) == Some(Status::Failed));
    assert!(net.run_until(killed + Duration::from_secs(15), declared));
}

/// Node `from` sends node `at` a claim, ten minutes old, that the member `of` has failed.
fn send_old_failure(net: &mut Net, at: usize, from: usize, of: usize) {
    let record = net.engine(at).table().get(id(of)).expect("a member");
    let old = Update {
        age: Duration::from_secs(600),
        ..Update::claim(record.claim.with_status(Status::Failed))
    };
    let now = net.now;
    let cluster = config().cluster;
    let body = Body::Gossip { table: None };
    let datagram = net::datagram(net.engine(from), cluster, &body, &[old]);
    net.engine(at).receive(now, net::address(from), &datagram);
    net.pump(at);
}

#[test]
fn an_old_death_claim_is_dropped_if_the_member_answers_through_relays() {
    let mut net = Net::converged(5, &config());
    net.passes = Box::new(|from, to| (from.min(to), from.max(to)) != (0, 3));
    send_old_failure(&mut net, 0, 1, 3);
    assert_eq!(net.status(0, 3), Some(Status::Suspect), "shown as suspect during the verification");
    net.run(Duration::from_secs(20));
    assert!(!net.events.iter().any(|(_, _, event)| matches!(event, Event::Failed(_))));
    assert_eq!(net.status(0, 3), Some(Status::Alive));
}

#[test]
fn an_old_death_claim_is_accepted_after_three_periods_of_silence() {
    let mut net = Net::converged(5, &lifeguard());
    net.kill(3);
    send_old_failure(&mut net, 0, 1, 3);
    let sent = net.now;
    let failed = |net: &Net| net.status(0, 3) == Some(Status::Failed);
    assert!(net.run_until(sent + Duration::from_secs(4), failed), "three periods");
    assert!(net.now.since(sent) >= Duration::from_secs(3));
}

#[test]
fn an_isolation_is_reported_within_five_periods() {
    let mut net = Net::converged(8, &config());
    net.passes = Box::new(|from, to| from != 2 && to != 2);
    let end = net.now + Duration::from_secs(5);
    assert!(net.run_until(end, |net| net.engines[2].as_ref().is_some_and(|e| e.is_isolated())));
}

#[test]
fn a_node_is_not_isolated_when_the_last_other_member_has_left() {
    let mut net = Net::converged(2, &config());
    let now = net.now;
    net.engine(1).leave(now);
    net.run(Duration::from_secs(1));
    net.kill(1);
    net.run(Duration::from_secs(30));
    assert!(!net.engine(0).is_isolated());
    assert!(!net.events_at(0).any(|event| matches!(event, Event::Isolated)));
}

#[test]
fn a_displaced_node_accuses_nobody() {
    let mut net = Net::converged(4, &config());
    let own = net::identity(&net::name(3), net::address(7), 1, 5_000);
    let namesake = headcount_swim::Engine::new(config(), own, 5, net.now).expect("an engine");
    net.engines.push(Some(namesake));
    net.join(4, 0);
    net.run(Duration::from_secs(20));
    let displaced = |e: &headcount_swim::Engine| {
        matches!(e.standing(), headcount_state::Standing::Displaced { .. })
    };
    let loser = if displaced(net.engine(3)) { 3 } else { 4 };
    let before = *net.engine(loser).stats();
    net.kill(1);
    net.run(Duration::from_secs(60));
    let after = *net.engine(loser).stats();
    assert_eq!(after.probes, before.probes);
    assert_eq!(after.failures_declared, before.failures_declared);
    assert!(!net.events_at(loser).any(|event| matches!(event, Event::Isolated)));
    assert_eq!(net.status(loser, 1), Some(Status::Failed), "it still receives claims");
}

#[test]
fn a_failed_member_is_not_listed_after_the_missing_ttl_and_peers_keep_its_record() {
    let mut net = Net::converged(3, &config());
    let short = headcount_swim::Config { missing_ttl: Duration::from_secs(10), ..config() };
    let own = crate::net::identity(&crate::net::name(3), crate::net::address(3), 1, 77);
    net.engines.push(Some(headcount_swim::Engine::new(short, own, 9, net.now).expect("an engine")));
    net.join(3, 0);
    net.run(Duration::from_secs(10));
    drop(net.kill(2));
    net.run(Duration::from_secs(10));
    let now = net.now;
    let mut snapshots = headcount_swim::Snapshots::new(net.engine(3), now);
    assert_eq!(snapshots.latest().iter().count(), 4);
    for _ in 0..20 {
        net.run(Duration::from_secs(12));
        let now = net.now;
        snapshots.update(net.engine(3), now);
        assert_eq!(snapshots.latest().iter().count(), 3);
        assert_eq!(net.engine(3).snapshot(now).iter().count(), 3);
        assert_eq!(net.status(0, 2), Some(Status::Failed));
    }
}
