//! A set of members with positions `0..len`: a list to draw from, and an index to find members in
//! it.
//!
//! Operations take about constant time. Removal moves the last member into the gap.

use headcount_state::{IdIndex, MemberId};

#[derive(Clone, Debug, Default)]
pub(crate) struct IndexedSet {
    members: Vec<MemberId>,
    index: IdIndex,
}

impl IndexedSet {
    /// Adds `id` at the end. Returns false if it is in the set already, or if the set is full.
    pub(crate) fn push(&mut self, id: MemberId) -> bool {
        let position = self.members.len();
        if position >= IdIndex::PLACES_MAX || self.contains(id) {
            return false;
        }
        if position == self.members.capacity() {
            // Grow by an eighth. `Vec` would double the capacity and waste memory.
            self.members.reserve_exact((position / 8).max(4));
        }
        self.members.push(id);
        self.index.insert(id, position, |position| self.members[position]);
        true
    }

    /// Removes the member at `position`, which must be below `len`. Moves the last member there.
    pub(crate) fn swap_remove(&mut self, position: usize) {
        self.swap(position, self.members.len() - 1);
        if let Some(id) = self.members.last().copied() {
            self.index.remove(id, |position| self.members[position]);
            self.members.pop();
        }
    }

    /// Swaps the members at positions `a` and `b`, both below `len`.
    pub(crate) fn swap(&mut self, a: usize, b: usize) {
        if a == b {
            return;
        }
        self.index.swapped((self.members[a], a), (self.members[b], b));
        self.members.swap(a, b);
    }

    pub(crate) fn position_of(&self, id: MemberId) -> Option<usize> {
        self.index.find(id, |position| self.members[position])
    }

    pub(crate) fn contains(&self, id: MemberId) -> bool {
        self.position_of(id).is_some()
    }

    pub(crate) fn get(&self, position: usize) -> Option<MemberId> {
        self.members.get(position).copied()
    }

    pub(crate) fn len(&self) -> usize {
        self.members.len()
    }

    /// All members in id order. O(n log n).
    pub(crate) fn iter(&self) -> impl Iterator<Item = MemberId> {
        let mut all = self.members.clone();
        all.sort_unstable();
        all.into_iter()
    }

    /// Allocates memory for exactly this many more members.
    pub(crate) fn reserve(&mut self, more: usize) {
        self.members.reserve_exact(more);
        self.index.reserve(more, |position| self.members[position]);
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.members.capacity() * size_of::<MemberId>() + self.index.heap_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::member;

    #[test]
    fn a_full_list_grows_by_an_eighth() {
        let mut set = IndexedSet::default();
        set.reserve(80);
        (0..=80).for_each(|number| assert!(set.push(member(number))));
        assert_eq!(set.heap_bytes() - set.index.heap_bytes(), 90 * size_of::<MemberId>());
    }
}
