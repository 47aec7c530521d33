//! When a node fetches the facts of a peer.

use super::*;
use crate::shared::context::Context;
use crate::shared::fixture::{address, opened};

/// The periods before `end` in which a node fetches, if one ack arrives per period and no fetch
/// changes anything.
fn fetched_in(end: u32, follows: impl Fn(&mut Fetches, &Context<'_>, u32) -> bool) -> Vec<u32> {
    let (mut shared, mut fetches) = (shared_state(2), Fetches::default());
    let opens_stream = |period: &u32| {
        let cx = &mut shared.at(START + shared.config.period * *period);
        if follows(&mut fetches, cx, *period) {
            fetches.begin(cx, id(1), address(1));
        }
        !opened(&mut shared).is_empty()
    };
    (0..end).filter(opens_stream).collect()
}

#[test]
fn the_pause_between_fruitless_fetches_doubles_to_32_periods_or_to_512_for_unchanged_hashes() {
    let changing = fetched_in(128, |fetches, cx, period| fetches.follows_hash(cx, 1, 2 + period));
    assert_eq!(changing, [0, 1, 3, 7, 15, 31, 63, 95, 127]);
    let unchanged = fetched_in(1_536, |fetches, cx, _| fetches.follows_hash(cx, 1, 2));
    assert_eq!(unchanged, [0, 1, 3, 7, 15, 31, 63, 127, 255, 511, 1_023, 1_535]);
}

#[test]
fn a_second_command_is_fetched_at_once_and_restarts_the_back_off() {
    let periods = fetched_in(24, |fetches, cx, period| fetches.follows_epoch(cx, 1 + period / 20));
    assert_eq!(periods, [0, 1, 3, 7, 15, 20, 21, 23]);
}

#[test]
fn a_busy_cluster_fetches_every_30_periods_and_five_periods_after_its_last_change() {
    let periods = fetched_in(75, |fetches, cx, period| {
        if period < 70 {
            fetches.table_changed(cx);
        }
        fetches.follows_hash(cx, 1, 2)
    });
    assert_eq!(periods, [30, 60, 74]);
}
