//! The verdict `link`: who votes, and how many votes it needs.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::time::Duration;

use headcount_state::{OwnAttributes, Reason};
use headcount_swim::Event;
use headcount_wire::{Body, Finding, Target};
use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};

use crate::net::{self, Net, address, config, id, name};

const SETTLE: Duration = Duration::from_secs(90);

/// The nodes that any node has declared failed for their links.
fn failed_for_link(net: &Net) -> Vec<usize> {
    let failed = net.events.iter().filter_map(|(_, _, event)| match event {
        Event::Failed(member) if member.evidence()?.reason == Reason::Link => Some(member.id()),
        _ => None,
    });
    let failed: BTreeSet<_> = failed.collect();
    (0..net.engines.len()).filter(|node| failed.contains(&id(*node))).collect()
}

/// Cuts the links between node 0 and all nodes above `intact`.
fn keeps_links(intact: usize) -> net::Rule {
    Box::new(move |from, to| from.min(to) > 0 || from.max(to) <= intact)
}

/// On the links that `is_lossy`, one in five datagrams passes, and no stream.
fn lose_most(net: &mut Net, is_lossy: impl Fn(usize, usize) -> bool + 'static) {
    let packets = Cell::new(0);
    net.streams = false;
    net.passes = Box::new(move |from, to| {
        !is_lossy(from, to) || packets.replace(packets.get() + 1) % 5 == 0
    });
}

fn make_session(net: &mut Net, session: usize, agent: usize) {
    let (now, tags) = (net.now, [("session".to_owned(), name(agent))]);
    net.engine(session).set_own(now, OwnAttributes::Tags(tags.into())).expect("it fits");
    net.run(config().period);
}

#[test]
fn a_member_stays_if_a_fifth_of_the_others_reach_it_and_fails_if_fewer_do() {
    for nodes in (3..=12_usize).chain([16, 17]) {
        let fifth = (nodes - 1).div_ceil(5);
        for intact in [fifth - 1, fifth].into_iter().filter(|intact| *intact > 0) {
            let mut net = Net::warmed_up(nodes);
            net.passes = keeps_links(intact);
            net.run(SETTLE);
            let expected = if intact < fifth { vec![0] } else { vec![] };
            assert_eq!(failed_for_link(&net), expected, "{intact} links among {nodes} nodes");
        }
    }
}

#[test]
fn a_vote_that_does_not_arrive_counts_for_the_member() {
    // Nodes 1 and 2 reach node 0, but the vote of node 1 gets to no other node. Eight of nine votes
    // would be enough.
    let mut net = Net::warmed_up(11);
    let keeps_link = keeps_links(2);
    net.passes = Box::new(move |from, to| keeps_link(from, to) && (from != 1 || to <= 2));
    net.run(SETTLE);
    assert!(!failed_for_link(&net).contains(&0));
}

#[test]
fn a_single_lossy_member_fails_unless_only_one_other_member_can_vote() {
    for nodes in 2..=10 {
        let mut net = Net::warmed_up(nodes);
        lose_most(&mut net, |from, _| from == 0);
        net.run(SETTLE);
        assert_eq!(failed_for_link(&net), if nodes > 2 { vec![0] } else { vec![] }, "{nodes}");
    }
}

#[test]
fn two_lossy_members_of_five_are_marked_and_do_not_protect_each_other() {
    let mut net = Net::warmed_up(5);
    // A counter for each link, so that the packets of one link do not decide which packets of
    // another link pass.
    let packets: [[Cell<u32>; 5]; 2] = Default::default();
    net.streams = false;
    net.passes = Box::new(move |from, to| {
        packets.get(from).is_none_or(|sent| sent[to].replace(sent[to].get() + 1) % 4 == 0)
    });
    net.run(SETTLE);
    let failed = failed_for_link(&net);
    assert!(!failed.is_empty() && failed.iter().all(|member| *member < 2), "{failed:?}");
    for (at, of) in (2..5).flat_map(|at| (0..5).map(move |of| (at, of))) {
        let is_mark = |event: &Event| matches!(event, Event::Unreachable(it) if it.id() == id(of));
        assert_eq!(net.events_at(at).any(is_mark), of < 2, "{of} at {at}");
    }
}

#[test]
fn a_small_site_behind_a_lossy_link_stays() {
    for seed in 1..=8 {
        let (mut net, rng) =
            (Net::warmed_up(6), RefCell::new(Xoshiro256PlusPlus::seed_from_u64(seed)));
        net.streams = false;
        net.passes =
            Box::new(move |from, to| (from < 4) == (to < 4) || rng.borrow_mut().random_bool(0.4));
        net.run(SETTLE);
        assert_eq!(failed_for_link(&net), [], "seed {seed}");
    }
}

#[test]
fn sessions_do_not_outvote_the_only_host_that_reaches_a_member() {
    let mut net = Net::warmed_up(12);
    (3..12).for_each(|session| make_session(&mut net, session, 2));
    net.passes = keeps_links(1);
    net.run(SETTLE);
    assert_eq!(failed_for_link(&net), []);
}

/// The node's own links may be the bad ones.
#[test]
fn a_node_that_reaches_few_members_votes_neither_for_nor_against_a_silent_one() {
    let mut net = Net::warmed_up(6);
    net.passes = Box::new(|from, to| from != 0 || to == 1);
    net.run(SETTLE);
    let subject = Target::of(id(2), net.engine(2).table().own_life());
    let query =
        Body::Query { nonce: 77, subject, since: Duration::ZERO, refused: false, link_test: true };
    let (now, query) = (net.now, net::datagram(net.engine(1), config().cluster, &query, &[]));
    net.engine(0).receive(now, address(1), &query);
    net.run(config().period * 7);
    let votes = net.log.iter().filter_map(|(_, _, datagram)| match datagram.body {
        Body::Opinion { nonce: 77, finding, .. } => Some(finding),
        _ => None,
    });
    assert_eq!(votes.collect::<Vec<_>>(), [Finding::Abstain; 12]);
}
