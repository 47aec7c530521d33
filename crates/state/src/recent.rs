//! The latest changes of a table. With them, a peer's hash alone reveals which changes it misses.
//!
//! ```text
//!   sync here  = S                 latest changes, newest first:  (x, +a)  (y, +b)  (x, +c) ...
//!   sync there = S - b             the peer misses the change of y
//!   sync there = S - a - c         the peer misses both changes of x
//! ```
//! `sync` is a sum over the live records, so each change of the table adds one number to it. If two
//! `sync` values differ by the sum of a few of these numbers, the peer misses exactly those
//! changes. Then no table exchange is needed.

use crate::id::MemberId;
use crate::table::Table;

/// How many changes are remembered. Computing all their 256 sums takes a fraction of a microsecond.
const CHANGES: usize = 8;

/// The latest changes of a table's `sync` hash.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RecentChanges {
    /// The changed member and what the change added to `sync`, newest first.
    changes: [(Option<MemberId>, u64); CHANGES],
}

impl RecentChanges {
    /// Records that a change of `id` added `delta` to `sync`, modulo 2^64.
    pub(crate) fn add(&mut self, id: MemberId, delta: u64) {
        if delta != 0 {
            self.changes.rotate_right(1);
            self.changes[0] = (Some(id), delta);
        }
    }

    pub(crate) fn clear(&mut self) {
        *self = RecentChanges::default();
    }

    /// The smallest set of changes whose deltas sum up to `gap`, as a bit mask. Of several such
    /// sets, the one with the newest changes.
    fn summing_to(&self, gap: u64) -> Option<usize> {
        let known = self.changes.iter().take_while(|(id, _)| id.is_some()).count();
        // sums[set] is the sum of the deltas in `set`. Each change doubles the number of sets.
        let mut sums = [0_u64; 1 << CHANGES];
        for (at, (_, delta)) in self.changes[..known].iter().enumerate() {
            let (without, with) = sums.split_at_mut(1 << at);
            for (with, without) in with.iter_mut().zip(without) {
                *with = without.wrapping_add(*delta);
            }
        }
        let sums = sums[..1 << known].iter().enumerate().skip(1);
        let matching = sums.filter(|(_, sum)| **sum == gap).map(|(set, _)| set);
        matching.min_by_key(|set| (set.count_ones(), *set))
    }
}

impl Table {
    /// The members whose latest changes a peer with this `sync` hash misses, newest first.
    ///
    /// `None` if the tables are equal, or if the peer misses anything but some of the last eight
    /// changes.
    pub fn missing_at_peer(&self, sync: u64) -> Option<Vec<MemberId>> {
        let gap = self.summary().sync.wrapping_sub(sync);
        if gap == 0 {
            return None;
        }
        let set = self.recent.summing_to(gap)?;
        let mut missing = Vec::with_capacity(set.count_ones() as usize);
        for (at, (id, _)) in self.recent.changes.iter().enumerate() {
            if let Some(id) = *id
                && set & (1 << at) != 0
                && !missing.contains(&id)
            {
                missing.push(id);
            }
        }
        Some(missing)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn id(number: u64) -> MemberId {
        MemberId::from_u64(number + 1).unwrap()
    }

    fn recent(deltas: &[u64]) -> RecentChanges {
        let mut recent = RecentChanges::default();
        (0..).zip(deltas).for_each(|(number, delta)| recent.add(id(number), *delta));
        recent
    }

    proptest! {
        #[test]
        fn the_smallest_and_newest_set_of_changes_is_found(
            deltas in prop::collection::vec(-3..4_i64, 0..12), gap in -6..7_i64,
        ) {
            let deltas: Vec<u64> = deltas.into_iter().map(|delta| delta as u64).collect();
            let gap = gap as u64;
            let changes = deltas.iter().copied().filter(|delta| *delta != 0);
            let latest: Vec<u64> = changes.rev().collect();
            let latest = &latest[..latest.len().min(CHANGES)];
            let sum = |set: usize| {
                let parts = (0..latest.len()).filter(|at| set & (1 << at) != 0);
                parts.fold(0_u64, |sum, at| sum.wrapping_add(latest[at]))
            };
            let matching = (1..1_usize << latest.len()).filter(|set| sum(*set) == gap);
            let smallest = matching.min_by_key(|set| (set.count_ones(), *set));
            prop_assert_eq!(recent(&deltas).summing_to(gap), smallest);
        }
    }

    #[test]
    fn changes_that_do_not_affect_the_sync_hash_are_not_remembered() {
        let mut changes = recent(&[5]);
        (0..20).for_each(|_| changes.add(id(9), 0));
        assert_eq!(changes.summing_to(5), Some(1));
    }
}
