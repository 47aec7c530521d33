//! The detector `observers`: which members are declared failed, when, and which never are.

mod backoff;
mod completeness;
mod false_claims;
mod inbound;
#[cfg(feature = "system-tests")]
mod invented;
mod partitions;
mod refusals;
mod replaced;
mod stalls;
mod wills;
mod zones;

use std::collections::BTreeMap;
use std::time::Duration;

use crate::net::{Net, config, id};
use headcount_fanout::Ring;
use headcount_state::{Reason, Status, Time};
use headcount_swim::{Config, Event};
use headcount_wire::Heartbeat;

/// Number of observers of each member.
const OBSERVERS: usize = 8;

fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

fn is_failed(event: &Event) -> bool {
    matches!(event, Event::Failed(_))
}

fn is_accusation(event: &Event) -> bool {
    matches!(event, Event::Failed(_) | Event::Suspected(_))
}

/// When each node first had such an event about the member `of`.
fn times(net: &Net, of: usize, kind: fn(&Event) -> bool) -> BTreeMap<usize, Time> {
    let about = |event: &Event| kind(event) && event.member().is_some_and(|m| m.id() == id(of));
    let mut times = BTreeMap::new();
    for (at, node, _) in net.events.iter().filter(|(_, _, event)| about(event)) {
        times.entry(*node).or_insert(*at);
    }
    times
}

/// Descriptions of all such events about members other than `except`.
fn events_about_others(net: &Net, kind: fn(&Event) -> bool, except: &[usize]) -> Vec<String> {
    let excepted = |event: &Event| {
        event.member().is_some_and(|member| except.iter().any(|of| member.id() == id(*of)))
    };
    let others = net.events.iter().filter(|(_, _, event)| kind(event) && !excepted(event));
    let describe = |(at, node, event): &(Time, usize, Event)| {
        let of = event.member().map(|member| member.name().to_string());
        format!("{at} n{node} {} {of:?}", event.name())
    };
    others.map(describe).collect()
}

fn count(net: &Net, at: usize, kind: fn(&Event) -> bool) -> usize {
    net.events_at(at).filter(|event| kind(event)).count()
}

fn cut_off(node: usize) -> crate::net::Rule {
    Box::new(move |from, to| from != node && to != node)
}

#[test]
fn a_crashed_member_is_suspected_after_half_of_the_detection_time_and_failed_after_all_of_it() {
    for (nodes, dead) in [(8, 3), (30, 3), (30, 17), (30, 29), (40, 11)] {
        let mut net = Net::warmed_up(nodes);
        let ring = Ring::new(net.engine(0).table(), OBSERVERS);
        let observers = ring.observers(id(dead), OBSERVERS, |_| false);
        net.kill(dead);
        let killed = net.now;
        net.run(secs(12));
        let Config { period, detection_time, .. } = config();
        let suspected = times(&net, dead, |event| matches!(event, Event::Suspected(_)));
        let failed = times(&net, dead, is_failed);
        assert_eq!(failed.len(), nodes - 1, "all nodes know");
        // Its last ack is at most one period old when it dies.
        for at in suspected.values() {
            assert!(at.since(killed) >= detection_time / 2 - period, "suspected at {at}");
        }
        let updates = net.log.iter().flat_map(|(_, _, datagram)| &datagram.updates);
        let suspicions = updates.filter(|update| update.claim.status() == Status::Suspect);
        for update in suspicions {
            let last_ack_age = update.evidence.expect("evidence").last_ack_age;
            assert!(last_ack_age >= detection_time / 2, "{last_ack_age:?} after the last ack");
        }
        for at in failed.values() {
            let took = at.since(killed);
            assert!(took >= detection_time - period, "failed after {took:?} with {nodes} nodes");
            assert!(
                took <= detection_time + period * 3 / 2,
                "failed after {took:?} with {nodes} nodes"
            );
        }
        assert_eq!(events_about_others(&net, is_accusation, &[dead]), Vec::<String>::new());
        for at in (0..nodes).filter(|at| *at != dead) {
            let record = net.engine(at).table().get(id(dead)).expect("a record");
            let evidence = record.evidence.expect("evidence");
            assert_eq!(evidence.reason, Reason::Silent);
            assert!(evidence.last_ack_age >= detection_time, "{:?}", evidence.last_ack_age);
            // At the end, some members that are not observers are asked too.
            let confirmed = observers.iter().filter(|id| evidence.witnesses.contains(**id)).count();
            assert!(confirmed >= 2, "{nodes} {dead} {evidence:?}");
        }
    }
}

#[test]
fn a_crashed_process_on_a_running_host_is_failed_within_two_seconds() {
    for (nodes, dead) in [(3, 1), (8, 3), (40, 11)] {
        let mut net = Net::warmed_up(nodes);
        net.streams_hang = false;
        net.kill(dead);
        net.run(secs(2));
        assert_eq!(times(&net, dead, is_failed).len(), nodes - 1, "{dead} of {nodes}");
        net.run(secs(20));
        assert_eq!(events_about_others(&net, is_accusation, &[dead]), Vec::<String>::new());
        let record = net.engine(0).table().get(id(dead)).expect("a record");
        assert_eq!(record.evidence.map(|evidence| evidence.reason), Some(Reason::Refused));
    }
}

/// With up to 33 members, witnesses are not enough for a node to accept a failure. Each node
/// verifies it first, and only then gossips it.
#[test]
fn a_crashed_process_is_failed_at_thirty_nodes_within_two_and_a_half_seconds() {
    for dead in [3, 17] {
        let mut net = Net::warmed_up(30);
        net.streams_hang = false;
        net.kill(dead);
        net.run(Duration::from_millis(2_500));
        assert_eq!(times(&net, dead, is_failed).len(), 29);
    }
}

#[test]
fn a_pause_of_the_detection_time_less_one_period_is_not_a_failure() {
    let Config { period, detection_time, .. } = config();
    // Datagrams to the paused node are lost, including the last queries before the verdict, which
    // take this long. A process that is really paused answers them afterwards.
    let detection_time = detection_time - period * 9 / 20;
    for nodes in [8, 30] {
        let mut net = Net::warmed_up(nodes);
        for paused in 0..nodes {
            net.passes = cut_off(paused);
            net.run(detection_time - period);
            net.passes = Box::new(|_, _| true);
            net.run(period * 3);
        }
        assert_eq!(events_about_others(&net, is_failed, &[]), Vec::<String>::new());
    }
}

#[test]
fn a_node_that_hears_no_member_accuses_none_and_reports_its_isolation() {
    for deaf_only in [true, false] {
        let mut net = Net::warmed_up(12);
        let begun = net.now;
        net.passes = match deaf_only {
            true => Box::new(|_, to| to != 2),
            false => cut_off(2),
        };
        net.run(secs(60));
        assert_eq!(count(&net, 2, is_accusation), 0);
        let isolated =
            net.events.iter().find(|(_, at, event)| *at == 2 && matches!(event, Event::Isolated));
        let took = isolated.map(|(at, _, _)| at.since(begun));
        assert!(
            took.is_some_and(|took| took <= config().period * 3 + Duration::from_millis(10)),
            "isolated after {took:?}"
        );
        assert_eq!(events_about_others(&net, is_accusation, &[2]), Vec::<String>::new());
        net.passes = Box::new(|_, _| true);
        net.events.clear();
        net.run(secs(20));
        assert_eq!(count(&net, 2, is_accusation), 0);
        assert!(!net.engine(2).is_isolated());
        for at in 0..12 {
            assert_eq!(net.count(at, Status::Alive), 12, "view of {at}");
        }
    }
}

#[test]
fn two_members_that_cannot_reach_each_other_cause_no_suspicion() {
    for nodes in [3, 4, 8, 30] {
        for one_way in [false, true] {
            let mut net = Net::warmed_up(nodes);
            // Node 1 observes the other one.
            let ring = Ring::new(net.engine(0).table(), OBSERVERS);
            let watched = ring.subjects(id(1)).next().expect("a subject");
            let other = (0..nodes).find(|at| id(*at) == watched).expect("a node");
            net.passes = Box::new(move |from, to| {
                !((from, to) == (1, other) || (!one_way && (from, to) == (other, 1)))
            });
            net.run(secs(120));
            let accusations = events_about_others(&net, is_accusation, &[]);
            assert_eq!(accusations, Vec::<String>::new(), "{nodes} {one_way}");
        }
    }
}

#[test]
fn in_a_cluster_of_two_a_silent_member_fails_after_twice_the_detection_time() {
    let Config { period, detection_time, .. } = config();
    let mut net = Net::warmed_up(2);
    net.kill(1);
    let killed = net.now;
    net.run(secs(20));
    let at = times(&net, 1, is_failed).remove(&0).expect("a failure");
    let took = at.since(killed);
    assert!(took >= detection_time * 2 - period, "{took:?}");
    assert!(took <= detection_time * 2 + period * 3 / 2, "{took:?}");
}

#[test]
fn in_a_cluster_of_two_a_member_whose_port_refuses_fails_after_the_detection_time() {
    let mut net = Net::warmed_up(2);
    net.streams_hang = false;
    net.kill(1);
    net.run(config().detection_time);
    assert_eq!(times(&net, 1, is_failed).len(), 0);
    net.run(secs(2));
    assert_eq!(times(&net, 1, is_failed).len(), 1);
}

#[test]
fn the_last_node_sees_all_others_fail_if_their_ports_refuse_for_the_detection_time() {
    for nodes in [3, 10] {
        for left in 0..nodes {
            let span = config().detection_time + Duration::from_millis(3_500);
            let net = kill_all_but(nodes, left, span);
            assert_eq!(net.count(left, Status::Failed), nodes - 1, "{left} of {nodes}");
        }
    }
}

/// Kills all processes but one, and runs for `span`.
fn kill_all_but(nodes: usize, left: usize, span: Duration) -> Net {
    let mut net = Net::warmed_up(nodes);
    net.streams_hang = false;
    for dead in (0..nodes).filter(|dead| *dead != left) {
        net.kill(dead);
    }
    net.run(span);
    net
}

#[test]
fn the_last_of_three_nodes_is_isolated_and_fails_no_member_if_the_others_are_silent() {
    let mut net = Net::warmed_up(3);
    net.kill(0);
    net.kill(1);
    net.run(secs(120));
    assert_eq!(events_about_others(&net, is_failed, &[]), Vec::<String>::new());
    assert!(net.engine(2).is_isolated());
}

#[test]
fn a_node_that_was_cut_off_during_other_failures_learns_of_them() {
    let mut net = Net::new(40, &config());
    let late = 34..40;
    for node in (1..40).filter(|node| !late.contains(node)) {
        net.join(node, 0);
    }
    net.run(secs(20));
    net.streams_hang = true;
    net.events.clear();
    net.passes = cut_off(7);
    net.run(secs(1));
    // Meanwhile, new members change the observers, and two members die.
    for node in late {
        net.join(node, 0);
    }
    net.run(secs(2));
    net.kill(11);
    net.kill(12);
    net.run(secs(20));
    net.passes = Box::new(|_, _| true);
    net.run(secs(20));
    for at in (0..40).filter(|at| ![11, 12].contains(at)) {
        assert_eq!(net.count(at, Status::Alive), 38, "at {at}");
        assert_eq!(net.count(at, Status::Failed), 2, "at {at}");
    }
    assert_eq!(events_about_others(&net, is_failed, &[7, 11, 12]), Vec::<String>::new());
}

#[test]
fn many_losses_at_once_are_reported_as_a_partition_unless_their_ports_refuse() {
    let reports = |net: &Net, at| count(net, at, |event| matches!(event, Event::CutOff { .. }));
    let mut net = Net::warmed_up(12);
    net.passes = Box::new(|from, to| (from < 7) == (to < 7));
    net.run(secs(30));
    for at in 0..12 {
        assert_eq!(reports(&net, at), 1, "at {at}");
    }
    let partition = Event::CutOff { lost: 5, of: 12 };
    assert!(net.events_at(0).any(|event| *event == partition));

    let mut net = Net::warmed_up(12);
    net.streams_hang = false;
    for dead in 7..12 {
        net.kill(dead);
    }
    net.run(secs(30));
    for at in 0..7 {
        assert_eq!(net.count(at, Status::Failed), 5);
        assert_eq!(reports(&net, at), 0, "at {at}");
    }
}

#[test]
fn a_suspect_fails_although_all_nodes_were_isolated_meanwhile() {
    let mut net = Net::warmed_up(8);
    net.kill(3);
    let suspected = |net: &Net| (0..8).all(|at| net.status(at, 3) != Some(Status::Alive));
    let end = net.now + secs(6);
    assert!(net.run_until(end, suspected));
    // No node hears another for a while. So all suppress accusations and drop their investigations.
    net.passes = Box::new(|_, _| false);
    net.run(secs(4));
    net.passes = Box::new(|_, _| true);
    net.run(secs(30));
    for at in (0..8).filter(|at| *at != 3) {
        assert_eq!(net.status(at, 3), Some(Status::Failed), "at {at}");
        assert_eq!(net.count(at, Status::Alive), 7, "at {at}");
    }
}

/// Number of pings of each node in two minutes, if node 3 sends these clock readings.
fn pings(reading: Option<fn(Time) -> u16>) -> Vec<u64> {
    let mut net = Net::warmed_up(12);
    if let Some(reading) = reading {
        net.forgery = Box::new(move |now, node, datagram| {
            (node == 3).then(|| Heartbeat { clock: Some(reading(now)), ..datagram.heartbeat })
        });
    }
    let sent = |net: &mut Net| (0..12).map(|at| net.engine(at).stats().probes).collect::<Vec<_>>();
    let before = sent(&mut net);
    net.run(secs(120));
    assert_eq!(events_about_others(&net, is_accusation, &[]), Vec::<String>::new());
    let after = sent(&mut net);
    before.iter().zip(after).map(|(before, after)| after - before).collect()
}

#[test]
fn a_wrong_clock_does_not_change_the_pings_of_any_node() {
    let readings: [fn(Time) -> u16; 4] = [
        |now| (now.since(Time::ZERO).as_millis() / 7 % (1 << 14)) as u16,
        |_| 0,
        |now| ((now.since(Time::ZERO).as_micros() * 2_654_435_761) >> 7) as u16 % (1 << 14),
        |_| (1 << 14) - 1,
    ];
    let normal = pings(None);
    for reading in readings {
        for (at, (count, normal)) in pings(Some(reading)).into_iter().zip(&normal).enumerate() {
            assert!(count.abs_diff(*normal) <= 6, "n{at} sent {count} instead of {normal}");
        }
    }
}
