//! The steps of a reconciliation, on both sides.

use std::assert_matches;
use std::ops::Range;

use headcount_state::Status;

use super::*;
use crate::shared::SharedState;
use crate::shared::fixture::{
    START, address, after, bodies, heartbeat, id, set_status, shared_state, shared_state_of,
};
use crate::spread::fixture::node;

const NOTHING: Body = Body::Wants { keys: Vec::new() };

/// Member 1, with the same table as `node(3)`.
fn equal_peer() -> SharedState {
    let mut peer = shared_state_of(1, []);
    peer.table = shared_state(3).table;
    peer
}

fn heartbeat_of(peer: &SharedState) -> Heartbeat {
    Heartbeat { sender: peer.own, sync: peer.table.summary().sync, ..heartbeat(1) }
}

/// The answers to these symbols of the peer's table.
fn answers(
    (spread, shared): &mut (Spread, SharedState),
    peer: &mut SharedState,
    range: Range<usize>,
) -> Vec<Body> {
    let (first, live) = (range.start as u32, peer.table.live_len() as u32);
    let part = SketchPart { first, live, symbols: peer.table.sketch(range.end)[range].to_vec() };
    if let Some(mut decoding) =
        spread.receive_sketch(&mut shared.at(START), address(1), &heartbeat_of(peer), part)
    {
        decoding.subtract(shared.table.sketch(decoding.symbols_needed()));
        spread.answer_sketch(&mut shared.at(START), decoding);
    }
    bodies(shared)
}

#[test]
fn two_symbols_are_requested_per_difference_and_surplus_parts_are_ignored() {
    let (node, peer) = (&mut node(10), &mut shared_state_of(1, 0..60));
    assert_eq!(answers(node, peer, 0..4), [Body::More { first: 4, count: 96 }]);
    assert_eq!(answers(node, peer, 4..8), []);
    assert_matches!(&answers(node, peer, 8..200)[..], [Body::Wants { keys }] if keys.len() == 50);
    assert_eq!(answers(node, peer, 200..210), []);
    assert_eq!(answers(node, peer, 0..4), [Body::More { first: 4, count: 96 }], "a new sketch");
}

#[test]
fn a_changed_table_restarts_the_sketch_twice_and_then_needs_a_stream() {
    let (node, peer) = (&mut node(10), &mut shared_state_of(1, 0..60));
    answers(node, peer, 0..4);
    for (suspect, count) in [(2, 8), (3, 8), (4, 0)] {
        set_status(peer, suspect, Status::Suspect);
        assert_eq!(answers(node, peer, 4..8), [Body::More { first: 0, count }]);
    }
}

#[test]
fn a_sketch_is_not_decoded_for_an_equal_table_a_stranger_or_an_empty_budget() {
    let node = &mut node(3);
    assert_eq!(answers(node, &mut equal_peer(), 0..16), [NOTHING]);
    assert_eq!(answers(node, &mut shared_state_of(3, 0..4), 0..16), [USE_STREAM]);
    node.0.sketch_budget.take_records(START, usize::MAX);
    assert_eq!(answers(node, &mut shared_state_of(1, 0..4), 0..16), [NOTHING]);
}

#[test]
fn a_stream_is_used_beyond_1000_differences_or_beyond_64_that_are_most_of_the_table() {
    for (here, there_max) in [(2, 66), (70, 140), (1_010, 2_010)] {
        let (mut spread, mut shared) = node(here);
        for (live, expected) in [(there_max, vec![]), (there_max + 1, vec![USE_STREAM])] {
            let part = SketchPart { first: 0, live, symbols: Vec::new() };
            spread.receive_sketch(&mut shared.at(START), address(1), &heartbeat(1), part);
            assert_eq!(bodies(&mut shared), expected, "{here} and {live}");
        }
    }
}

#[test]
fn of_two_crossing_sketches_only_that_of_the_smaller_id_is_answered() {
    for (own, peer) in [(0, 1), (1, 0)] {
        let (mut spread, mut shared) = (node(1).0, shared_state_of(own, 0..2));
        spread.send_sketch(&mut shared.at(START), id(peer));
        shared.outbox.clear();
        let answers = answers(&mut (spread, shared), &mut shared_state_of(peer, 0..3), 0..16);
        assert_eq!(answers.len(), usize::from(id(peer) < id(own)));
    }
}

#[test]
fn further_symbols_are_sent_in_full_datagrams_for_one_period() {
    let ((mut spread, mut shared), room) = (node(3), sketch_room(1_400));
    for peer in [1, 1, 2] {
        spread.send_sketch(&mut shared.at(START), id(peer));
    }
    assert_eq!((bodies(&mut shared).len(), shared.stats.exchanges_sketch), (2, 2));
    for (ms, expected) in [(999, vec![room, 5]), (1_000, vec![])] {
        spread.receive_more(&mut shared.at(after(ms)), id(1), 10, room as u32 + 5);
        assert_eq!(Vec::from_iter(shared.outbox.take().iter().map(|it| it.symbols)), expected);
    }
}

#[test]
fn the_next_sketch_is_sized_for_the_differences_of_the_last_answer() {
    let (equal, other) = (heartbeat_of(&equal_peer()), heartbeat(1));
    for (sender, keys, symbols) in [(equal, 0, 16), (other, 20, 40), (other, 0, sketch_room(1_400))]
    {
        let (mut spread, mut shared) = node(3);
        let cx = &mut shared.at(START);
        spread.send_sketch(cx, id(1));
        spread.receive_wants(cx, &sender, &vec![7; keys]);
        spread.send_sketch(cx, id(2));
        assert_eq!(shared.outbox.take().pop().unwrap().symbols, symbols);
        assert!(!spread.reconciliation.sketches_get_lost());
    }
}
