//! Readers that take a map in steps, while it changes.

#![expect(clippy::unwrap_used, reason = "a helper's failure is the test's failure")]

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use headcount_state::Time;
use headcount_store::{ChangedKeys, Key, Limits, MapCopy, MapName, Store};
use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};

use crate::pair::store;

fn map(name: &str) -> MapName {
    MapName { name: name.into(), lifetime_s: 1 }
}

/// A store whose entries are written, deleted and expire.
struct Busy {
    store: Store,
    now: Time,
    random: Xoshiro256PlusPlus,
}

impl Busy {
    fn new(seed: u64) -> Busy {
        let random = Xoshiro256PlusPlus::seed_from_u64(seed);
        Busy { store: store("a", 1, Limits::default()), now: Time::ZERO, random }
    }

    fn change(&mut self, writes: usize) {
        self.now += Duration::from_millis(self.random.random_range(0..400));
        for _ in 0..writes {
            let map = map(["m", "m", "other"][self.random.random_range(0..3)]);
            let prefix = ["a", "b", "b", "c"][self.random.random_range(0..4)];
            let key = format!("{prefix}{}", self.random.random_range(0..9_000));
            let value =
                self.random.random_bool(0.8).then(|| self.now.as_millis().to_string().into());
            self.store.put(self.now, &map, key, value, None).unwrap();
        }
        self.store.tick(self.now);
    }

    fn selected(&self) -> Vec<(Key, Bytes)> {
        self.store.map_prefix(&map("m"), "b", None).collect()
    }
}

#[test]
fn a_copy_in_steps_equals_the_map_at_its_last_step() {
    for seed in 0..5 {
        let mut busy = Busy::new(seed);
        (0..2).for_each(|_| busy.change(10_000));
        let mut copy = MapCopy::new(&busy.store, map("m"), "b");
        let mut steps = 1;
        while !copy.step(&busy.store) {
            busy.change(1_000);
            steps += 1;
        }
        assert!(steps >= 3, "seed {seed}");
        assert!(copy.into_entries().eq(busy.selected()), "seed {seed}");
    }
}

#[test]
fn the_changed_keys_keep_a_mirror_equal_to_the_map() {
    let mut busy = Busy::new(1);
    let mut changes = ChangedKeys::new(&busy.store, map("m"), "b");
    let mut mirror = BTreeMap::new();
    for round in 0..40 {
        // Some tombstones expire before the reader has seen them.
        (0..=round % 8).for_each(|_| busy.change(100));
        for key in changes.read(&busy.store).unwrap() {
            match busy.store.entry(&map("m"), &key) {
                Some(value) => mirror.insert(key, value.clone()),
                None => mirror.remove(&key),
            };
        }
        assert!(mirror.clone().into_iter().eq(busy.selected()), "round {round}");
    }
}

#[test]
fn a_deletion_is_a_change_once_and_only_if_there_was_a_value() {
    let mut store = store("a", 1, Limits::default());
    store.put(Time::ZERO, &map("m"), "had", Some("value".into()), None).unwrap();
    let mut changes = ChangedKeys::new(&store, map("m"), "");
    for key in ["had", "never"] {
        store.put(Time::ZERO, &map("m"), key, None, None).unwrap();
    }
    assert_eq!(changes.read(&store), Some(vec!["had".into()]));
    store.tick(Time::from_millis(2_000));
    assert_eq!(changes.read(&store), Some(Vec::new()));
}

#[test]
fn readers_notice_that_they_have_missed_dropped_entries() {
    let mut busy = Busy::new(1);
    busy.change(20_000);
    let mut changes = ChangedKeys::new(&busy.store, map("m"), "b");
    let mut copy = MapCopy::new(&busy.store, map("m"), "b");
    assert!(!copy.step(&busy.store));
    (0..40).for_each(|_| busy.change(10));
    assert_eq!(changes.read(&busy.store), None);
    assert!(copy.step(&busy.store) && copy.into_entries().eq(busy.selected()));
}
