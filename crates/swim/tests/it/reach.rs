//! Reachability reports, recovery after a failure, and recorded accusations.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

use crate::net::{self, Net, config, id};
use headcount_state::{Claim, MemberId, OwnAttributes, Reason, Status, Update, Version};
use headcount_swim::{Config, Detector, Engine, Event, Member};
use headcount_wire::Body;

fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

fn member(net: &mut Net, at: usize, of: usize) -> Member {
    net.engine(at).member(id(of)).expect("known")
}

/// The nodes for which `matches` is true.
fn nodes_where(nodes: usize, mut matches: impl FnMut(usize) -> bool) -> BTreeSet<usize> {
    (0..nodes).filter(|at| matches(*at)).collect()
}

#[test]
fn a_member_that_half_of_the_others_cannot_reach_stays_alive_and_is_reported() {
    const NODES: usize = 30;
    let half = 1..16;
    let mut net = Net::warmed_up(NODES);
    net.passes = Box::new(|from, to| to != 0 || from == 0 || from > 15);
    net.run(secs(60));
    let reporters: BTreeSet<MemberId> =
        member(&mut net, 20, 0).unreachable_from().iter().copied().collect();
    assert!(reporters.len() >= 3, "{reporters:?}");
    assert!(reporters.iter().all(|reporter| half.clone().any(|node| id(node) == *reporter)));
    for at in 0..NODES {
        let seen = member(&mut net, at, 0);
        assert_eq!(seen.status(), Status::Alive, "at {at}");
        assert_eq!(seen.unreachable_from().len(), reporters.len(), "at {at}");
    }
    let cannot_reach = nodes_where(NODES, |at| member(&mut net, at, 0).is_unreachable());
    assert!(cannot_reach.iter().all(|at| half.contains(at)), "{cannot_reach:?}");
    assert!(reporters.iter().all(|reporter| cannot_reach.iter().any(|at| id(*at) == *reporter)));
    let serving = nodes_where(NODES, |at| member(&mut net, at, 0).is_serving());
    assert_eq!(serving, nodes_where(NODES, |at| !cannot_reach.contains(&at)));
    net.run(secs(60));
    let cannot_reach = nodes_where(NODES, |at| member(&mut net, at, 0).is_unreachable());
    assert!(cannot_reach.len() >= 12, "most of the half notice in the end: {cannot_reach:?}");
    assert!(!net.events.iter().any(|(_, _, event)| matches!(event, Event::Failed(_))));

    net.passes = Box::new(|_, _| true);
    net.run(secs(60));
    for at in 0..NODES {
        let seen = member(&mut net, at, 0);
        assert!(!seen.is_unreachable(), "at {at}");
        assert_eq!(seen.unreachable_from(), [], "at {at}");
    }
    for at in 0..NODES {
        let lost = net.events_at(at).filter(|event| matches!(event, Event::Unreachable(_))).count();
        let found = net.events_at(at).filter(|event| matches!(event, Event::Reachable(_))).count();
        // Node 0 itself gets no answers from some members of the half.
        assert!(lost == found && (lost <= 1 || at == 0), "at {at}: {lost} {found}");
    }
}

#[test]
fn two_members_that_cannot_reach_each_other_report_it_and_no_others_do() {
    let mut net = Net::warmed_up(9);
    net.passes = Box::new(|from, to| [from, to] != [2, 6] && [from, to] != [6, 2]);
    net.run(secs(60));
    for at in 0..9 {
        for of in 0..9 {
            let seen = member(&mut net, at, of);
            let pair = [at, of] == [2, 6] || [at, of] == [6, 2];
            assert_eq!(seen.is_unreachable(), pair, "{of} at {at}");
            let reporters: &[MemberId] = match of {
                2 => &[id(6)],
                6 => &[id(2)],
                _ => &[],
            };
            assert_eq!(seen.unreachable_from(), reporters, "{of} at {at}");
            assert_eq!(seen.status(), Status::Alive);
        }
    }
    // The detector `swim` does not measure links.
    let now = net.now;
    net.engine(2).set_parameters(now, Detector::Swim, secs(5)).expect("in range");
    net.run(secs(60));
    for (at, of) in [(2, 6), (6, 2)] {
        assert!(member(&mut net, at, of).is_serving(), "{of} at {at}");
        let events = net.events_at(at).filter(|event| matches!(event, Event::Reachable(_))).count();
        assert_eq!(events, 1, "at {at}");
        assert!((0..9).all(|at| member(&mut net, at, of).unreachable_from().is_empty()));
    }
}

#[test]
fn a_node_with_a_bad_link_of_its_own_reports_no_members() {
    // Node 5 loses every second packet, whoever sends it. The fault is its own.
    let (mut net, packets) = (Net::warmed_up(12), Cell::new(0));
    net.streams = false;
    net.passes = Box::new(move |_, to| to != 5 || packets.replace(packets.get() + 1) % 2 == 0);
    net.run(secs(120));
    for of in (0..12).filter(|of| *of != 5) {
        assert!(!member(&mut net, 5, of).is_unreachable(), "{of}");
        assert_eq!(member(&mut net, 0, of).unreachable_from(), [], "{of}");
    }
}

#[test]
fn dead_links_hide_neither_each_other_nor_a_lossy_link() {
    // Node 5 has no link to four members, and gets one in five packets of node 4.
    let (mut net, packets) = (Net::warmed_up(9), Cell::new(0));
    net.streams = false;
    net.passes = Box::new(move |from, to| match (from, to) {
        (0..4, 5) | (5, 0..4) => false,
        (4, 5) => packets.replace(packets.get() + 1) % 5 == 0,
        _ => true,
    });
    net.run(secs(180));
    assert_eq!(nodes_where(9, |of| member(&mut net, 5, of).is_unreachable()), (0..5).collect());
    let is_end = |event: &&Event| matches!(event, Event::Reachable(it) if it.id() != id(4));
    assert_eq!(net.events_at(5).find(is_end), None);
    assert!(!net.events.iter().any(|(_, _, event)| matches!(event, Event::Failed(_))));
}

#[test]
fn an_unreachable_member_that_moves_is_reachable_only_once_it_answers() {
    let mut net = Net::warmed_up(4);
    net.passes = Box::new(|from, to| [from, to] != [0, 1] && [from, to] != [1, 0]);
    net.run(secs(30));
    for (host, is_reachable) in [(8, false), (9, true)] {
        if is_reachable {
            net.passes = Box::new(|_, _| true);
        }
        let now = net.now;
        net.engine(1).set_own(now, OwnAttributes::Address(net::address(host))).expect("it fits");
        net.run(secs(3));
        let seen = member(&mut net, 0, 1);
        assert_eq!((seen.address(), seen.is_serving()), (net::address(host), is_reachable));
        let ends = net.events_at(0).filter(|event| matches!(event, Event::Reachable(_))).count();
        assert_eq!(ends, usize::from(is_reachable));
    }
}

#[test]
fn an_isolated_node_sends_no_work_to_others_after_the_detection_time() {
    let mut net = Net::warmed_up(6);
    net.passes = Box::new(|from, to| from != 3 && to != 3);
    net.run(config().detection_time - secs(1));
    assert!(net.engine(3).is_isolated());
    assert!((0..6).all(|of| member(&mut net, 3, of).is_serving()), "too early");
    net.run(secs(2));
    assert_eq!(nodes_where(6, |of| member(&mut net, 3, of).is_serving()), BTreeSet::from([3]));
    assert!((0..6).all(|of| member(&mut net, 3, of).is_live()));
    let events = net.events_at(3).filter(|event| matches!(event, Event::Unreachable(_))).count();
    assert_eq!(events, 5);
    net.passes = Box::new(|_, _| true);
    net.run(secs(10));
    assert_eq!(nodes_where(6, |of| member(&mut net, 3, of).is_serving()).len(), 6);
    let events = net.events_at(3).filter(|event| matches!(event, Event::Reachable(_))).count();
    assert_eq!(events, 5);
}

#[test]
fn a_node_that_has_forgotten_all_others_can_reach_newcomers() {
    let mut short_memory = config();
    short_memory.limits.roster_ttl = secs(30);
    short_memory.limits.tombstone_ttl = secs(20);
    let mut net = Net::converged(2, &short_memory);
    net.streams_hang = true;
    net.kill(1);
    net.run(secs(8));
    assert!(member(&mut net, 0, 1).is_unreachable());
    net.run(secs(90));
    assert!(!net.engine(0).is_isolated(), "it knows no other member");
    let own = net::identity(&net::name(2), net::address(2), 5, 9);
    net.engines.push(Some(Engine::new(short_memory, own, 7, net.now).expect("an engine")));
    net.join(2, 0);
    net.run(secs(5));
    assert!(member(&mut net, 0, 2).is_serving());
}

#[test]
fn a_member_refutes_its_failure_at_the_largest_incarnation() {
    let mut net = Net::warmed_up(3);
    let now = net.now;
    let record = net.engine(1).table().get(id(0)).expect("known").update(now);
    let version = Version::new(record.claim.life(), u32::MAX, Status::Failed);
    let failed = Update { claim: Claim { version, ..record.claim }, ..record };
    let cluster = config().cluster;
    let sender = net.engines[1].as_ref().expect("a running node");
    let ping = net::datagram(sender, cluster, &Body::Ping { nonce: 7, target: None }, &[failed]);
    net.engine(0).receive(now, net::address(1), &ping);
    net.run(secs(30));
    assert_eq!(net.status(1, 0), Some(Status::Alive));
}

#[test]
fn a_member_that_returns_gets_work_after_the_detection_time() {
    let mut net = Net::warmed_up(12);
    net.passes = Box::new(|from, to| from != 4 && to != 4);
    net.run(secs(10));
    assert_eq!(net.status(0, 4), Some(Status::Failed));
    net.passes = Box::new(|_, _| true);
    let end = net.now + secs(20);
    assert!(net.run_until(end, |net| net.status(0, 4) == Some(Status::Alive)));
    let returned = net.now;
    let seen = member(&mut net, 0, 4);
    assert!(seen.is_recovering() && !seen.is_serving());
    let until = seen.recovering_until().expect("it recovers");
    assert_eq!(until.since(returned), config().detection_time);
    net.run(config().detection_time - secs(1));
    assert!(!member(&mut net, 0, 4).is_serving());
    net.run(secs(3));
    for at in 0..12 {
        assert!(member(&mut net, at, 4).is_serving(), "at {at}");
        let ended = |event: &Event| matches!(event, Event::RecoveryEnded(m) if m.id() == id(4));
        let events = net.events_at(at).filter(|event| ended(event)).count();
        assert_eq!(events, usize::from(at != 4), "at {at}");
    }
}

#[test]
fn at_most_a_tenth_of_the_members_recovers_after_a_partition_heals() {
    let mut net = Net::warmed_up(20);
    net.passes = Box::new(|from, to| (from < 10) == (to < 10));
    net.run(secs(30));
    net.passes = Box::new(|_, _| true);
    let end = net.now + secs(20);
    assert!(net.run_until(end, |net| (0..20).all(|at| net.count(at, Status::Alive) == 20)));
    let mut total = 0;
    for at in 0..20 {
        let recovering = nodes_where(20, |of| member(&mut net, at, of).is_recovering());
        assert!(recovering.len() <= 2, "at {at}: {recovering:?}");
        total += recovering.len();
    }
    assert!(total > 0, "no member recovered");
}

#[test]
fn all_nodes_record_the_same_accusations() {
    let mut net = Net::warmed_up(12);
    // Node 4 is suspected and refutes. Later it fails and returns.
    net.passes = Box::new(|from, to| from != 4 && to != 4);
    net.run(secs(3));
    net.passes = Box::new(|_, _| true);
    net.run(secs(5));
    net.passes = Box::new(|from, to| from != 4 && to != 4);
    net.run(secs(10));
    net.passes = Box::new(|_, _| true);
    net.run(secs(10));
    let accusations = |net: &mut Net, at| -> Vec<_> {
        let member = member(net, at, 4);
        let accusations = member.accusations().iter();
        accusations
            .map(|it| {
                let evidence = it.evidence.map(|evidence| (evidence.reason, evidence.witnesses));
                (it.status, it.generation, it.incarnation, it.accuser, evidence)
            })
            .collect()
    };
    let first = accusations(&mut net, 0);
    let statuses: Vec<Status> = first.iter().map(|it| it.0).collect();
    assert_eq!(statuses.last(), Some(&Status::Alive), "{first:?}");
    let failed = first.iter().find(|it| it.0 == Status::Failed).expect("a failure");
    assert!(failed.3.is_some(), "the accuser is known");
    assert_eq!(failed.4.expect("evidence").0, Reason::Silent);
    assert!(statuses.contains(&Status::Suspect));
    for at in (1..12).filter(|at| *at != 4) {
        assert_eq!(accusations(&mut net, at), first, "at {at}");
    }
    assert!(member(&mut net, 0, 5).accusations().is_empty());
}

/// Nine members, of which 2 shows 6 as unreachable because their link is cut.
fn net_with_a_cut_link() -> Net {
    let mut net = Net::warmed_up(9);
    net.passes = Box::new(|from, to| [from, to] != [2, 6] && [from, to] != [6, 2]);
    net.run(secs(60));
    assert!(member(&mut net, 2, 6).is_unreachable());
    net
}

fn set_parameters(net: &mut Net, detector: Detector, detection_time: Duration) {
    let now = net.now;
    net.engine(0).set_parameters(now, detector, detection_time).expect("in range");
    net.run(secs(60));
    assert_eq!(net.engine(2).parameters(), net.engine(0).parameters());
}

fn reachable_events(net: &Net, at: usize) -> usize {
    net.events_at(at).filter(|event| matches!(event, Event::Reachable(_))).count()
}

#[test]
fn a_member_stays_unreachable_until_its_ack_when_the_detection_time_changes() {
    let mut net = net_with_a_cut_link();
    for detection_time in [secs(10), secs(4)] {
        set_parameters(&mut net, Detector::Observers, detection_time);
        assert_eq!(nodes_where(9, |of| member(&mut net, 2, of).is_unreachable()), [6].into());
        assert_eq!(reachable_events(&net, 2), 0);
    }

    net.passes = Box::new(|_, _| true);
    net.run(secs(4) * 2);
    assert!(member(&mut net, 2, 6).is_serving());
    assert_eq!(reachable_events(&net, 2), 1);
}

#[test]
fn a_change_to_a_detector_that_tracks_no_links_makes_a_member_reachable() {
    let mut net = net_with_a_cut_link();
    set_parameters(&mut net, Detector::Lifeguard, config().detection_time);
    assert!(member(&mut net, 2, 6).is_serving());
    assert_eq!(reachable_events(&net, 2), 1);
}

#[test]
fn the_small_side_of_a_partition_gets_answers_while_lifeguard_probes_the_other_side() {
    let lifeguard = Config { detector: Detector::Lifeguard, ..config() };
    let mut net = Net::converged(6, &lifeguard);
    net.streams_hang = true;
    for partition in 0..2 {
        net.passes = Box::new(|from, to| (from < 2) == (to < 2));
        for _ in 0..60 {
            net.run(secs(1));
            for at in 0..2 {
                let unanswered = net.now.since(net.engine(at).host_acked());
                let limit = lifeguard.detection_time * 3;
                assert!(unanswered < limit, "{unanswered:?} at {at} in partition {partition}");
            }
        }

        net.passes = Box::new(|_, _| true);
        net.run(secs(120));
        assert!((0..6).all(|at| net.count(at, Status::Alive) == 6));
    }
}
