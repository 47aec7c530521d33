//! The room for the keys of leader election, and what receivers accept.

#![expect(clippy::unwrap_used, reason = "a helper's failure is the test's failure")]

use headcount_state::Time;
use headcount_store::{Limits, Store};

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
    for key in ["candidate/db", "leader/db", "resign/db", "ledger/db"] {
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
