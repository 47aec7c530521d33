//! A saved copy that is withheld.

use headcount_state::{MemberId, Time};
use headcount_store::{
    ChangedKeys, HandOver, Limits, MapName, Message, Output, SavedCopy, SavedEntries, Span, Store,
};

use crate::pair::{pair, set_member, store};

/// Passes on all messages of one store, and the replies to its requests.
fn exchange(now: Time, from: &mut Store, to: &mut Store) {
    from.tick(now);
    while let Some(output) = from.poll_output() {
        match output {
            Output::Tell(_, message) => to.hear(now, from.owner().member, &message),
            Output::Ask(peer, request) => {
                from.answered(now, peer, Some(&to.answer_at(now, &request)));
            }
        }
    }
}

#[test]
fn an_empty_member_does_not_catch_up_with_one_that_only_waits_for_its_check() {
    for has_caught_up in [true, false] {
        let mut earlier = store("owner", 2, Limits::default());
        let map = MapName { name: "m".into(), lifetime_s: 0 };
        earlier.put(Time::ZERO, &map, "k", Some("v".into()), None).unwrap();
        let (mut owner, mut reader) = pair(Limits::default());
        set_member(&mut owner, "reader", 1, true);
        let mut saved = SavedEntries::default();
        saved.replay(&owner, earlier.log_page(&mut earlier.log_start(), true).unwrap());
        while saved.restore_page(&mut owner, Time::ZERO, false) {}
        owner.set_saved_copy(SavedCopy::Withheld { is_shown: false });
        if has_caught_up {
            owner.set_complete();
        }

        let busy = MapName { name: "busy".into(), lifetime_s: 0 };
        for now in (0..20_000).step_by(50).map(Time::from_millis) {
            // So each reply has some entries.
            for key in (0..30).filter(|_| has_caught_up) {
                owner.put(now, &busy, key.to_string(), Some(vec![7; 2_000].into()), None).unwrap();
            }
            exchange(now, &mut reader, &mut owner);
            exchange(now, &mut owner, &mut reader);
        }
        assert_eq!((owner.has_caught_up(), reader.has_caught_up()), (true, false));
        assert_eq!(reader.entry(&map, "k"), None);
    }
}

fn map() -> MapName {
    MapName { name: "m".into(), lifetime_s: 0 }
}

/// A store that withholds a copy with `values` entries and then `deletions` tombstones, each a millisecond
/// later than the last.
#[expect(clippy::unwrap_used, reason = "a helper's failure is the test's failure")]
fn withholding(values: u64, deletions: u64, limits: Limits) -> (Store, SavedEntries) {
    let mut earlier = store("owner", 2, limits);
    for key in 0..values + deletions {
        let value = (key < values).then(|| "v".into());
        earlier.put(Time::from_millis(key + 1), &map(), key.to_string(), value, None).unwrap();
    }
    let (mut owner, mut saved) = (store("owner", 1, limits), SavedEntries::default());
    let mut position = earlier.log_start();
    while earlier.is_ahead_of(position) {
        saved.replay(&owner, earlier.log_page(&mut position, true).unwrap());
    }
    while saved.restore_page(&mut owner, Time::ZERO, false) {}
    owner.set_saved_copy(SavedCopy::Withheld { is_shown: false });
    (owner, saved)
}

#[test]
fn the_deletions_of_a_copy_are_neither_counted_nor_checked() {
    let (owner, saved) = withholding(3, 2, Limits::default());
    let values = HandOver::of_withheld(&owner, ..).unwrap();
    assert_eq!((saved.restored, values.unlisted_len()), (3, 3));
}

#[test]
fn a_member_without_the_data_tells_at_most_the_time_of_its_copy_as_its_horizon() {
    let (mut owner, _) = withholding(50, 0, Limits::default());
    owner.inherit(Span { since_ms: 1, forgotten_before_ms: 100 });
    owner.set_saved_ms(20);
    let mut reply = Message::default();
    owner.tell_horizon(false, &mut reply);
    assert_eq!((owner.saved_ms(), reply.horizon_ms, reply.is_complete), (20, Some(20), false));
}

#[test]
fn a_reader_never_learns_the_key_of_a_hidden_entry_that_is_dropped() {
    let (mut owner, _) = withholding(1, 0, Limits::default());
    let mut changed = ChangedKeys::new(&owner, map(), "");
    let mut entries = HandOver::of_withheld(&owner, ..).unwrap();
    let id = entries.next_request(&owner, None).unwrap().held[0].item.id();
    assert_eq!(owner.drop_withheld(&[id]), 1);
    assert_eq!(changed.read(&owner), Some(Vec::new()));
}

#[test]
fn the_first_full_pull_is_divided_among_the_peers_unless_a_large_copy_is_withheld() {
    for (values, asked) in [(10, 2), (1_000, 1)] {
        let (mut owner, _) = withholding(values, 0, Limits::default());
        for peer in ["a", "b"] {
            set_member(&mut owner, peer, 1, true);
        }
        let too_different = Message { more: true, is_complete: true, ..Message::default() };
        owner.hear(Time::ZERO, MemberId::of("a"), &too_different);
        let outputs = std::iter::from_fn(|| owner.poll_output());
        assert_eq!(outputs.filter(|it| matches!(it, Output::Ask(..))).count(), asked, "{values}");
    }
}

/// Has forgotten the deletions before 100 ms, and started at 10 ms.
const OLD: Span = Span { since_ms: 10, forgotten_before_ms: 100 };

#[test]
fn a_span_rises_only_when_a_tombstone_is_dropped_and_never_passes_the_clock() {
    let mut owner = store("owner", 1, Limits { shared_bytes: 4_000, ..Limits::default() });
    owner.set_unix_time(Time::ZERO, 1_000);
    let delete = |owner: &mut Store, key: u64| {
        owner.put(Time::from_millis(key), &map(), format!("{key:07}"), None, None).unwrap();
    };
    // Each tombstone takes 40 of the 1,000 bytes.
    (0..25).for_each(|key| delete(&mut owner, key));
    assert_eq!(owner.span(), Span { since_ms: 1_000, forgotten_before_ms: 0 });
    (25..28).for_each(|key| delete(&mut owner, key));
    assert_eq!(owner.span(), Span { since_ms: 1_000, forgotten_before_ms: 1_003 });
    owner.set_unix_time(Time::from_millis(30), 500);
    assert_eq!(owner.span(), Span { since_ms: 500, forgotten_before_ms: 500 });
}

#[test]
fn each_proof_passes_the_span_on_unless_the_peer_withholds_its_copy() {
    for case in 0..8 {
        let [is_complete, is_busy, withholds] = [1, 2, 4].map(|bit| case & bit != 0);
        let (mut owner, mut reader) = pair(Limits::default());
        set_member(&mut owner, "reader", 1, true);
        owner.set_unix_time(Time::ZERO, 1_000);
        reader.set_unix_time(Time::ZERO, 1_000);
        owner.inherit(OLD);
        if is_complete {
            owner.set_complete();
        }
        if withholds {
            owner.set_saved_copy(SavedCopy::Withheld { is_shown: true });
        }
        for now in (0..20_000).step_by(50).map(Time::from_millis) {
            assert!(reader.has_caught_up() || reader.span() != OLD, "case {case}");
            if is_busy {
                owner.put(now, &map(), "k", Some("v".into()), None).unwrap();
            }
            exchange(now, &mut reader, &mut owner);
            exchange(now, &mut owner, &mut reader);
        }
        assert_eq!(
            (reader.has_caught_up(), reader.span() == OLD),
            (true, !withholds),
            "case {case}"
        );
    }
}

#[test]
fn the_proof_of_a_peer_without_a_span_counts_as_old_data_with_nothing_forgotten() {
    let (_, mut reader) = pair(Limits::default());
    reader.set_unix_time(Time::ZERO, 1_000);
    let answer = Message { is_complete: true, ..Message::default() };
    reader.hear(Time::ZERO, MemberId::of("owner"), &answer);
    assert_eq!((reader.has_caught_up(), reader.span()), (true, Span::UNRECORDED));
}
