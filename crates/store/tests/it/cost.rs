//! Work grows in proportion to the changes, not to the number of keys. `benches/scaling.rs`
//! measures the time.

#![expect(clippy::unwrap_used, reason = "a helper's failure is the test's failure")]

use std::sync::Arc;

use headcount_state::Time;
use headcount_store::{Key, Limits, MapName, Store, Watch};

use crate::pair::{fetch, pair};

fn filled(count: usize) -> (Store, Store, Vec<Key>) {
    let (mut owner, mut reader) = pair(Limits { member_bytes: 16 << 20, ..Limits::default() });
    let keys: Vec<Key> = (0..count).map(|number| format!("k{number}").into()).collect();
    for key in &keys {
        owner.set(Time::ZERO, key.clone(), "v").unwrap();
    }
    fetch(&mut reader, &mut owner);
    (owner, reader, keys)
}

#[test]
fn a_write_does_not_copy_the_keys_that_a_reader_holds() {
    let (mut owner, mut reader, keys) = filled(2_000);
    let references = || keys.iter().map(Arc::strong_count).sum::<usize>();
    let (held, before) = ([&owner, &reader].map(|it| it.keys_of(owner.owner())), references());
    owner.set(Time::ZERO, "k7", "new").unwrap();
    fetch(&mut reader, &mut owner);
    let copied = references().saturating_sub(before);
    assert!(copied < 50, "{copied} keys were copied");
    assert!(held.iter().all(|keys| keys.get("k7").unwrap() == "v"));
    assert_eq!(reader.keys_of(owner.owner()).get("k7").unwrap(), "new");
}

/// Deletes all keys, while a peer and its watch follow after every 1,500 deletions. Returns the
/// bytes that the peer received and the changes that the watch reported.
fn delete_all(count: usize) -> (usize, usize) {
    let (mut owner, mut reader, keys) = filled(count);
    let mut watch = Watch::new("");
    while watch.next(&reader).is_some() {}
    let (mut bytes, mut changes) = (0, 0);
    for part in keys.chunks(1_500) {
        part.iter().for_each(|key| _ = owner.delete(Time::ZERO, key.clone()).unwrap());
        bytes += fetch(&mut reader, &mut owner);
        changes += std::iter::from_fn(|| watch.next(&reader)).count();
    }
    assert_eq!(reader.prefix("").count(), 0);
    (bytes, changes)
}

#[test]
fn each_deletion_is_sent_and_reported_about_once() {
    for count in [3_000, 30_000] {
        let (bytes, changes) = delete_all(count);
        // A deletion takes up to 38 bytes.
        assert!(bytes <= 2 * 38 * count && changes <= 2 * count, "{count}: {bytes} B, {changes}");
    }
}

#[test]
fn entries_that_expire_together_go_in_bounded_steps() {
    let (mut store, _) = pair(Limits::default());
    let map = MapName { name: "map".into(), lifetime_s: 1 };
    for number in 0..3_000 {
        store.put(Time::ZERO, &map, number.to_string(), Some("v".into()), None).unwrap();
    }
    let now = Time::from_millis(2_000);
    for left in [1_976, 952, 0] {
        assert!(store.poll_timeout().is_some_and(|due| due <= now));
        store.tick(now);
        assert_eq!(store.map_len(&map), left);
    }
}
