//! What a node reports after a stall, of its own or of a member.

use headcount_state::{Status, Update, Version};
use headcount_swim::Event;
use headcount_wire::{Body, Finding, Target};

use crate::net::{Net, id};
use crate::observers::replaced::receive_from_1;
use crate::observers::{count, cut_off, secs};

fn is_isolated(event: &Event) -> bool {
    *event == Event::Isolated
}

#[test]
fn a_pause_of_all_members_isolates_none() {
    let mut net = Net::warmed_up(5);
    net.deliver();
    net.now += secs(12);
    net.run(secs(10));
    assert_eq!((0..5).map(|at| count(&net, at, is_isolated)).sum::<usize>(), 0);
}

#[test]
fn a_node_that_keeps_stalling_still_reports_its_isolation() {
    let mut net = Net::warmed_up(5);
    net.deliver();
    net.passes = cut_off(4);
    for _ in 0..3 {
        net.now += secs(3);
        net.run(secs(1) / 2);
    }
    assert_eq!(count(&net, 4, is_isolated), 1);
}

#[test]
fn a_witness_does_not_confirm_a_silence_after_the_refutation() {
    const NONCE: u32 = 77;
    for refutes in [false, true] {
        let mut net = Net::warmed_up(5);
        net.passes = cut_off(3);
        let mut claim = net.engine(0).table().get(id(3)).expect("a record").claim;
        let (subject, since) = (Target::of(id(3), claim.life()), secs(0));
        let query = Body::Query { nonce: NONCE, subject, since, refused: false, link_test: false };
        receive_from_1(&mut net, &query, &[]);
        if refutes {
            claim.version = Version::new(claim.life(), 1, Status::Alive);
            receive_from_1(&mut net, &Body::Gossip { table: None }, &[Update::claim(claim)]);
        }
        net.log.clear();
        net.run(secs(1));
        let confirms = net.log.iter().any(|(_, _, datagram)| {
            matches!(datagram.body, Body::Opinion { nonce: NONCE, finding: Finding::Confirm, .. })
        });
        assert_eq!(confirms, !refutes);
    }
}
