//! A hash index from member ids to positions in a list.

use hashbrown::HashTable;

use crate::id::MemberId;

/// A hash index from member ids to positions in a list. It holds no second copy of the ids.
///
/// The caller owns the list and reports every change. `id_at` returns the id at a position of the
/// list. Nothing iterates over the index, so its results are the same on every machine.
#[derive(Clone, Debug, Default)]
pub struct IdIndex {
    positions: HashTable<u32>,
    /// The capacity of the allocation. Removals can lower the capacity that the table reports.
    capacity: usize,
}

impl IdIndex {
    /// The longest list that can be indexed.
    pub const PLACES_MAX: usize = (u32::MAX / 4 * 3) as usize;

    /// The position of `id`.
    pub fn find(&self, id: MemberId, id_at: impl Fn(usize) -> MemberId) -> Option<usize> {
        self.positions.find(hash(id), |at| id_at(*at as usize) == id).map(|at| *at as usize)
    }

    /// Adds `id`, which must be new, at `position`. The position must be below
    /// [`IdIndex::PLACES_MAX`].
    pub fn insert(&mut self, id: MemberId, position: usize, id_at: impl Fn(usize) -> MemberId) {
        self.positions.insert_unique(hash(id), position as u32, |at| hash(id_at(*at as usize)));
        self.capacity = self.capacity.max(self.positions.capacity());
    }

    /// Removes `id` and returns its position. The list must still have `id` there.
    pub fn remove(&mut self, id: MemberId, id_at: impl Fn(usize) -> MemberId) -> Option<usize> {
        let entry = self.positions.find_entry(hash(id), |at| id_at(*at as usize) == id).ok()?;
        Some(entry.remove().0 as usize)
    }

    /// Reports that `id` moved from one position to another.
    pub fn moved(&mut self, id: MemberId, from: usize, to: usize) {
        if let Some(at) = self.positions.find_mut(hash(id), |at| *at as usize == from) {
            *at = to as u32;
        }
    }

    /// Reports that two members swapped their positions. Each comes with its old position.
    pub fn swapped(&mut self, (a, a_from): (MemberId, usize), (b, b_from): (MemberId, usize)) {
        // `get_disjoint_mut` panics if it finds one entry twice.
        if a_from == b_from {
            return;
        }
        let is_wanted = |which: usize, at: &u32| *at as usize == [a_from, b_from][which];
        let found = self.positions.get_disjoint_mut([hash(a), hash(b)], is_wanted);
        if let [Some(a_at), Some(b_at)] = found {
            std::mem::swap(a_at, b_at);
        }
    }

    /// Allocates room for this many more members.
    pub fn reserve(&mut self, more: usize, id_at: impl Fn(usize) -> MemberId) {
        self.positions.reserve(more, |at| hash(id_at(*at as usize)));
        self.capacity = self.capacity.max(self.positions.capacity());
    }

    /// The heap bytes. The table fills seven of eight slots, and has a control byte for each slot.
    pub fn heap_bytes(&self) -> usize {
        (self.capacity * 8).div_ceil(7) * (size_of::<u32>() + 1)
    }
}

/// The table uses the lowest and the highest bits, and a caller may choose ids that differ in
/// neither. The factor is 2^64 divided by the golden ratio.
fn hash(id: MemberId) -> u64 {
    let product = u128::from(id.as_u64()) * 0x9e37_79b9_7f4a_7c15;
    (product >> 64) as u64 ^ product as u64
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    fn member(number: u64) -> MemberId {
        MemberId::from_u64(number + 1).unwrap()
    }

    proptest! {
        #[test]
        fn the_index_finds_exactly_the_members_of_the_list(
            steps in prop::collection::vec((any::<bool>(), 0..40u64), 0..300),
        ) {
            let (mut list, mut index) = (Vec::<MemberId>::new(), IdIndex::default());
            let mut model = BTreeMap::new();
            for (insert, number) in steps {
                let id = member(number);
                if insert && !model.contains_key(&id) {
                    list.push(id);
                    index.insert(id, list.len() - 1, |position| list[position]);
                    model.insert(id, ());
                } else if !insert {
                    let position = index.remove(id, |position| list[position]);
                    prop_assert_eq!(position.is_some(), model.remove(&id).is_some());
                    if let Some(position) = position {
                        list.swap_remove(position);
                        if let Some(moved) = list.get(position) {
                            index.moved(*moved, list.len(), position);
                        }
                    }
                }
                if let Some(last) = list.len().checked_sub(1) {
                    let other = number as usize % list.len();
                    index.swapped((list[other], other), (list[last], last));
                    list.swap(other, last);
                }
                for number in 0..40 {
                    let found = index.find(member(number), |position| list[position]);
                    prop_assert_eq!(found.is_some(), model.contains_key(&member(number)));
                    prop_assert!(found.is_none_or(|position| list[position] == member(number)));
                }
            }
        }
    }

    #[test]
    fn reserved_slots_suffice() {
        let mut index = IdIndex::default();
        index.reserve(1_000, |_| member(0));
        let bytes = index.heap_bytes();
        let list: Vec<MemberId> = (1..=1_000).filter_map(MemberId::from_u64).collect();
        for (position, id) in list.iter().enumerate() {
            index.insert(*id, position, |position| list[position]);
        }
        assert_eq!(index.heap_bytes(), bytes);
        assert!((0..1_000).all(|at| index.find(list[at], |position| list[position]) == Some(at)));
    }
}
