//! A map from ids to small numbers.

use hashbrown::HashTable;

/// Ids are hashes or random already, so each is its own hash. The map cannot be iterated, so its
/// order has no effect.
#[derive(Clone, Debug, Default)]
pub(crate) struct IdMap(HashTable<(u64, usize)>);

impl IdMap {
    pub(crate) fn get(&self, id: u64) -> Option<usize> {
        self.0.find(id, |(held, _)| *held == id).map(|(_, number)| *number)
    }

    pub(crate) fn set(&mut self, id: u64, number: usize) {
        self.0.entry(id, |(held, _)| *held == id, |(held, _)| *held).insert((id, number));
    }
}
