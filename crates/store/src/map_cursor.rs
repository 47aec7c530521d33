//! Reads a part of a shared map in steps, between which the store may change.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::content::Key;
use crate::shared::MapName;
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
pub struct MapCopy {
    changes: ChangedKeys,
    copied: Vec<(Key, Bytes)>,
    /// The changes to the part that was copied already.
    corrections: BTreeMap<Key, Option<Bytes>>,
}

impl MapCopy {
    /// Begins an empty copy.
    pub fn new(store: &Store, map: MapName, prefix: &str) -> MapCopy {
        let changes = ChangedKeys::new(store, map, prefix);
        MapCopy { changes, copied: Vec::new(), corrections: BTreeMap::new() }
    }

    /// Copies some more entries. Returns whether the copy is complete.
    pub fn step(&mut self, store: &Store) -> bool {
        let changed = self.changes.read(store);
        let ChangedKeys { map, prefix, .. } = &self.changes;
        let Some(changed) = changed else {
            self.copied = store.map_prefix(map, prefix, None).collect();
            self.corrections.clear();
            return true;
        };

        let last = self.copied.last().map(|(key, _)| key.clone());
        for key in changed.into_iter().filter(|key| Some(key) <= last.as_ref()) {
            let value = store.entry(map, &key).cloned();
            self.corrections.insert(key, value);
        }
        let mut rest = store.map_prefix(map, prefix, last.as_deref());
        self.copied.extend(rest.by_ref().take(STEP_ENTRIES));
        rest.next().is_none()
    }

    /// The entries, in the order of their keys.
    pub fn into_entries(self) -> impl Iterator<Item = (Key, Bytes)> {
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
