//! Another process answers at the address of a member.

use std::time::Duration;

use headcount_state::{OwnAttributes, Status, Update};
use headcount_swim::{Engine, Event};
use headcount_wire::{Body, Target};

use crate::net::{self, Net, address, config, id, identity, name};
use crate::observers::{events_about_others, is_failed, secs, times};

/// Two members restart, each at the address of the other. Probes find the new processes before
/// these have joined.
#[test]
fn two_members_that_swap_addresses_restart_and_do_not_fail() {
    let mut net = Net::warmed_up(12);
    for (node, other) in [(3, 7), (7, 3)] {
        net.kill(node);
        let own = identity(&name(node), address(other), 2_000, 900 + node as u64);
        net.engines[node] = Some(Engine::new(config(), own, 9, net.now).expect("an engine"));
    }
    let found = |net: &Net| net.events.iter().any(|(_, _, event)| is_restarted(event));
    let end = net.now + secs(5);
    assert!(net.run_until(end, found), "one restart, found by a probe");
    let known = |net: &Net| {
        let nodes = |of| times(net, of, is_restarted).into_keys();
        [3, 7].map(|of| nodes(of).filter(|at| ![3, 7].contains(at)).count())
    };
    assert!(known(&net).contains(&0), "but not the other one");
    net.join(3, 0);
    net.join(7, 0);
    net.run(secs(10));
    assert_eq!(known(&net), [10, 10]);
    assert_eq!(events_about_others(&net, is_failed, &[]), Vec::<String>::new());
    assert!((0..12).all(|at| net.count(at, Status::Alive) == 12));
}

/// Another process takes the address of node 3, and only node 0 reaches it. Runs until that process
/// has answered node 0.
fn replace(net: &mut Net) {
    net.kill(3);
    let own = identity("next tenant", address(3), 1, 700);
    net.engines[3] = Some(Engine::new(config(), own, 9, net.now).expect("an engine"));
    net.passes = Box::new(|from, to| [from, to] == [0, 3] || [from, to] == [3, 0]);
    net.log.clear();
    let is_denied = |net: &Net| {
        net.log.iter().any(|(_, _, it)| matches!(it.body, Body::Ack { not_me: true, .. }))
    };
    assert!(net.run_until(net.now + secs(9), is_denied));
}

#[test]
fn repeated_answers_of_another_process_do_not_delay_the_failure() {
    let mut net = Net::warmed_up(5);
    let subject = Target::of(id(3), net.engine(3).table().own_life());
    replace(&mut net);
    for nonce in 0..3 {
        let since = Duration::ZERO;
        let body = Body::Query { nonce, subject, since, refused: false, link_test: false };
        receive_from_1(&mut net, &body, &[]);
        net.run(config().period / 5);
    }
    assert_eq!(net.status(0, 3), Some(Status::Failed));
}

#[test]
fn a_member_that_has_moved_does_not_fail_if_another_process_answers_at_its_old_address() {
    for moves in [true, false] {
        let mut net = Net::warmed_up(5);
        let now = net.now;
        let change = OwnAttributes::Address(address(20));
        net.engine(3).set_own(now, change).expect("a valid address");
        let moved = net.engine(3).table().get(id(3)).expect("its own record").update(now);
        replace(&mut net);
        net.run(config().period / 5);
        if moves {
            receive_from_1(&mut net, &Body::Gossip { table: None }, &[moved]);
        }
        net.run(config().period);
        assert_eq!(net.status(0, 3) == Some(Status::Failed), !moves);
    }
}

/// Node 0 receives a datagram from node 1.
pub(super) fn receive_from_1(net: &mut Net, body: &Body, updates: &[Update]) {
    let bytes = net::datagram(net.engine(1), config().cluster, body, updates);
    let now = net.now;
    net.engine(0).receive(now, address(1), &bytes);
    net.pump(0);
}

fn is_restarted(event: &Event) -> bool {
    matches!(event, Event::Restarted(_))
}
