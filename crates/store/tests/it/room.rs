//! The size limits, the room for the keys of leader election, and what receivers accept.

#![expect(clippy::unwrap_used, reason = "a helper's failure is the test's failure")]

use headcount_state::Time;
use headcount_store::{Error, Limits, MapName, Message, SharedEntry, Store, Update};

use crate::pair::{fetch, pair};

/// Writes keys until not even an empty one fits.
fn fill(store: &mut Store, prefix: &str) {
    let mut keys = (0..).map(|number| format!("{prefix}{number}"));
    for bytes in [10_000, 100, 0] {
        while store.set(Time::ZERO, keys.next().unwrap(), vec![0; bytes]).is_ok() {}
    }
}

#[test]
fn a_member_with_a_full_store_can_still_write_leader_election_keys() {
    let (mut owner, mut reader) = pair(Limits::default());
    fill(&mut owner, "k");
    for key in ["candidate/db", "leader/db", "resign/db", "ledger/db", "hook-warning/db"] {
        owner.set(Time::ZERO, key, vec![0; 1_000]).unwrap();
    }
    owner.set(Time::ZERO, "k0", vec![1; 10_000]).expect("they take no room from other keys");
    assert!(owner.set(Time::ZERO, "k0", vec![1; 10_100]).is_err());
    fetch(&mut reader, &mut owner);
    assert!(reader.get("owner", "leader/db").is_some());
}

/// Every release refuses a transfer of more than twice the limit.
#[test]
fn the_whole_state_with_its_deletions_stays_within_twice_the_limit() {
    for member_bytes in [2_000, 100_000, 1 << 20] {
        let (mut owner, mut reader) = pair(Limits { member_bytes, ..Limits::default() });
        for number in 0..5_000 {
            let key = format!("{number:0>255}");
            owner.set(Time::ZERO, &*key, "").unwrap();
            owner.delete(Time::ZERO, key).unwrap();
        }
        fill(&mut owner, "k");
        fill(&mut owner, "leader/");
        let bytes = fetch(&mut reader, &mut owner);
        assert!((member_bytes..=2 * member_bytes).contains(&bytes), "{bytes} of {member_bytes}");
    }
}

#[test]
fn a_key_has_at_most_255_bytes_and_a_value_64_kib() {
    let (mut owner, _) = pair(Limits::default());
    let mut set = |key: &str, bytes| owner.set(Time::ZERO, key, vec![0; bytes]).map(drop);
    assert_eq!(set(&"k".repeat(255), 65_536), Ok(()));
    assert_eq!(set(&"é".repeat(128), 0), Err(Error::Key(256)));
    assert_eq!(set("k", 65_537), Err(Error::Value { key: "k".into(), bytes: 65_537, max: 65_536 }));
}

#[test]
fn an_entry_of_full_shared_maps_can_be_replaced_but_cannot_grow() {
    let (mut owner, _) = pair(Limits { shared_bytes: 1_000, ..Limits::default() });
    let map = MapName { name: "map".into(), lifetime_s: 0 };
    let mut put = |value: Vec<u8>| owner.put(Time::ZERO, &map, "k", Some(value.into()), None);
    // The map name, the key and the overhead take 36 bytes.
    assert_eq!([put(vec![1; 964]), put(vec![2; 964])], [Ok(true), Ok(true)]);
    assert_eq!(put(vec![3; 965]), Err(Error::Shared { bytes: 1_001, max: 1_000 }));
}

#[test]
fn maps_that_are_over_their_limit_take_a_write_that_adds_no_bytes() {
    let (mut owner, _) = pair(Limits { shared_bytes: 1_000, ..Limits::default() });
    let map = MapName { name: "map".into(), lifetime_s: 0 };
    let value = Some(vec![0; 900].into());
    let entry = |key: &str| SharedEntry {
        map: map.clone(),
        key: key.into(),
        written_ms: 1,
        value: value.clone(),
    };
    let updates = ["k", "l"].map(|key| Update::Entry(entry(key))).into();
    owner.answer_at(Time::ZERO, &Message { updates, ..Message::default() });

    let mut put = |bytes| owner.put(Time::ZERO, &map, "k", Some(vec![1; bytes].into()), None);
    assert_eq!([put(900), put(800)], [Ok(true), Ok(true)]);
    assert_eq!(put(801), Err(Error::Shared { bytes: 1_773, max: 1_000 }));
}
