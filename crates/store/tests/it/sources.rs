//! The choice of a source for data, when requests fail or take long.

use headcount_state::{MemberId, Time};
use headcount_store::{Limits, MapName, Message, Output, Store};

use crate::pair::{pair, set_member};

fn next_request(reader: &mut Store) -> Option<Message> {
    std::iter::from_fn(|| reader.poll_output()).find_map(|output| match output {
        Output::Ask(_, request) => Some(request),
        Output::Tell(..) => None,
    })
}

/// A peer says that many items differ. Returns the request that follows.
fn offer(reader: &mut Store, second: u64, peer: &str) -> Option<Message> {
    let message = Message { more: true, ..Message::default() };
    reader.hear(Time::from_millis(second * 1_000), MemberId::of(peer), &message);
    next_request(reader)
}

/// The seconds at which the reader takes up a peer's offer, if each request gets this reply at
/// once.
fn request_times(reader: &mut Store, peer: &str, reply: Option<&Message>) -> Vec<u64> {
    let is_asked = |second: &u64| {
        let request = offer(reader, *second, peer);
        reader.answered(Time::from_millis(second * 1_000), MemberId::of(peer), reply);
        request.is_some()
    };
    (5..=40).filter(is_asked).collect()
}

#[test]
fn failed_requests_back_off_until_the_peer_restarts() {
    let (_, mut reader) = pair(Limits::default());
    assert_eq!(request_times(&mut reader, "owner", None), [5, 6, 7, 8, 10, 14, 22, 30, 38]);
    set_member(&mut reader, "owner", 2, true);
    assert!(offer(&mut reader, 41, "owner").is_some());
}

#[test]
fn a_long_transfer_tries_a_second_source_ever_less_often() {
    let (_, mut reader) = pair(Limits::default());
    assert!(offer(&mut reader, 0, "owner").is_some());
    set_member(&mut reader, "other", 1, true);
    assert_eq!(request_times(&mut reader, "other", Some(&Message::default())), [5, 10, 20, 40]);
}

#[test]
fn of_two_sources_of_the_same_page_only_the_faster_goes_on() {
    let (mut owner, mut reader) = pair(Limits::default());
    let map = MapName { name: "map".into(), lifetime_s: 0 };
    for key in 0..20 {
        owner.put(Time::ZERO, &map, key.to_string(), Some(vec![7; 60_000].into()), None).unwrap();
    }
    let page = owner.answer_at(Time::ZERO, &offer(&mut reader, 0, "owner").unwrap());
    set_member(&mut reader, "other", 1, true);
    assert!(offer(&mut reader, 1, "other").is_some());
    for (peer, goes_on) in [("other", true), ("owner", false)] {
        reader.answered(Time::from_millis(2_000), MemberId::of(peer), Some(&page));
        assert_eq!(next_request(&mut reader).is_some(), goes_on, "{peer}");
    }
}

#[test]
fn the_first_full_pull_leaves_out_a_peer_that_has_a_request_in_flight() {
    let (mut owner, mut reader) = pair(Limits::default());
    let map = MapName { name: "map".into(), lifetime_s: 0 };
    owner.put(Time::ZERO, &map, "key".to_owned(), Some(vec![7; 60_000].into()), None).unwrap();
    set_member(&mut owner, "reader", 1, true);
    owner.tick(Time::ZERO);
    while let Some(Output::Tell(_, message)) = owner.poll_output() {
        reader.hear(Time::ZERO, MemberId::of("owner"), &message);
    }
    assert!(next_request(&mut reader).is_some_and(|request| request.range.is_none()));
    set_member(&mut reader, "other", 1, true);
    assert_eq!(offer(&mut reader, 1, "other").unwrap().range, Some(0..=u64::MAX));
    assert!(next_request(&mut reader).is_none());
}
