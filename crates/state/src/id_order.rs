//! A hash index from member ids to positions in a list, which also iterates in id order.
//!
//! ```text
//!   slots   .  a3  .  b0  c2  .  .  d1  . | .      positions in the list, in id order
//!   ids     0 ......................... 2^64  overflow
//! ```
//! Open addressing with linear probing, where the entries of a run are sorted by hash (Robin Hood
//! hashing: Celis, Larson and Munro, FOCS 1985). Ids are hashes already, and the highest bits of an
//! id select its home slot. So the slots hold all members in id order, from first to last.
//! Insertion and removal shift the rest of a run, a few slots. Runs do not wrap around. A run at
//! the end of the ids continues in the overflow.
//!
//! A slot stores a position in as many bits as the number of slots has. The other bits are a tag,
//! so a search reads almost no list entry but the right one. At 10,000 members a `BTreeMap` takes
//! over three times the memory, and over three times the instructions to find an id.

use crate::id::MemberId;

/// An ordered index from member ids to positions in a list. Operations take about constant time.
///
/// The caller owns the list and reports every change. `id_at` returns the id at a position of the
/// list. Names whose hashes begin with the same bits make the index slow, but never wrong.
#[derive(Clone, Debug, Default)]
pub(crate) struct IdOrder {
    /// Empty, or 2^`home_bits` slots and the overflow of the last run.
    slots: Vec<u32>,
    /// How many bits of an id select its home slot.
    home_bits: u32,
    len: usize,
}

/// An empty slot. No position has all bits set, because a quarter of the slots is always free.
const EMPTY: u32 = u32::MAX;

/// The fewest bits of an id that select its home slot.
const HOME_BITS_MIN: u32 = 3;

/// The overflow grows by this many slots.
const OVERFLOW_STEP: usize = 8;

impl IdOrder {
    /// The position of `id`.
    pub(crate) fn find(&self, id: MemberId, id_at: impl Fn(usize) -> MemberId) -> Option<usize> {
        let slot = self.slot_of(id, id_at)?;
        Some(self.position(self.slots[slot]))
    }

    /// All positions, in id order.
    pub(crate) fn positions(&self) -> impl Iterator<Item = usize> {
        self.positions_from_slot(0)
    }

    /// The positions of `id` and all larger ids, in id order.
    pub(crate) fn from(
        &self,
        id: MemberId,
        id_at: impl Fn(usize) -> MemberId,
    ) -> impl Iterator<Item = usize> {
        let first = if self.slots.is_empty() { 0 } else { self.home(id) };
        self.positions_from_slot(first).skip_while(move |position| id_at(*position) < id)
    }

    /// The positions of all smaller ids, in descending id order.
    pub(crate) fn before(
        &self,
        id: MemberId,
        id_at: impl Fn(usize) -> MemberId,
    ) -> impl Iterator<Item = usize> {
        let mut end = if self.slots.is_empty() { 0 } else { self.home(id) };
        while let Some(entry) = self.entry_at(end)
            && id_at(self.position(entry)) < id
        {
            end += 1;
        }
        let entries = self.slots[..end].iter().rev().filter(|entry| **entry != EMPTY);
        entries.map(|entry| self.position(*entry))
    }

    /// The index of the same members in a list that is sorted by id.
    pub(crate) fn for_sorted_list(&self) -> IdOrder {
        let mask = self.mask();
        let mut index = self.clone();
        for (position, entry) in (0..).zip(index.slots.iter_mut().filter(|entry| **entry != EMPTY))
        {
            *entry = (*entry & !mask) | position;
        }
        index
    }

    /// Adds `id`, which must be new, at `position`, the end of the list.
    pub(crate) fn insert(
        &mut self,
        id: MemberId,
        position: usize,
        id_at: impl Fn(usize) -> MemberId,
    ) {
        self.reserve(1, &id_at);
        self.len += 1;
        let mut slot = self.home(id);
        while let Some(entry) = self.entry_at(slot)
            && id_at(self.position(entry)) < id
        {
            slot += 1;
        }
        // Shift the rest of the run by one slot.
        let mut shifted = self.entry(id, position);
        while shifted != EMPTY {
            self.extend_to(slot);
            std::mem::swap(&mut self.slots[slot], &mut shifted);
            slot += 1;
        }
    }

    /// Removes `id` and returns its position. The list must still have `id` there.
    pub(crate) fn remove(
        &mut self,
        id: MemberId,
        id_at: impl Fn(usize) -> MemberId,
    ) -> Option<usize> {
        let mut hole = self.slot_of(id, &id_at)?;
        let position = self.position(self.slots[hole]);
        self.len -= 1;
        // Shift the rest of the run back, towards the entries' homes.
        while let Some(next) = self.entry_at(hole + 1)
            && self.home(id_at(self.position(next))) <= hole
        {
            self.slots[hole] = next;
            hole += 1;
        }
        self.slots[hole] = EMPTY;
        Some(position)
    }

    /// Reports that `id` moved from one position to another.
    pub(crate) fn moved(&mut self, id: MemberId, from: usize, to: usize) {
        if self.slots.is_empty() {
            return;
        }
        let wanted = self.entry(id, from);
        let mut slot = self.home(id);
        while let Some(entry) = self.entry_at(slot) {
            if entry == wanted {
                self.slots[slot] = self.entry(id, to);
                return;
            }
            slot += 1;
        }
    }

    /// Allocates slots for this many more members.
    pub(crate) fn reserve(&mut self, more: usize, id_at: impl Fn(usize) -> MemberId) {
        let wanted = self.len + more;
        if !self.slots.is_empty() && wanted * 4 <= (1 << self.home_bits) * 3 {
            return;
        }
        let positions: Vec<u32> = self.positions().map(|position| position as u32).collect();
        let slots = (wanted * 4).div_ceil(3).next_power_of_two();
        self.home_bits = slots.trailing_zeros().max(HOME_BITS_MIN);
        self.slots = vec![EMPTY; 1 << self.home_bits];
        let mut next = 0;
        for position in positions {
            let id = id_at(position as usize);
            let slot = self.home(id).max(next);
            self.extend_to(slot);
            self.slots[slot] = self.entry(id, position as usize);
            next = slot + 1;
        }
    }

    /// The heap bytes.
    pub(crate) fn heap_bytes(&self) -> usize {
        self.slots.capacity() * size_of::<u32>()
    }

    /// Appends an overflow slot if `slot` is the first one after the end.
    fn extend_to(&mut self, slot: usize) {
        if slot == self.slots.len() {
            if slot == self.slots.capacity() {
                self.slots.reserve_exact(OVERFLOW_STEP);
            }
            self.slots.push(EMPTY);
        }
    }

    fn entry_at(&self, slot: usize) -> Option<u32> {
        self.slots.get(slot).copied().filter(|entry| *entry != EMPTY)
    }

    fn positions_from_slot(&self, slot: usize) -> impl Iterator<Item = usize> {
        let entries = self.slots[slot..].iter().filter(|entry| **entry != EMPTY);
        entries.map(|entry| self.position(*entry))
    }

    fn mask(&self) -> u32 {
        ((1_u64 << self.home_bits) - 1) as u32
    }

    fn position(&self, entry: u32) -> usize {
        (entry & self.mask()) as usize
    }

    /// The slot where the search for `id` begins.
    fn home(&self, id: MemberId) -> usize {
        (id.as_u64() >> (u64::BITS - self.home_bits)) as usize
    }

    /// The slot entry of `id` at `position`. Its tag consists of the id's bits after those that
    /// select the home.
    fn entry(&self, id: MemberId, position: usize) -> u32 {
        let tag = (id.as_u64() << self.home_bits >> u32::BITS) as u32;
        (tag & !self.mask()) | position as u32
    }

    fn slot_of(&self, id: MemberId, id_at: impl Fn(usize) -> MemberId) -> Option<usize> {
        if self.slots.is_empty() {
            return None;
        }
        let mask = self.mask();
        let tag = self.entry(id, 0);
        let mut slot = self.home(id);
        while let Some(entry) = self.entry_at(slot) {
            if entry & !mask == tag && id_at((entry & mask) as usize) == id {
                return Some(slot);
            }
            slot += 1;
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    /// Ids that often share a home slot, also at the end of the id space. Some share home and tag.
    fn member(number: u64) -> MemberId {
        let high = [0, 1 << 61, 5 << 60, u64::MAX << 59][number as usize % 4];
        MemberId::from_u64(high | (number + 1)).unwrap()
    }

    proptest! {
        #[test]
        fn the_index_finds_exactly_the_members_of_the_list_and_iterates_in_id_order(
            steps in prop::collection::vec((any::<bool>(), 0..60u64), 0..300),
            spread: bool,
        ) {
            let member = |number: u64| {
                let id = member(number).as_u64();
                let id = if spread { id.wrapping_mul(0x9e37_79b9_7f4a_7c15) } else { id };
                MemberId::from_u64(id).unwrap()
            };
            let (mut list, mut order) = (Vec::<MemberId>::new(), IdOrder::default());
            let mut model = BTreeSet::new();
            for (insert, number) in steps {
                let id = member(number);
                if insert && model.insert(id) {
                    list.push(id);
                    order.insert(id, list.len() - 1, |position| list[position]);
                } else if !insert {
                    let position = order.remove(id, |position| list[position]);
                    prop_assert_eq!(position.is_some(), model.remove(&id));
                    if let Some(position) = position {
                        list.swap_remove(position);
                        if let Some(moved) = list.get(position) {
                            order.moved(*moved, list.len(), position);
                        }
                    }
                }
                for number in 0..60 {
                    let found = order.find(member(number), |position| list[position]);
                    prop_assert_eq!(found.is_some(), model.contains(&member(number)));
                    prop_assert!(found.is_none_or(|position| list[position] == member(number)));
                }
                let all = order.positions().map(|position| list[position]);
                prop_assert!(all.eq(model.iter().copied()));
                let from = order.from(id, |position| list[position]).map(|position| list[position]);
                prop_assert!(from.eq(model.range(id..).copied()));
                let sorted: Vec<MemberId> = model.iter().copied().collect();
                let of_sorted = order.for_sorted_list();
                prop_assert!(of_sorted.positions().eq(0..sorted.len()));
                let found = |id: &MemberId| of_sorted.find(*id, |position| sorted[position]);
                prop_assert!(sorted.iter().map(found).eq((0..sorted.len()).map(Some)));
            }
        }
    }

    #[test]
    fn reserved_slots_suffice() {
        let mut order = IdOrder::default();
        order.reserve(1_000, |_| member(0));
        let bytes = order.heap_bytes();
        let list: Vec<MemberId> = (0..1_000).map(|n| MemberId::of(&n.to_string())).collect();
        for (position, id) in list.iter().enumerate() {
            order.insert(*id, position, |position| list[position]);
        }
        assert!(order.heap_bytes() <= bytes + 64);
        assert!((0..1_000).all(|at| order.find(list[at], |position| list[position]) == Some(at)));
    }
}
