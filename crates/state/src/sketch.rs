//! The elements of a table's sketch: one key and one mark per live record.
//!
//! ```text
//!   key    upper 32 bits of the member's id
//!   mark   | rank of the version, 8 bits | hash of the full version, upper 24 bits |
//!   rank   2 * incarnation + (1 if suspect) + counter of the attributes, modulo 256
//! ```
//! A key leads back to its member. Ids are hashes of names, so keys hardly ever collide: among
//! 100,000 members about one pair shares a key.
//!
//! Ranks tell which of two versions is newer. Within one life, later versions have greater ranks.
//! Ranks wrap around (RFC 1982, serial number arithmetic), so this holds for up to 127 steps. Ranks
//! of different lives say nothing. A wrong answer only costs a needless update or request.

use headcount_reconcile::{PRIME, SKETCH_SYMBOLS_MAX, SketchElement, Symbol};

use crate::attributes::Attributes;
use crate::claim::{Claim, Status};
use crate::id::MemberId;
use crate::record::Record;
use crate::summary::Summary;
use crate::table::Table;

/// The fewest symbols that a table computes: 3 KiB.
const SYMBOLS_MIN: usize = 256;

/// Sketches with fewer symbols than this grow fourfold. Longer ones double, to save memory.
const QUADRUPLE_BELOW: usize = 1_024;

/// Which of two tables has the older version of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OlderAt {
    /// Probably the peer's.
    Peer,
    /// Probably this one.
    Here,
    /// This table cannot tell.
    Unknown,
}

/// The sketch element of a live record. `sync_hash` is the hash of its full version.
pub(crate) fn sketch_element(
    claim: Claim,
    attributes: &Attributes,
    sync_hash: u64,
) -> SketchElement {
    let bits = u32::from(rank(claim, attributes)) << 24 | (sync_hash >> 40) as u32;
    SketchElement { key: key(claim.id), mark: 1 + bits % (PRIME - 1) }
}

fn rank(claim: Claim, attributes: &Attributes) -> u8 {
    let suspect = u32::from(claim.status() == Status::Suspect);
    let incarnation = claim.version.incarnation().wrapping_mul(2);
    incarnation.wrapping_add(suspect).wrapping_add(attributes.version.counter) as u8
}

fn rank_of_mark(mark: u32) -> u8 {
    ((mark - 1) >> 24) as u8
}

fn key(id: MemberId) -> u32 {
    (id.as_u64() >> 32) as u32 % PRIME
}

/// The element of a record, or `None` if the member is dead.
fn element_of(record: Record<'_>) -> Option<SketchElement> {
    let Record { claim, attributes, .. } = record;
    record.is_live().then(|| sketch_element(claim, attributes, Summary::sync_of(claim, attributes)))
}

impl Table {
    /// The first coded symbols of the live records, at most [`SKETCH_SYMBOLS_MAX`].
    ///
    /// The first call builds the sketch. From then on every change of the table updates it, in
    /// O(log symbols). A table without any call pays nothing.
    ///
    /// A call for more symbols than the sketch has costs O(n). The sketch then grows by more than
    /// it needs, so this happens at most four times.
    pub fn sketch(&mut self, symbols: usize) -> &[Symbol] {
        let symbols = symbols.min(SKETCH_SYMBOLS_MAX);
        let computed = self.sketch.symbols().len();
        if symbols > computed {
            // The cost is in visiting every member, hardly in the number of symbols.
            let fourfold = if computed < QUADRUPLE_BELOW { computed * 4 } else { 0 };
            let len = symbols.next_power_of_two().max(SYMBOLS_MIN).max(fourfold);
            let mut sketch = std::mem::take(&mut self.sketch);
            sketch.grow(len, self.records().filter_map(element_of));
            self.sketch = sketch;
        }
        &self.sketch.symbols()[..symbols]
    }

    /// The sketch element of a live member.
    pub fn marked(&self, id: MemberId) -> Option<SketchElement> {
        self.get(id).and_then(element_of)
    }

    /// The members with this key, live and dead. Hardly ever more than one. O(log n).
    pub fn members_with_key(&self, key: u32) -> impl Iterator<Item = MemberId> {
        self.records_with_key(key).map(|record| record.id())
    }

    /// Which table has the older version of the member with this key. O(log n).
    ///
    /// `difference` comes from a [`Decoder`](headcount_reconcile::Decoder): its mark is the peer's
    /// mark minus the mark in this table.
    pub fn older_at(&self, difference: SketchElement) -> OlderAt {
        let mut records = self.records_with_key(difference.key);
        let Some(record) = records.next() else { return OlderAt::Here };
        let Some(here) = element_of(record).filter(|_| records.next().is_none()) else {
            return OlderAt::Unknown;
        };
        let mark_there = difference.mark_there(here.mark);
        // A mark of 0 means that the member is dead there, or unknown.
        let newer_there = mark_there != 0
            && (rank_of_mark(mark_there).wrapping_sub(rank_of_mark(here.mark)) as i8) > 0;
        if newer_there { OlderAt::Here } else { OlderAt::Peer }
    }

    fn records_with_key(&self, key: u32) -> impl Iterator<Item = Record<'_>> {
        // The last few prefixes are reduced to the keys of the first few.
        let wrapped = key.checked_add(PRIME);
        let wrapped = wrapped.into_iter().flat_map(|prefix| self.with_prefix(prefix));
        self.with_prefix(key).chain(wrapped)
    }
}
