//! A dead host is detected on networks whose faults never end.

use std::collections::BTreeSet;
use std::time::Duration;

use headcount_fanout::Ring;
use headcount_state::Status;
use headcount_swim::Event;
use headcount_wire::{Body, Target};

use crate::net::{self, Net, Rule, config, id};
use crate::observers::{count, events_about_others, is_failed, secs};

const DEAD: usize = 1;

fn detection_times(count: u32) -> Duration {
    config().detection_time * count
}

fn survivors(net: &Net) -> Vec<usize> {
    (0..net.engines.len()).filter(|node| net.engines[*node].is_some()).collect()
}

fn serves(net: &mut Net, at: usize, of: usize) -> bool {
    net.engine(at).member(id(of)).is_some_and(|member| member.is_serving())
}

fn assert_all_agree_on_the_death(net: &mut Net, case: &str) {
    net.kill(DEAD);
    net.run(detection_times(4));
    for at in survivors(net) {
        assert_eq!(net.status(at, DEAD), Some(Status::Failed), "{case}, at n{at}");
    }
    assert_eq!(events_about_others(net, is_failed, &[DEAD]), Vec::<String>::new(), "{case}");
}

#[test]
fn survivors_agree_when_source_addresses_differ_from_the_advertised_ones() {
    for nodes in [3, 5, 40] {
        let mut net = Net::warmed_up(nodes);
        net.sources = (0..nodes).map(|node| (node, ([10, 1, 0, node as u8], 999).into())).collect();
        assert_all_agree_on_the_death(&mut net, &format!("{nodes} nodes"));
    }
}

#[cfg(feature = "system-tests")]
#[test]
fn survivors_agree_when_only_streams_connect_them() {
    type Passes = fn(usize, usize) -> bool;
    let networks: [(&str, Passes); 5] = [
        ("no datagrams", |_, _| false),
        ("none between two halves", |from, to| from % 2 == to % 2),
        ("none between small groups", |from, to| from / 2 == to / 2),
        ("none to one node", |_, to| to != 0),
        ("none from one node", |from, _| from != 0),
    ];
    for (name, passes) in networks {
        for (nodes, lead) in [(3, 0), (3, 30), (20, 0), (20, 30), (100, 0)] {
            let mut net = Net::warmed_up(nodes);
            net.datagrams_pass = Box::new(passes);
            net.run(secs(lead));
            let case = format!("{name} for {lead} s among {nodes} nodes");
            assert_all_agree_on_the_death(&mut net, &case);
        }
    }
}

#[test]
fn survivors_in_a_chain_agree() {
    for middle in [0, 2, 3] {
        let mut net = Net::warmed_up(4);
        net.passes =
            Box::new(move |from, to| [from, to].iter().any(|it| [middle, DEAD].contains(it)));
        net.run(secs(30));
        assert_all_agree_on_the_death(&mut net, &format!("n{middle} in the middle"));
    }
}

/// Node 0 hears node 2, so it is not isolated. But no member hears node 0, so it finds no witness.
fn only_hears_one() -> Rule {
    Box::new(|from, to| (from != 0 && to != 0) || (from, to) == (2, 0))
}

#[test]
fn a_member_that_is_silent_for_three_detection_times_is_unreachable_but_not_failed() {
    // No two survivors reach each other in both directions.
    let mut net = Net::warmed_up(3);
    net.passes = Box::new(|from, to| (from, to) != (0, 2));
    net.kill(DEAD);
    net.run(detection_times(3) + config().period * 2);
    let member = net.engine(0).member(id(DEAD)).expect("a record");
    assert!(member.is_unreachable() && !member.is_serving());
    assert_eq!(count(&net, 0, is_failed), 0);
    assert!(net.engine(0).cluster_health().missing >= 1);
}

#[test]
fn a_node_that_no_member_can_inform_stops_sending_work_to_a_dead_host() {
    for nodes in [4, 30, 100] {
        let mut net = Net::warmed_up(nodes);
        net.passes = only_hears_one();
        net.drop_updates = true;
        net.kill(DEAD);
        let end = net.now + detection_times(12);
        let (cluster, body) = (config().cluster, Body::Nack { nonce: 0 });
        while net.now < end {
            let datagram = net::datagram(net.engine(2), cluster, &body, &[]);
            let now = net.now;
            net.engine(0).receive(now, net::address(2), &datagram);
            net.run(config().period);
        }
        assert!(!net.engine(0).is_isolated());
        assert!(!serves(&mut net, 0, DEAD), "{nodes} nodes");
    }
}

#[test]
fn after_an_isolation_only_the_members_that_answer_are_reachable() {
    let mut net = Net::warmed_up(40);
    net.passes = Box::new(|from, to| from != 0 && to != 0);
    net.run(secs(8));
    // The others never tell node 0 of this death.
    net.kill(DEAD);
    net.drop_updates = true;
    net.passes = Box::new(|_, _| true);
    net.run(secs(1));
    net.drop_updates = false;
    net.run(detection_times(1) + config().period);
    let reached = |event: &Event| matches!(event, Event::Reachable(it) if it.id() == id(DEAD));
    assert!(!net.events_at(0).any(reached));
    let unreachable = net.engine(0).members().filter(|member| member.is_unreachable());
    assert!(unreachable.map(|member| member.id()).all(|member| member == id(DEAD)));
}

#[test]
fn a_newcomer_does_not_make_dead_hosts_reachable_or_healed() {
    for nodes in [2, 3] {
        let mut net = Net::new(nodes + 1, &config());
        (1..nodes).for_each(|node| net.join(node, 0));
        net.run(secs(20));
        net.streams_hang = true;
        (1..nodes).for_each(|node| drop(net.kill(node)));
        net.run(secs(15));
        net.join(nodes, 0);
        net.run(secs(30));
        let is_return = |event: &Event| matches!(event, Event::Reachable(_) | Event::Healed { .. });
        assert_eq!(count(&net, 0, is_return), 0, "{nodes} nodes");
        assert_eq!(net.count(0, Status::Failed), nodes - 1);
    }
}

#[test]
fn a_report_of_a_peer_only_makes_a_node_ping_the_member_itself() {
    let mut net = Net::warmed_up(40);
    let target = Target::of(id(1), net.engine(1).table().own_life()).process;
    let pingers = |net: &Net| -> BTreeSet<usize> {
        let is_ping =
            |body: &Body| matches!(body, Body::Ping { target: Some(it), .. } if *it == target);
        net.log.iter().filter(|(_, _, it)| is_ping(&it.body)).map(|(_, from, _)| *from).collect()
    };
    // An observer of node 1 loses its link, and reports that.
    let ring = Ring::new(net.engine(0).table(), 8);
    let observer = ring.observers(id(1), 8, |_| false)[0];
    let reporter = (0..40).find(|node| id(*node) == observer).expect("a node");
    net.passes = Box::new(move |from, to| (from, to) != (reporter, 1));
    net.run(secs(50));
    assert_eq!(net.engine(1).own_member().expect("a member").unreachable_from(), [observer]);
    net.log.clear();
    net.run(detection_times(4) + config().period);
    assert_eq!(pingers(&net).len(), 39);
    assert!((0..40).all(|at| serves(&mut net, at, 1) == (at != reporter)));
}
