//! Reads a part of a shared map in steps, between which the store may change.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;

use crate::content::Key;
use crate::shared::{MapName, SharedEntry};
use crate::store::Store;

/// One step of a copy reads this many entries.
const STEP_ENTRIES: usize = 1_024;

/// A cursor over the changed keys of a map that have a prefix. Unlike a
/// [`MapWatch`](crate::MapWatch), it remembers no keys, so it must be read often.
#[derive(Clone, Debug)]
pub struct ChangedKeys {
    map: MapName,
    prefix: String,
    change: u64,
    removals: u64,
}

impl ChangedKeys {
    /// Begins at the present state of the store.
    pub fn new(store: &Store, map: MapName, prefix: &str) -> ChangedKeys {
        let (change, removals) = (store.last_change(), store.shared().removals());
        ChangedKeys { map, prefix: prefix.to_owned(), change, removals }
    }

    /// The keys that have changed since the last call. `None` if the store no longer knows them all.
    pub fn read(&mut self, store: &Store) -> Option<Vec<Key>> {
        let change = std::mem::replace(&mut self.change, store.last_change());
        let removals = std::mem::replace(&mut self.removals, store.shared().removals());
        let keys = store.shared().keys_changed_after(&self.map, change, removals)?;
        Some(keys.filter(|key| key.starts_with(&self.prefix)).cloned().collect())
    }
}

/// A copy of the entries of a map that have a prefix, as they are at the last step.
#[derive(Debug)]
pub struct MapCopy<T = Bytes> {
    changes: ChangedKeys,
    /// What the copy keeps of an entry.
    part: fn(&SharedEntry) -> T,
    copied: Vec<(Key, T)>,
    /// The changes to the part that was copied already.
    corrections: BTreeMap<Key, Option<T>>,
}

impl MapCopy {
    /// Begins an empty copy of the values.
    pub fn new(store: &Store, map: MapName, prefix: &str) -> MapCopy {
        let value = |entry: &SharedEntry| entry.value.clone().unwrap_or_default();
        MapCopy::begin(ChangedKeys::new(store, map, prefix), value)
    }
}

impl MapCopy<SharedEntry> {
    /// Begins an empty copy of all entries of a map, with their timestamps.
    pub fn whole_entries(store: &Store, map: MapName) -> MapCopy<SharedEntry> {
        MapCopy::begin(ChangedKeys::new(store, map, ""), SharedEntry::clone)
    }
}

impl<T> MapCopy<T> {
    fn begin(changes: ChangedKeys, part: fn(&SharedEntry) -> T) -> MapCopy<T> {
        MapCopy { changes, part, copied: Vec::new(), corrections: BTreeMap::new() }
    }

    /// Copies some more entries. Returns whether the copy is complete.
    pub fn step(&mut self, store: &Store) -> bool {
        let changed = self.changes.read(store);
        let ChangedKeys { map, prefix, .. } = &self.changes;
        let part = self.part;
        let entries = |from| {
            let entries = store.shared().of_map(map, from);
            let entries = entries.take_while(|entry| entry.key.starts_with(prefix));
            entries.map(move |entry| (entry.key.clone(), part(entry)))
        };
        let start = Bound::Included(prefix.as_str());
        let Some(changed) = changed else {
            self.copied = entries(start).collect();
            self.corrections.clear();
            return true;
        };

        let last = self.copied.last().map(|(key, _)| key.clone());
        for key in changed.into_iter().filter(|key| Some(key) <= last.as_ref()) {
            let entry = store.entry(map, &key).and_then(|_| store.shared().find(map, &key));
            self.corrections.insert(key, entry.map(part));
        }
        let mut rest = entries(last.as_deref().map_or(start, Bound::Excluded));
        self.copied.extend(rest.by_ref().take(STEP_ENTRIES));
        rest.next().is_none()
    }

    /// The entries, in the order of their keys.
    pub fn into_entries(self) -> impl Iterator<Item = (Key, T)> {
        let mut copied = self.copied.into_iter().peekable();
        let mut corrections = self.corrections.into_iter().peekable();
        let merged = std::iter::from_fn(move || {
            let next = copied.peek().map(|(key, _)| key);
            let Some((key, value)) =
                corrections.next_if(|(key, _)| next.is_none_or(|it| key <= it))
            else {
                return copied.next().map(Some);
            };
            copied.next_if(|(outdated, _)| *outdated == key);
            Some(value.map(|value| (key, value)))
        });
        merged.flatten()
    }
}
