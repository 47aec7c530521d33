//! Link tests: when a link is measured, by which members, and which answers count.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::net::{self, Net, address, config, id};
use headcount_fanout::Ring;
use headcount_state::{MemberId, Status, Time};
use headcount_swim::{Event, StreamStep};
use headcount_wire::{Body, Finding, Target};

fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

/// Cuts off one node in both directions.
fn without(node: usize) -> net::Rule {
    Box::new(move |from, to| from != node && to != node)
}

/// The `count` predecessors of node 4 in id order, nearest first, of 30 nodes.
fn before_4(net: &mut Net, count: usize) -> Vec<usize> {
    let ring = Ring::new(net.engine(0).table(), count);
    let node = |member: &MemberId| (0..30).find(|at| id(*at) == *member).expect("one of them");
    ring.observers(id(4), count, |_| false).iter().map(node).collect()
}

/// When each node declared or learned that node 4 has failed.
fn failed(net: &Net) -> BTreeMap<usize, Time> {
    let is_4 = |event: &Event| matches!(event, Event::Failed(member) if member.id() == id(4));
    net.events.iter().filter(|(_, _, event)| is_4(event)).map(|(at, by, _)| (*by, *at)).collect()
}

/// Number of link tests that running nodes have started.
fn link_tests(net: &Net) -> u64 {
    net.engines.iter().flatten().map(|engine| engine.stats().link_tests).sum()
}

#[test]
fn a_refuted_suspicion_starts_a_link_test() {
    let mut net = Net::in_turns(30);
    net.passes = without(4);
    net.run(Duration::from_millis(3_800));
    assert_eq!(net.status(0, 4), Some(Status::Suspect));
    net.passes = Box::new(|_, _| true);
    net.run(secs(2));
    assert_eq!(link_tests(&net), 1);
    net.run(secs(20));
    assert!(!net.events.iter().any(|(_, _, event)| matches!(event, Event::Failed(_))));
}

#[test]
fn an_observer_with_a_bad_link_starts_one_link_test() {
    let mut net = Net::warmed_up(30);
    let observer = before_4(&mut net, 8)[0];
    net.passes = Box::new(move |from, to| [from, to] != [observer, 4]);
    net.run(secs(40));
    assert_eq!(net.engine(observer).stats().link_tests, 1);
    assert_eq!(link_tests(&net), 1);
    assert!((0..30).all(|at| net.status(at, 4) == Some(Status::Alive)));
}

#[test]
fn a_link_that_heals_at_any_point_of_a_measurement_is_soon_reachable() {
    let mut was_unreachable = false;
    for lost_pings in 5..10 {
        let mut net = Net::in_turns(30);
        // The tester is no observer of node 4, so no regular ping shows it that the link has
        // healed.
        let before = before_4(&mut net, 15);
        let (asker, tester) = (before[0], before[14]);
        net.passes = Box::new(move |from, to| [from, to] != [tester, 4]);
        let query = query_of(&mut net, 4, Duration::ZERO, true);
        let query = net::datagram(net.engine(asker), config().cluster, &query, &[]);
        let now = net.now;
        net.engine(tester).receive(now, address(asker), &query);
        net.run(Duration::from_millis(500 * lost_pings - 100));
        net.passes = Box::new(|_, _| true);
        net.run(secs(10));
        let lost = net.events_at(tester).filter(|it| matches!(it, Event::Unreachable(_))).count();
        let found = net.events_at(tester).filter(|it| matches!(it, Event::Reachable(_))).count();
        assert_eq!(lost, found, "after {lost_pings} lost pings");
        was_unreachable |= lost > 0;
    }
    assert!(was_unreachable);
}

/// The sender of each request to measure a link, except for node 4.
fn requests(net: &Net) -> Vec<usize> {
    let asks = |body: &Body| matches!(body, Body::Query { link_test: true, .. });
    let requests = net.log.iter().filter(|(_, by, datagram)| *by != 4 && asks(&datagram.body));
    requests.map(|(_, by, _)| *by).collect()
}

#[test]
fn a_member_fails_for_a_bad_link_only_after_two_votes() {
    // First, 14 of the 20 random testers find the link bad. After the others have measured again,
    // `later` do.
    for (later, fails) in [(20, true), (16, false), (14, false)] {
        let mut net = Net::in_turns(30);
        let before = before_4(&mut net, 29);
        assert_eq!(before.len(), 29);
        // The first nine are the eight observers and the replacement for the one that asks. Two of
        // them reach node 4.
        let reached_by = |others: usize| -> net::Rule {
            let few = before.iter().take(2).chain(before.iter().skip(9 + others));
            let few: Vec<usize> = few.copied().collect();
            Box::new(move |from, to| to != 4 || from == 4 || few.contains(&from))
        };
        net.passes = reached_by(14);
        let end = net.now + secs(60);
        assert!(net.run_until(end, |net| requests(net).len() > 8 + 20));
        assert_eq!(net.status(0, 4), Some(Status::Alive));
        let (second_vote, initiator) = (net.now, requests(&net)[0]);
        net.passes = reached_by(later);
        net.run(secs(2));
        // A measurement for another member does not delay the vote.
        let other = (initiator + 1) % 30;
        let query = query_of(&mut net, 4, Duration::ZERO, true);
        let query = net::datagram(net.engine(other), config().cluster, &query, &[]);
        let now = net.now;
        net.engine(initiator).receive(now, address(other), &query);
        net.run(secs(7));
        assert_eq!(requests(&net), [initiator; 8 + 20 + 8]);
        let failed = failed(&net);
        assert_eq!(!failed.is_empty(), fails, "{failed:?}");
        let in_time = |at: &Time| at.since(second_vote) < secs(6);
        assert!(failed.get(&initiator).is_none_or(in_time), "{failed:?}");
    }
}

fn query_of(net: &mut Net, of: usize, since: Duration, link_test: bool) -> Body {
    let subject = Target::of(id(of), net.engine(of).table().own_life());
    Body::Query { nonce: 77, subject, since, refused: false, link_test }
}

#[test]
fn an_ack_on_a_stream_that_opened_late_counts_from_when_its_ping_was_sent() {
    let mut net = Net::warmed_up(4);
    net.calls.clear();
    net.passes = without(1);
    let opens = |net: &Net| net.calls.iter().any(|(by, _, to)| (*by, *to) == (0, address(1)));
    let end = net.now + secs(6);
    assert!(net.run_until(end, opens));
    let call =
        *net.calls.iter().find(|(by, _, to)| (*by, *to) == (0, address(1))).expect("a stream");
    net.run(Duration::from_millis(1_200));
    let (now, caller_end) = (net.now, call.1);
    let StreamStep::Send(ping) = net.engine(0).stream_next(now, caller_end) else {
        panic!("no ping")
    };
    let server_end = net.engine(1).stream_accepted(now, address(0)).expect("room");
    net.engine(1).stream_frame(now, server_end, &ping[4..]);
    let StreamStep::Send(ack) = net.engine(1).stream_next(now, server_end) else {
        panic!("no ack")
    };
    net.engine(0).stream_frame(now, caller_end, &ack[4..]);

    let body = query_of(&mut net, 1, Duration::from_millis(100), false);
    let query = net::datagram(net.engine(2), config().cluster, &body, &[]);
    net.engine(0).receive(now, address(2), &query);
    net.pump(0);
    let vouched = net.log.iter().any(|(at, by, datagram)| {
        let vouch =
            matches!(datagram.body, Body::Opinion { nonce: 77, finding: Finding::Vouch, .. });
        *at == now && *by == 0 && vouch
    });
    assert!(vouched);
}
