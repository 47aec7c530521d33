//! A hash index from member ids to positions in a list.
//!
//! ```text
//!   slots   .  a3  .  .  b0  c2  .  d1  .      positions in the list, tagged with bits of the ids
//!                        ^ home(id). Search from here to the right, until the tag matches
//!                          and the list has the id at this position.
//! ```
//! Open addressing with linear probing (Knuth, The Art of Computer Programming 3, section 6.4,
//! algorithm L, and R for removal). There are no tombstones and no second copy of the ids, so a
//! member takes five to eleven bytes.
//!
//! Ids are hashes already, so hashing them takes only a multiplication. A slot stores a position in
//! as many bits as the number of slots has. The other bits are a tag, so a search reads almost no
//! list entry but the right one. `hashbrown::HashTable` finds an id in fewer instructions, but
//! takes five bytes a slot instead of four.

use crate::id::MemberId;

/// A hash index from member ids to positions in a list. Operations take about constant time.
///
/// The caller owns the list and reports every change. `id_at` returns the id at a position of the
/// list. The index behaves the same on every machine.
#[derive(Clone, Debug, Default)]
pub struct IdIndex {
    /// Empty, or a power of two of slots.
    slots: Vec<u32>,
    len: usize,
}

/// An empty slot. No position has all bits set, because a quarter of the slots is always free.
const EMPTY: u32 = u32::MAX;

/// The fewest slots of an index that is not empty.
const SLOTS_MIN: usize = 8;

/// 2^64 divided by the golden ratio (Knuth, section 6.4: multiplicative hashing).
const GOLDEN: u64 = 0x9e37_79b9_7f4a_7c15;

impl IdIndex {
    /// The longest list that can be indexed.
    pub const PLACES_MAX: usize = (u32::MAX / 4 * 3) as usize;

    /// The position of `id`.
    pub fn find(&self, id: MemberId, id_at: impl Fn(usize) -> MemberId) -> Option<usize> {
        let slot = self.slot_of(id, id_at)?;
        Some(self.position(self.slots[slot]))
    }

    /// Adds `id`, which must be new, at `position`. The position must be below
    /// [`IdIndex::PLACES_MAX`] and at most the number of members in the index.
    pub fn insert(&mut self, id: MemberId, position: usize, id_at: impl Fn(usize) -> MemberId) {
        self.reserve(1, id_at);
        self.len += 1;
        self.fill_slot(id, position);
    }

    /// Removes `id` and returns its position. The list must still have `id` there.
    pub fn remove(&mut self, id: MemberId, id_at: impl Fn(usize) -> MemberId) -> Option<usize> {
        let mut hole = self.slot_of(id, &id_at)?;
        let position = self.position(self.slots[hole]);
        self.len -= 1;
        let mask = self.mask();
        let mut slot = hole;
        loop {
            slot = (slot + 1) & mask;
            let next = self.slots[slot];
            if next == EMPTY {
                break;
            }
            // An entry that a search would no longer reach past the hole moves into it.
            let home = self.home(id_at(self.position(next)));
            if (slot.wrapping_sub(home) & mask) >= (slot.wrapping_sub(hole) & mask) {
                self.slots[hole] = next;
                hole = slot;
            }
        }
        self.slots[hole] = EMPTY;
        Some(position)
    }

    /// Reports that `id` moved from one position to another.
    pub fn moved(&mut self, id: MemberId, from: usize, to: usize) {
        if let Some(slot) = self.slot_at(id, from) {
            self.slots[slot] = self.entry(id, to);
        }
    }

    /// Reports that two members swapped their positions. Each comes with its old position.
    pub fn swapped(&mut self, (a, a_from): (MemberId, usize), (b, b_from): (MemberId, usize)) {
        // Find both before changing either: their tags may be equal.
        let slots = (self.slot_at(a, a_from), self.slot_at(b, b_from));
        if let (Some(a_slot), Some(b_slot)) = slots {
            self.slots[a_slot] = self.entry(a, b_from);
            self.slots[b_slot] = self.entry(b, a_from);
        }
    }

    /// Allocates slots for this many more members.
    pub fn reserve(&mut self, more: usize, id_at: impl Fn(usize) -> MemberId) {
        let wanted = self.len + more;
        if wanted * 4 <= self.slots.len() * 3 {
            return;
        }
        let slots = (wanted * 4).div_ceil(3).next_power_of_two().max(SLOTS_MIN);
        let mask = self.mask();
        let before = std::mem::replace(&mut self.slots, vec![EMPTY; slots]);
        for entry in before.into_iter().filter(|entry| *entry != EMPTY) {
            let position = entry as usize & mask;
            self.fill_slot(id_at(position), position);
        }
    }

    /// The heap bytes.
    pub fn heap_bytes(&self) -> usize {
        self.slots.capacity() * size_of::<u32>()
    }

    fn mask(&self) -> usize {
        self.slots.len().wrapping_sub(1)
    }

    fn position(&self, entry: u32) -> usize {
        entry as usize & self.mask()
    }

    /// The slot where the search for `id` begins.
    fn home(&self, id: MemberId) -> usize {
        let bits = self.slots.len().trailing_zeros();
        (id.as_u64().wrapping_mul(GOLDEN) >> (u64::BITS - bits)) as usize
    }

    /// The slot entry of `id` at `position`. Its tag consists of the hash bits after those that
    /// select the home.
    fn entry(&self, id: MemberId, position: usize) -> u32 {
        let bits = self.slots.len().trailing_zeros();
        let hash = id.as_u64().wrapping_mul(GOLDEN) << bits;
        ((hash >> u32::BITS) as u32 & !(self.mask() as u32)) | position as u32
    }

    fn slot_of(&self, id: MemberId, id_at: impl Fn(usize) -> MemberId) -> Option<usize> {
        if self.slots.is_empty() {
            return None;
        }
        let mask = self.mask();
        let tag = self.entry(id, 0);
        let mut slot = self.home(id);
        loop {
            let entry = self.slots[slot];
            if entry == EMPTY {
                return None;
            }
            if entry & !(mask as u32) == tag && id_at(entry as usize & mask) == id {
                return Some(slot);
            }
            slot = (slot + 1) & mask;
        }
    }

    /// The slot of `id` if its position is known. Does not read the list.
    fn slot_at(&self, id: MemberId, position: usize) -> Option<usize> {
        if self.slots.is_empty() {
            return None;
        }
        let mask = self.mask();
        let wanted = self.entry(id, position);
        let mut slot = self.home(id);
        while self.slots[slot] != EMPTY {
            if self.slots[slot] == wanted {
                return Some(slot);
            }
            slot = (slot + 1) & mask;
        }
        None
    }

    /// Writes the entry of `id` into the first free slot from its home on.
    fn fill_slot(&mut self, id: MemberId, position: usize) {
        let mask = self.mask();
        let mut slot = self.home(id);
        while self.slots[slot] != EMPTY {
            slot = (slot + 1) & mask;
        }
        self.slots[slot] = self.entry(id, position);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    /// Ids whose home slots often collide.
    fn member(number: u64) -> MemberId {
        let inverse =
            (0..6).fold(GOLDEN, |x, _| x.wrapping_mul(2_u64.wrapping_sub(GOLDEN.wrapping_mul(x))));
        let point = ((number % 5) << 62) | number;
        MemberId::from_u64((point + 1).wrapping_mul(inverse)).unwrap()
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
