//! What single rules of the store do. `model.rs` tries them together.

#![expect(clippy::unwrap_used, reason = "a helper's failure is the test's failure")]

use std::assert_matches;

use headcount_state::{Instance, MemberId, Name, Time};
use headcount_store::{
    Batch, Change, Error, Limits, MapName, Message, Output, Published, Received, Store,
    Subscription, Update, Watch,
};

fn instance(number: u64) -> Instance {
    Instance::from_u64(number).unwrap()
}

fn store(name: &str) -> Store {
    store_with(name, Limits::default())
}

fn store_with(name: &str, limits: Limits) -> Store {
    Store::new(Time::ZERO, &Name::new(name).unwrap(), instance(1), limits, 1)
}

fn meet(store: &mut Store, name: &str, number: u64, is_live: bool) {
    store.set_member(&Name::new(name).unwrap(), instance(number), is_live);
}

/// `to` asks `from` for all that it lacks.
fn pull(to: &mut Store, from: &mut Store) -> Vec<Received> {
    let everything = Message { range: Some(0..=u64::MAX), ..Message::default() };
    let updates = from.answer_at(Time::ZERO, &everything).updates;
    let deltas = updates.iter().filter_map(|update| match update {
        Update::Keys(delta) => Some(delta),
        Update::Entry(_) => None,
    });
    deltas.map(|delta| to.receive(delta)).collect()
}

#[test]
fn a_process_keeps_its_keys_under_a_new_instance() {
    let (mut a, mut b) = (store("a"), store("b"));
    a.set(Time::ZERO, "k", "v").unwrap();
    a.set_own_instance(instance(2));
    meet(&mut b, "a", 1, true);
    assert_eq!(pull(&mut b, &mut a), [Received::Stranger], "b knows only the old instance");
    meet(&mut b, "a", 2, true);
    assert_eq!(pull(&mut b, &mut a), [Received::Applied]);
    assert!(b.get("a", "k").is_some());
}

#[test]
fn a_process_that_gets_its_name_back_has_its_keys_at_once() {
    let (mut owner, mut reader) = (store("a"), store("b"));
    owner.set(Time::ZERO, "k", "v").unwrap();
    meet(&mut reader, "a", 1, true);
    pull(&mut reader, &mut owner);
    // Another process has the name for a while. The table may also forget it.
    meet(&mut reader, "a", 2, true);
    assert!(reader.get("a", "k").is_none());
    meet(&mut reader, "a", 1, true);
    assert!(reader.get("a", "k").is_some());
    reader.remove_member(MemberId::of("a"));
    meet(&mut reader, "a", 1, true);
    assert!(reader.get("a", "k").is_some());
}

#[test]
fn the_keys_of_a_dead_member_are_excluded_from_the_store_checksum() {
    let (mut a, mut b, mut dead) = (store("a"), store("b"), store("dead"));
    dead.set(Time::ZERO, "k", "v").unwrap();
    meet(&mut a, "dead", 1, true);
    assert_eq!(pull(&mut a, &mut dead), [Received::Applied]);
    assert_ne!(a.sum(), b.sum());
    meet(&mut a, "dead", 1, false);
    assert_eq!(a.sum(), b.sum());
    assert!(a.get("dead", "k").is_none() && pull(&mut b, &mut a).is_empty());
}

#[test]
fn deleted_keys_make_room_for_others() {
    let mut a = store("a");
    let value = vec![0; Limits::default().value_bytes];
    let full =
        (0..).find_map(|number| a.set(Time::ZERO, format!("k{number}"), value.clone()).err());
    assert_matches!(full, Some(Error::Total { .. }));
    a.delete(Time::ZERO, "k0").unwrap();
    a.set(Time::ZERO, "another", value).unwrap();
}

#[test]
fn keys_above_the_limits_of_the_reader_are_refused() {
    let small = Limits { value_bytes: 10, member_bytes: 100, ..Limits::default() };
    let (mut a, mut b) = (store("a"), store_with("b", small));
    meet(&mut b, "a", 1, true);
    a.set(Time::ZERO, "k", vec![0; 1_000]).unwrap();
    assert_eq!(pull(&mut b, &mut a), [Received::Refused]);
}

#[test]
fn a_reader_hears_nothing_of_members_without_matching_keys() {
    let (mut a, mut b) = (store("a"), store("b"));
    let mut batch = Batch::default();
    batch.set("job/1", "x").set("other", "y");
    a.write(Time::ZERO, batch).unwrap();
    meet(&mut b, "a", 1, true);
    pull(&mut b, &mut a);
    let (mut jobs, mut roles) = (Watch::new("job/"), Watch::new("role/"));
    assert!(matches!(jobs.next(&b), Some(Change::Set { .. })) && roles.next(&b).is_none());
    meet(&mut b, "a", 1, false);
    assert!(matches!(jobs.next(&b), Some(Change::Reset { .. })) && roles.next(&b).is_none());
}

#[test]
fn a_conditional_write_changes_nothing_if_another_came_first() {
    let (mut a, id) = (store("a"), MemberId::of("a"));
    let write = |a: &mut Store, expected, value: &str| {
        let mut batch = Batch::default();
        batch.set("k", value.to_owned()).set("copy", value.to_owned());
        a.write_if(Time::ZERO, "k", expected, batch)
    };
    let first = write(&mut a, None, "1").unwrap();
    assert!(first.is_some() && first == a.revision(id, "k"));
    a.set(Time::ZERO, "k", "2").unwrap();
    for expected in [None, first] {
        assert_eq!(write(&mut a, expected, "3"), Err(Error::Changed("k".to_owned())));
    }
    assert_eq!(a.get("a", "copy").unwrap(), "1");
    let second = a.revision(id, "k");
    assert_ne!(write(&mut a, second, "3").unwrap(), second);
    a.delete(Time::ZERO, "k").unwrap();
    assert!(write(&mut a, None, "4").is_ok(), "a deleted key is new again");
}

#[test]
fn a_revision_survives_writes_to_other_keys_but_not_a_restart() {
    let mut first = store("a");
    let mut second =
        Store::new(Time::ZERO, &Name::new("a").unwrap(), instance(2), Limits::default(), 1);
    first.set(Time::ZERO, "k", "v").unwrap();
    second.set(Time::ZERO, "k", "v").unwrap();
    let revision = first.revision(MemberId::of("a"), "k");
    first.set(Time::ZERO, "other", "v").unwrap();
    let write = |store: &mut Store| store.write_if(Time::ZERO, "k", revision, Batch::default());
    assert_eq!(write(&mut first), Ok(revision));
    assert_eq!(write(&mut second), Err(Error::Changed("k".to_owned())));
}

fn map(lifetime_s: u32) -> MapName {
    MapName { name: "silences".into(), lifetime_s }
}

/// All that a member would tell now.
fn told(store: &mut Store, now: Time) -> Vec<Message> {
    store.tick(now);
    let outputs = std::iter::from_fn(|| store.poll_output());
    let messages = outputs.filter_map(|output| match output {
        Output::Tell(_, message) => Some(message),
        Output::Ask(..) => None,
    });
    messages.collect()
}

#[test]
fn an_entry_that_has_expired_never_returns() {
    let (mut a, mut b) = (store("a"), store("b"));
    meet(&mut a, "b", 1, true);
    meet(&mut b, "a", 1, true);
    a.put(Time::ZERO, &map(10), "x", Some("old".into()), None).unwrap();
    let old = told(&mut a, Time::from_millis(1));
    let (soon, late) = (Time::from_millis(9_000), Time::from_millis(10_001));
    let a_id = MemberId::of("a");
    old.iter().for_each(|message| b.hear(soon, a_id, message));
    assert_eq!(b.entry(&map(10), "x"), Some(&"old".into()));
    assert_eq!(b.entry(&map(0), "x"), None, "another lifetime is another map");
    b.tick(late);
    assert_eq!(b.entry(&map(10), "x"), None);
    old.iter().for_each(|message| b.hear(late, a_id, message));
    assert_eq!(b.entry(&map(10), "x"), None);
}

#[test]
fn the_later_of_two_writes_wins_whatever_the_clocks_say() {
    let mut a = store("a");
    let hour = 3_600_000;
    a.set_unix_time(Time::ZERO, 100 * hour);
    let mut put =
        |value: &'static str, written| a.put(Time::ZERO, &map(0), "x", Some(value.into()), written);
    assert_eq!(put("first", None), Ok(true));
    assert_eq!(put("from the past", Some(99 * hour)), Ok(false));
    assert_eq!(put("from the future", Some(100 * hour + hour / 2)), Ok(true));
    assert_eq!(put("from the future", Some(100 * hour + hour / 2)), Ok(true), "repeated");
    assert_eq!(put("later here", None), Ok(true));
    assert_eq!(put("far ahead", Some(102 * hour)), Err(Error::Ahead));
    // The clock of this host is set back.
    a.set_unix_time(Time::ZERO, hour);
    assert_eq!(a.held_entry(&map(0), "x").map(|held| held.revision), Some(hour));
    assert_eq!(a.put(Time::ZERO, &map(0), "x", None, None), Ok(true));
    assert_eq!(a.entries(&map(0)).count(), 0);
}

#[test]
fn a_subscriber_reads_each_message_once_and_learns_what_it_missed() {
    let mut a = store("a");
    let publish = |a: &mut Store, at_ms, topic: &str, text: &str| {
        a.publish(Time::from_millis(at_ms), topic, text.as_bytes())
    };
    publish(&mut a, 0, "deploy", "before").unwrap();
    let mut deploys = Subscription::new(&a, "deploy");
    assert_eq!(deploys.next(&a), None);
    publish(&mut a, 1, "deploy", "one").unwrap();
    publish(&mut a, 2, "other", "x").unwrap();
    publish(&mut a, 3, "deploy", "two").unwrap();
    let member = Name::new("a").unwrap();
    let message = |content: &'static str| Published::Message {
        member: member.clone(),
        content: content.into(),
    };
    let mut read = |a: &Store| std::iter::from_fn(|| deploys.next(a)).collect::<Vec<_>>();
    assert_eq!(read(&a), [message("one"), message("two")]);
    // 64 messages are kept, for five seconds at least.
    (4..64).for_each(|at| publish(&mut a, at, "other", "x").unwrap());
    assert_eq!(publish(&mut a, 4_999, "other", "x"), Err(Error::TooFast));
    (0..62).for_each(|at| publish(&mut a, 10_000 + at, "other", "x").unwrap());
    publish(&mut a, 10_100, "deploy", "three").unwrap();
    let missed = Published::Missed { member: member.clone(), count: 59 };
    assert_eq!(read(&a), [missed, message("three")]);
}

fn small() -> Limits {
    Limits { shared_bytes: 8_000, ..Limits::default() }
}

const MAP: fn() -> MapName = || MapName { name: "map".into(), lifetime_s: 0 };

/// Writes and deletes entries that nobody writes again.
fn write_and_delete(store: &mut Store, keys: impl Iterator<Item = u32>) {
    for key in keys {
        let (key, at) = (format!("{key:0>100}"), Some(1_000 + u64::from(key)));
        assert_eq!(store.put(Time::ZERO, &MAP(), &*key, Some("v".into()), at), Ok(true));
        assert_eq!(store.put(Time::ZERO, &MAP(), &*key, None, at), Ok(true), "at the same time");
    }
}

#[test]
fn deleted_entries_never_take_the_room_of_living_ones() {
    let mut store = store_with("a", small());
    write_and_delete(&mut store, 0..1_000);
    let everything = Message { range: Some(0..=u64::MAX), ..Message::default() };
    let marks = store.answer_at(Time::ZERO, &everything).updates.len();
    assert!((10..20).contains(&marks), "a quarter of the room holds {marks} marks");
    let value = vec![0; 7_900];
    store.put(Time::ZERO, &MAP(), "large", Some(value.clone().into()), None).unwrap();
    let error = store.put(Time::ZERO, &MAP(), "too much", Some(value.into()), None);
    assert_matches!(error, Err(Error::Shared { .. }));
    store.put(Time::ZERO, &MAP(), "large", None, None).unwrap();
    store.put(Time::ZERO, &MAP(), "other", Some("v".into()), None).unwrap();
}

#[test]
fn members_remember_the_same_latest_deletions_in_whatever_order_they_learnt_of_them() {
    let mut stores = ["a", "b"].map(|name| store_with(name, small()));
    write_and_delete(&mut stores[0], (0..200).filter(|key| key % 3 == 0));
    write_and_delete(&mut stores[1], (0..200).filter(|key| key % 3 != 0).rev());
    let everything = Message { range: Some(0..=u64::MAX), ..Message::default() };
    for (from, to, name) in [(0, 1, "a"), (1, 0, "b"), (0, 1, "a")] {
        let updates = stores[from].answer_at(Time::ZERO, &everything).updates;
        let message = Message { updates, ..Message::default() };
        stores[to].hear(Time::ZERO, MemberId::of(name), &message);
    }
    assert_eq!(stores[0].sum(), stores[1].sum());
    let old = Some("old".into());
    assert_eq!(
        stores[0].put(Time::ZERO, &MAP(), format!("{:0>100}", 199), old, Some(1_000)),
        Ok(false)
    );
}
