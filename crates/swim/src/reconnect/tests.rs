//! Which addresses are contacted, and how often.

use std::collections::BTreeSet;

use headcount_state::Status;

use super::*;
use crate::shared::SharedState;
use crate::shared::fixture::{
    START, address, after, attributes, bodies, due_ms, id, life, opened, set_status, shared_state,
};

#[test]
fn a_seed_is_pinged_unless_it_is_a_member_and_joined_only_without_peers() {
    let seed = attributes(2, 1).address;
    let round = |members| {
        let (mut shared, mut reconnect) = (shared_state(members), Reconnect::default());
        reconnect.set_seeds(vec![seed], attributes(0, 1).address);
        reconnect.seed_answered(seed, id(2));
        (reconnect.round(&mut shared.at(START)), shared.outbox.take().len())
    };
    assert_eq!([1, 2, 3].map(round), [(Some(seed), 1), (None, 1), (None, 0)]);
}

#[test]
fn every_seed_that_is_not_a_member_address_keeps_getting_streams() {
    let balancers: Vec<SocketAddr> = (1..3).map(|it| ([10, 9, 9, it], 7_946).into()).collect();
    let (mut shared, mut reconnect) = (shared_state(3), Reconnect::default());
    reconnect.set_seeds(balancers.clone(), attributes(0, 1).address);
    reconnect.seed_answered(balancers[0], id(2));
    reconnect.round(&mut shared.at(START));
    shared.streams.take_all().for_each(drop);
    for _ in 0..STREAM_ROUNDS {
        reconnect.round(&mut shared.at(START + Duration::from_secs(3_600)));
    }
    let opened = std::iter::from_fn(|| shared.streams.next_to_open()).map(|open| open.to);
    assert_eq!(opened.collect::<BTreeSet<_>>(), balancers.into_iter().collect());
}

const RECENT_MS: u64 = 600_000;
const DAY_MS: u64 = 86_400_000;

struct Node {
    shared: SharedState,
    reconnect: Reconnect,
}

impl Node {
    fn with_seeds(members: usize, seeds: &[SocketAddr]) -> Node {
        let mut reconnect = Reconnect { began: Some(START), ..Reconnect::default() };
        reconnect.set_seeds(seeds.to_vec(), address(0));
        Node { shared: shared_state(members), reconnect }
    }

    /// Member 1 is alive. The silent losses follow, and then those that refused.
    fn with_losses(silent: usize, refused: usize) -> Node {
        let members = 2 + silent + refused;
        let mut node = Node::with_seeds(members, &[]);
        (2..members).for_each(|place| set_status(&mut node.shared, place, Status::Failed));
        for place in 2 + silent..members {
            node.shared.table.mark_refused(address(place), None);
        }
        node
    }

    /// The addresses that get pings, and those that get streams.
    fn contacted(&mut self, rounds: usize, ms: u64) -> (Vec<SocketAddr>, Vec<SocketAddr>) {
        for _ in 0..rounds {
            self.reconnect.round(&mut self.shared.at(after(ms)));
        }
        (self.shared.outbox.take().iter().map(|ping| ping.to).collect(), opened(&mut self.shared))
    }

    /// The number of streams in 64 rounds, and of pings in the next 15.
    fn rates(&mut self, ms: u64) -> (usize, usize) {
        (self.contacted(64, ms).1.len(), self.contacted(15, ms).0.len())
    }
}

#[test]
fn about_eight_members_reconnect_per_interval() {
    let delay_s =
        |members| Reconnect::default().reconnect_delay(&shared_state(members).at(START)).as_secs();
    assert_eq!([2, 16, 17, 81].map(delay_s), [3, 3, 6, 30]);
}

#[test]
fn without_peers_the_delay_doubles_up_to_one_period() {
    let mut node = Node::with_seeds(1, &[]);
    for ms in [200, 400, 800, 1_000, 1_000] {
        assert_eq!(node.reconnect.reconnect_delay(&node.shared.at(START)).as_millis(), ms);
        node.contacted(1, 0);
    }
}

#[test]
fn a_failed_join_brings_the_next_round_forward_and_never_postpones_it() {
    let mut shared = shared_state(1);
    let mut retry_ms = |planned_ms| {
        shared.timers.set(Timer::Reconnect, Some(after(planned_ms)));
        Reconnect::default().retry_seeds_soon(&mut shared.at(START));
        due_ms(&mut shared, Timer::Reconnect).unwrap()
    };
    assert!((0..20).all(|_| (100..300).contains(&retry_ms(3_000))));
    assert_eq!(retry_ms(50), 50);
}

#[test]
fn each_of_105_silent_members_gets_a_ping_in_15_rounds_and_a_stream_in_64() {
    let mut node = Node::with_losses(105, 0);
    for contacted in [node.contacted(15, RECENT_MS).0, node.contacted(64, RECENT_MS).1] {
        assert_eq!((contacted.len(), BTreeSet::from_iter(contacted).len()), (105, 105));
    }
}

#[test]
fn members_that_refused_are_retried_less_often_after_ten_minutes_but_not_dropped() {
    let rates = |silent, refused, ms| Node::with_losses(silent, refused).rates(ms);
    assert_eq!(rates(0, 1, RECENT_MS - 1), (1, 15));
    assert_eq!(rates(0, 1, RECENT_MS), (1, 4));
    assert_eq!(rates(0, 6, RECENT_MS), (4 + 2, 4 + 2));
    assert_eq!(rates(0, 30, RECENT_MS), (4 + 4, 4 + 4));
    assert_eq!(rates(2, 1, RECENT_MS), (2 * 2 + 1, 15 + 4), "silent members get an early stream");
    assert_eq!(rates(100, 20, 0).0, 105 + 4 + 4 + 4, "active, fading, faded and early");
}

#[test]
fn among_more_than_eight_losses_the_latest_four_are_pinged_in_every_other_round() {
    assert_eq!(Node::with_losses(8, 0).rates(0), (8, 15));
    let mut node = Node::with_losses(9, 0);
    let table = &node.shared.table;
    let latest: Vec<_> = table.silent_losses().filter_map(|(id, _)| table.address(id)).collect();
    let pinged = node.contacted(2, 0).0;
    assert!(latest[..4].iter().all(|it| pinged.contains(it)));
}

#[test]
fn a_new_refusal_opens_a_stream_to_the_next_silent_address_at_once() {
    let Node { mut shared, mut reconnect } = Node::with_losses(1, 1);
    for (is_news, leaving, streams) in [(true, false, 1), (false, false, 0), (true, true, 0)] {
        shared.leaving = leaving;
        reconnect.refused(&mut shared.at(START), address(3), is_news);
        assert_eq!(opened(&mut shared), vec![address(2); streams]);
    }
    assert_eq!(shared.stats.exchanges_stream, 1);
}

#[test]
fn retries_slow_down_only_for_remembered_seeds_and_only_while_the_node_has_peers() {
    let seeds = [address(8), address(9)];
    let rates = |members, configured: &[_], refused: &[_], ms| {
        let mut node = Node::with_seeds(members, &seeds);
        node.reconnect.set_configured(configured);
        let cx = &mut node.shared.at(START);
        assert_eq!(node.reconnect.misses_seed(cx), !configured.is_empty());
        refused.iter().for_each(|seed| node.reconnect.refused(cx, *seed, false));
        node.rates(ms)
    };
    assert_eq!([RECENT_MS - 1, RECENT_MS].map(|ms| rates(2, &[], &seeds, ms)), [(2, 15), (1, 1)]);
    assert_eq!([DAY_MS - 1, DAY_MS].map(|ms| rates(2, &[], &[address(7)], ms)), [(2, 15), (1, 1)]);
    assert_eq!(rates(2, &seeds, &seeds, DAY_MS), (2, 15));
    assert_eq!(rates(1, &[], &seeds, DAY_MS), (0, 15), "the joins open the streams");
}

#[test]
fn a_seed_gets_a_stream_within_half_of_the_uptime_up_to_a_limit_for_all_seeds() {
    let streams = |(seeds, ms)| Node::with_seeds(2, &[address(8), address(9)][..seeds]).rates(ms).0;
    assert_eq!([(1, 0), (1, 48_000), (1, DAY_MS), (2, 0)].map(streams), [64, 8, 1, 105]);
}

#[test]
fn a_seed_that_is_a_lost_member_gets_one_ping_per_round() {
    let mut node = Node::with_losses(1, 0);
    node.reconnect.set_seeds(vec![address(2)], address(0));
    assert_eq!(node.contacted(1, 0).0, [address(2)]);
}

#[test]
fn localhost_with_the_port_of_a_member_is_that_member() {
    let seeds = ["127.0.0.1:1", "[::1]:1", "10.0.0.1:1", "127.0.0.1:2", "10.0.0.9:1"]
        .map(|it| it.parse().unwrap());
    let Node { mut shared, reconnect } = Node::with_seeds(2, &seeds);
    assert_eq!(reconnect.indirect_seeds(&shared.at(START)), seeds[3..]);
}

#[test]
fn a_seed_is_recognised_by_the_nonce_of_its_ack_even_after_the_seeds_change() {
    let Node { mut shared, mut reconnect } = Node::with_seeds(1, &[address(7), address(8)]);
    reconnect.ping_seed(&mut shared.at(START), address(8));
    let [Body::Ping { nonce, .. }] = bodies(&mut shared)[..] else { panic!("no ping") };
    reconnect.set_seeds([0, 9, 8].map(address).to_vec(), address(0));
    assert!(reconnect.seeds().eq([9, 8].map(address)));
    let seed = |nonce| reconnect.acked_seed(&Body::Ack { nonce, responder: None, not_me: false });
    assert_eq!([nonce, !nonce].map(seed), [Some(address(8)), None]);
}

#[test]
fn another_process_with_the_name_of_this_node_does_not_answer_for_a_seed() {
    let Node { shared, mut reconnect } = Node::with_seeds(1, &[7, 8, 9].map(address));
    for (seed, name, process) in [(7, 0, 5), (8, 0, 0), (9, 1, 1)] {
        reconnect.heard(address(seed), Target::of(id(name), life(process)), shared.own);
    }
    assert!(reconnect.answered().eq([(address(8), id(0)), (address(9), id(1))]));
}

/// Both seeds have failed for a tombstone time, but a member was at the first address in between.
#[test]
fn a_seed_that_was_a_live_member_in_a_round_begins_its_failures_anew() {
    let seeds = [address(2), address(9)];
    for (has_round, lost) in [(false, &seeds[..]), (true, &[])] {
        let mut node = Node::with_seeds(3, &seeds);
        seeds.iter().for_each(|seed| node.reconnect.stream_unanswered(START, *seed));
        node.contacted(usize::from(has_round), 0);

        set_status(&mut node.shared, 2, Status::Failed);
        let now = after(RECENT_MS);
        seeds.iter().for_each(|seed| node.reconnect.stream_unanswered(now, *seed));
        assert_eq!(node.reconnect.lost_seeds(&node.shared.at(now)), lost);
    }
}

#[test]
fn no_seed_is_lost_while_one_of_them_has_not_failed_or_is_a_live_member() {
    for (other, has_failed, lost) in [(8, true, 2), (8, false, 0), (1, true, 0)] {
        let mut node = Node::with_seeds(2, &[address(9), address(other)]);
        for now in [START, after(RECENT_MS)] {
            node.reconnect.stream_unanswered(now, address(9));
            if has_failed {
                node.reconnect.stream_unanswered(now, address(other));
            }
        }
        assert_eq!(node.reconnect.lost_seeds(&node.shared.at(after(RECENT_MS))).len(), lost);
    }
}
