//! Batches of map entries.

use headcount_state::Time;
use headcount_store::{Error, Limits, MapName, SharedEntry, Store};

use crate::pair::store;

const NOW_MS: u64 = 1_000_000;

/// A store with room for 100 bytes.
fn small_store() -> Store {
    let mut store = store("a", 1, Limits { shared_bytes: 100, ..Limits::default() });
    store.set_unix_time(Time::ZERO, NOW_MS);
    store
}

fn map() -> MapName {
    MapName { name: "m".into(), lifetime_s: 10 }
}

/// Counts 34 bytes, plus those of the value.
fn entry(key: &str, value_bytes: usize, written_ms: u64) -> SharedEntry {
    SharedEntry {
        map: map(),
        key: key.into(),
        written_ms,
        value: Some(vec![0; value_bytes].into()),
    }
}

fn entries(store: &Store) -> Vec<SharedEntry> {
    store.entries(&map()).cloned().collect()
}

#[test]
fn a_batch_with_one_refused_entry_writes_nothing() {
    let mut store = small_store();
    for (last, error) in [
        (entry("b", 33, 0), Error::Shared { bytes: 101, max: 100 }),
        (entry("", 0, 0), Error::Key(0)),
        (entry("b", 0, NOW_MS + 3_600_001), Error::Ahead),
    ] {
        assert_eq!(store.put_all(Time::ZERO, vec![entry("a", 0, 0), last]), Err(error));
        assert_eq!(entries(&store), []);
    }
}

#[test]
fn only_the_last_entry_of_a_key_is_written_and_counted() {
    let mut store = small_store();
    store.put_all(Time::ZERO, vec![entry("a", 99, 0), entry("a", 66, 0)]).unwrap();
    assert_eq!(entries(&store), [entry("a", 66, NOW_MS)]);
}

#[test]
fn a_later_write_does_not_revive_an_expired_entry_and_a_repeated_one_keeps_its_timestamp() {
    let mut store = small_store();
    let present = vec![entry("a", 1, NOW_MS - 9_999)];
    for batch in [present.clone(), present.clone(), vec![entry("a", 2, NOW_MS - 10_000)]] {
        store.put_all(Time::ZERO, batch).unwrap();
        assert_eq!(entries(&store), present);
    }
}
