//! A message is delivered once or reported as missed, whatever becomes of its publisher.

#![expect(clippy::unwrap_used, reason = "a helper's failure is the test's failure")]

use std::assert_matches;

use headcount_state::{MemberId, Time};
use headcount_store::{Error, Limits, Published, Store, Subscription};

use crate::pair::{fetch, pair, set_member, store};

/// The first byte of each message as text, and the counts of missed messages.
fn read(subscription: &mut Subscription, store: &Store) -> Vec<String> {
    let text = |published| match published {
        Published::Message { content, .. } => char::from(content[0]).to_string(),
        Published::Missed { count, .. } => format!("missed {count}"),
    };
    std::iter::from_fn(|| subscription.next(store)).map(text).collect()
}

fn publish(owner: &mut Store, reader: &mut Store, content: &str) {
    owner.publish(Time::ZERO, "topic", content.as_bytes()).unwrap();
    fetch(reader, owner);
}

/// The ways in which a publisher can disappear from a member table.
const ENDS: [fn(&mut Store); 3] = [
    |reader| set_member(reader, "owner", 1, false),
    |reader| set_member(reader, "owner", 2, true),
    |reader| reader.remove_member(MemberId::of("owner")),
];

#[test]
fn received_messages_outlive_their_publisher() {
    for end in ENDS {
        let (mut owner, mut reader) = pair(Limits::default());
        let mut subscription = Subscription::new(&reader, "topic");
        publish(&mut owner, &mut reader, "a");
        end(&mut reader);
        assert_eq!(read(&mut subscription, &reader), ["a"]);
        set_member(&mut reader, "owner", 1, true);
        publish(&mut owner, &mut reader, "b");
        assert_eq!(read(&mut subscription, &reader), ["b"]);
    }
}

#[test]
fn a_new_subscription_skips_the_old_messages_of_a_returning_publisher() {
    for end in ENDS {
        let (mut owner, mut reader) = pair(Limits::default());
        publish(&mut owner, &mut reader, "a");
        end(&mut reader);
        let mut subscription = Subscription::new(&reader, "topic");
        set_member(&mut reader, "owner", 1, true);
        publish(&mut owner, &mut reader, "b");
        assert_eq!(read(&mut subscription, &reader), ["b"]);
    }
}

#[test]
fn messages_of_two_processes_with_one_name_come_once_and_in_order() {
    let (mut first, mut reader) = pair(Limits::default());
    let mut subscription = Subscription::new(&reader, "topic");
    publish(&mut first, &mut reader, "a");
    set_member(&mut reader, "owner", 2, true);
    publish(&mut store("owner", 2, Limits::default()), &mut reader, "b");
    assert_eq!(read(&mut subscription, &reader), ["a", "b"]);
    set_member(&mut reader, "owner", 1, true);
    publish(&mut first, &mut reader, "c");
    assert_eq!(read(&mut subscription, &reader), ["c"]);
}

#[test]
fn the_limit_of_64_messages_applies_to_every_span_of_five_seconds() {
    let (mut owner, _) = pair(Limits::default());
    let mut accepted = |at_ms, tries| {
        (0..tries)
            .filter(|_| owner.publish(Time::from_millis(at_ms), "topic", b"x").is_ok())
            .count()
    };
    assert_eq!([accepted(0, 40), accepted(3_000, 99)], [40, 24]);
    let later = [4_999, 5_000, 7_999, 8_000].map(|at_ms| accepted(at_ms, 99));
    assert_eq!(later, [0, 40, 0, 24]);
}

/// Publishes messages of 20 kB until one is refused.
fn fill(owner: &mut Store) -> usize {
    (0..).take_while(|_| owner.publish(Time::ZERO, "topic", &[b'x'; 20_000]).is_ok()).count()
}

#[test]
fn old_messages_make_room_for_messages() {
    let (mut owner, mut reader) = pair(Limits::default());
    let mut subscription = Subscription::new(&reader, "topic");
    assert_eq!(fill(&mut owner), 52);
    let early = owner.publish(Time::from_millis(4_999), "topic", &[b'y'; 20_000]);
    assert_matches!(early, Err(Error::Total { .. }), "a message is kept for five seconds");
    for second in 5..205 {
        owner.publish(Time::from_millis(second * 1_000), "topic", &[b'y'; 20_000]).unwrap();
    }
    fetch(&mut reader, &mut owner);
    let read = read(&mut subscription, &reader);
    assert_eq!((read[0].as_str(), read.len()), ("missed 200", 1 + 52));
}

#[test]
fn old_messages_make_room_for_keys_but_the_newest_stays() {
    let (mut owner, mut reader) = pair(Limits::default());
    let mut subscription = Subscription::new(&reader, "topic");
    fill(&mut owner);
    let later = Time::from_millis(5_000);
    let mut set = |number: &usize| owner.set(later, format!("k{number}"), vec![0; 10_000]).is_ok();
    assert_eq!((0..).take_while(&mut set).count(), 102);
    fetch(&mut reader, &mut owner);
    assert_eq!(read(&mut subscription, &reader), ["missed 51", "x"]);
}

#[test]
fn a_refused_write_drops_no_message() {
    let (mut owner, _) = pair(Limits { member_bytes: 50_000, ..Limits::default() });
    assert_eq!(fill(&mut owner), 2);
    assert!(owner.set(Time::from_millis(5_000), "k", vec![0; 40_000]).is_err());
    assert_eq!(owner.prefix("messages/").count(), 2);
}

#[test]
fn a_subscription_forgets_only_publishers_whose_keys_are_gone() {
    let (mut owner, mut reader) = pair(Limits::default());
    let mut subscription = Subscription::new(&reader, "topic");
    publish(&mut owner, &mut reader, "a");
    assert_eq!(read(&mut subscription, &reader), ["a"]);
    for number in 0..3_000 {
        let name = format!("job-{number}");
        set_member(&mut reader, &name, 1, true);
        publish(&mut store(&name, 1, Limits::default()), &mut reader, "j");
        reader.remove_member(MemberId::of(&name));
        assert_eq!(read(&mut subscription, &reader), ["j"]);
        reader.tick(Time::from_millis(number * 60_000));
    }
    let remembered = format!("{subscription:?}").matches("job-").count();
    assert!(remembered <= 1_024, "{remembered} publishers");
    publish(&mut owner, &mut reader, "b");
    assert_eq!(read(&mut subscription, &reader), ["b"]);
}
