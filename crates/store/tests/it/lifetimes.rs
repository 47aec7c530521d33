//! The last write that succeeds decides when a key or an entry of a shared map expires.

use std::time::Duration;

use headcount_state::Time;
use headcount_store::{Batch, Error, Limits, MapName, Store};

use crate::pair::store;

/// Sets the key "k", always to the same value, as a renewal does.
fn set_for(owner: &mut Store, at_ms: u64, ttl_ms: u64) -> Result<u64, Error> {
    let mut batch = Batch::default();
    batch.set_for("k", "v", Duration::from_millis(ttl_ms));
    owner.write(Time::from_millis(at_ms), batch)
}

/// Runs the store's timers as a driver does. Returns the time at which `is_gone` first holds.
fn expiry_ms(owner: &mut Store, is_gone: impl Fn(&Store) -> bool) -> Option<u64> {
    loop {
        let now = owner.poll_timeout()?;
        owner.tick(now);
        if is_gone(owner) {
            return Some(now.as_millis());
        }
    }
}

fn key_is_gone(owner: &Store) -> bool {
    owner.get("owner", "k").is_none()
}

#[test]
fn a_write_without_a_lifetime_makes_a_key_permanent() {
    for value in ["v", "another value"] {
        let mut owner = store("owner", 1, Limits::default());
        set_for(&mut owner, 0, 5_000).unwrap();
        owner.set(Time::from_millis(1_000), "k", value).unwrap();
        assert_eq!(expiry_ms(&mut owner, key_is_gone), None);
    }
}

#[test]
fn a_renewal_replaces_the_lifetime_of_a_key_with_a_longer_or_a_shorter_lifetime() {
    for (ttl_ms, expected_ms) in [(5_000, 6_000), (2_000, 3_000)] {
        let mut owner = store("owner", 1, Limits::default());
        set_for(&mut owner, 0, 5_000).unwrap();
        set_for(&mut owner, 1_000, ttl_ms).unwrap();
        assert_eq!(expiry_ms(&mut owner, key_is_gone), Some(expected_ms));
    }
}

#[test]
fn a_refused_write_keeps_the_lifetime_of_a_key() {
    let mut owner = store("owner", 1, Limits { member_bytes: 100, ..Limits::default() });
    set_for(&mut owner, 0, 5_000).unwrap();
    assert!(owner.set(Time::from_millis(1_000), "k", vec![0; 100]).is_err());
    assert_eq!(expiry_ms(&mut owner, key_is_gone), Some(5_000));
}

#[test]
fn an_entry_expires_one_lifetime_after_its_last_write() {
    let mut owner = store("owner", 1, Limits::default());
    let map = MapName { name: "map".into(), lifetime_s: 5 };
    for at_ms in [1_000, 3_000] {
        owner.put(Time::from_millis(at_ms), &map, "k", Some("v".into()), None).unwrap();
    }
    assert_eq!(expiry_ms(&mut owner, |it| it.entry(&map, "k").is_none()), Some(8_000));
}
