//! The rows of a table, packed tightly.
//!
//! Memory matters: a simulator that runs a cluster of ten thousand nodes has a hundred million
//! rows.
//!
//! ```text
//!   rows     id, attributes, since, incarnation, status       in any order, without gaps
//!   changed  sequence number of the last change               at the same positions
//!   index    positions by id, in id order
//!   extras   fields that few rows need, by id
//! ```
//! Most rows share the life of their attributes, and need no life of their own. The fields that
//! every datagram asks for fit half a cache line.

use std::collections::{BTreeMap, BinaryHeap};
use std::sync::Arc;
use std::time::Duration;

use crate::attributes::Attributes;
use crate::claim::{Claim, Life, Status, Version};
use crate::evidence::{Evidence, Reason, Witnesses};
use crate::id::{Instance, MemberId};
use crate::id_order::IdOrder;
use crate::memory::tree_bytes;
use crate::provenance::Provenance;
use crate::record::Record;
use crate::time::Time;

#[derive(Clone, Debug)]
#[repr(align(32))]
struct Row {
    id: MemberId,
    attributes: Arc<Attributes>,
    since: Time,
    incarnation: u32,
    status: Status,
    /// Whether `extras` has an entry for this row.
    has_extras: bool,
}

/// The fields that few rows need.
#[derive(Clone, Copy, Debug)]
struct Extras {
    life: Life,
    over: Option<Instance>,
    accuser: Option<MemberId>,
    evidence: Option<PackedEvidence>,
}

/// Evidence in half of the bytes.
#[derive(Clone, Copy, Debug)]
struct PackedEvidence {
    reason: Reason,
    /// Saturates.
    last_ack_age_ms: u32,
    witnesses: Witnesses,
}

/// Records by id. Lookup, insertion and removal take about constant time.
#[derive(Debug, Default)]
pub(crate) struct Rows {
    rows: Vec<Row>,
    changed: Vec<u64>,
    index: IdOrder,
    extras: BTreeMap<MemberId, Extras>,
    next_change: u64,
}

impl Clone for Rows {
    /// Sorts the copy by id, so that iterating over it reads memory in order.
    fn clone(&self) -> Rows {
        let mut rows = Vec::with_capacity(self.rows.len());
        let mut changed = Vec::with_capacity(self.changed.len());
        rows.extend(self.index.positions().map(|position| self.rows[position].clone()));
        changed.extend(self.index.positions().map(|position| self.changed[position]));
        Rows {
            rows,
            changed,
            index: self.index.for_sorted_list(),
            extras: self.extras.clone(),
            next_change: self.next_change,
        }
    }
}

impl Rows {
    pub(crate) fn len(&self) -> usize {
        self.rows.len()
    }

    pub(crate) fn get(&self, id: MemberId) -> Option<Record<'_>> {
        self.find(id).map(|position| self.record(position))
    }

    /// All records, in id order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = Record<'_>> {
        self.index.positions().map(|position| self.record(position))
    }

    /// The records after `cursor`, in id order.
    pub(crate) fn after(&self, cursor: Option<MemberId>) -> impl Iterator<Item = Record<'_>> {
        let first = cursor.or(MemberId::from_u64(1));
        let from = first.map(|first| self.index.from(first, |position| self.rows[position].id));
        let all = from.into_iter().flatten().map(|position| self.record(position));
        all.skip_while(move |record| Some(record.id()) == cursor)
    }

    /// All other records in ascending id order, starting after `id` and wrapping around.
    pub(crate) fn ring_after(&self, id: MemberId) -> impl Iterator<Item = Record<'_>> {
        let all = self.after(Some(id)).chain(self.iter());
        all.take(self.len()).take_while(move |record| record.id() != id)
    }

    /// All other records in descending id order, starting before `id` and wrapping around.
    pub(crate) fn ring_before(&self, id: MemberId) -> impl Iterator<Item = Record<'_>> {
        let id_at = |position: usize| self.rows[position].id;
        let wrapped = MemberId::from_u64(u64::MAX).into_iter();
        let wrapped = wrapped.flat_map(move |last| {
            let largest = self.index.find(last, id_at);
            largest.into_iter().chain(self.index.before(last, id_at))
        });
        let all = self.index.before(id, id_at).chain(wrapped);
        let all = all.map(|position| self.record(position));
        all.take(self.len()).take_while(move |record| record.id() != id)
    }

    /// The records whose ids begin with these 32 bits, in id order.
    pub(crate) fn with_prefix(&self, prefix: u32) -> impl Iterator<Item = Record<'_>> {
        let first = MemberId::from_u64((u64::from(prefix) << u32::BITS).max(1));
        let from = first.map(|first| self.index.from(first, |position| self.rows[position].id));
        let has_prefix = move |position: &usize| {
            self.rows[*position].id.as_u64() >> u32::BITS == u64::from(prefix)
        };
        let positions = from.into_iter().flatten().take_while(has_prefix);
        positions.map(|position| self.record(position))
    }

    /// The records that last changed before `cursor`, newest change first, each with its own
    /// cursor. O(n) for the first record, O(log n) for each further one.
    pub(crate) fn newest_before(&self, cursor: u64) -> impl Iterator<Item = (u64, Record<'_>)> {
        let older = self.changed.iter().enumerate().filter(move |(_, change)| **change < cursor);
        let mut remaining: BinaryHeap<(u64, usize)> =
            older.map(|(position, change)| (*change, position)).collect();
        std::iter::from_fn(move || {
            let (change, position) = remaining.pop()?;
            Some((change, self.record(position)))
        })
    }

    /// Allocates memory for exactly this many more records.
    pub(crate) fn reserve(&mut self, more: usize) {
        self.rows.reserve_exact(more);
        self.changed.reserve_exact(more);
        self.index.reserve(more, |position| self.rows[position].id);
    }

    /// Inserts or replaces the record of a member.
    pub(crate) fn put(
        &mut self,
        claim: Claim,
        attributes: Arc<Attributes>,
        provenance: Provenance,
    ) {
        let Claim { id, version, over } = claim;
        let Provenance { since, accuser, evidence } = provenance;
        let evidence = evidence.map(PackedEvidence::pack);
        let life = version.life();
        let accuses = accuser.is_some() || evidence.is_some();
        let has_extras = life != attributes.version.life || over.is_some() || accuses;
        let row = Row {
            id,
            attributes,
            since,
            incarnation: version.incarnation(),
            status: version.status(),
            has_extras,
        };

        let change = self.next_change;
        self.next_change += 1;

        let before = self.find(id);
        if before.is_some_and(|position| self.rows[position].has_extras && !has_extras) {
            self.extras.remove(&id);
        }
        if has_extras {
            self.extras.insert(id, Extras { life, over, accuser, evidence });
        }
        match before {
            Some(position) => (self.rows[position], self.changed[position]) = (row, change),
            None => self.push(row, change),
        }
    }

    pub(crate) fn remove(&mut self, id: MemberId) {
        let removed = self.index.remove(id, |position| self.rows[position].id);
        let Some(position) = removed else { return };
        let last = self.rows.len() - 1;
        if position != last {
            self.index.moved(self.rows[last].id, last, position);
        }
        self.changed.swap_remove(position);
        let row = self.rows.swap_remove(position);
        if row.has_extras {
            self.extras.remove(&id);
        }
    }

    fn push(&mut self, row: Row, change: u64) {
        let id = row.id;
        let position = self.rows.len();
        reserve_one(&mut self.rows);
        reserve_one(&mut self.changed);
        self.rows.push(row);
        self.changed.push(change);
        self.index.insert(id, position, |position| self.rows[position].id);
    }

    #[inline]
    fn find(&self, id: MemberId) -> Option<usize> {
        self.index.find(id, |position| self.rows[position].id)
    }

    #[inline]
    fn record(&self, position: usize) -> Record<'_> {
        let row = &self.rows[position];
        let extras = if row.has_extras { self.extras.get(&row.id).copied() } else { None };
        let life = row.attributes.version.life;
        let none = Extras { life, over: None, accuser: None, evidence: None };
        let Extras { life, over, accuser, evidence } = extras.unwrap_or(none);
        let version = Version::new(life, row.incarnation, row.status);
        let claim = Claim { id: row.id, version, over };
        let evidence = evidence.map(PackedEvidence::unpack);
        Record { claim, attributes: &row.attributes, since: row.since, accuser, evidence }
    }

    /// The heap bytes, without attributes, which tables may share.
    pub(crate) fn heap_bytes(&self) -> usize {
        let extras = tree_bytes(self.extras.len(), size_of::<(MemberId, Extras)>());
        let rows = self.rows.capacity() * size_of::<Row>();
        let changed = self.changed.capacity() * size_of::<u64>();
        rows + changed + self.index.heap_bytes() + extras
    }
}

impl PackedEvidence {
    fn pack(evidence: Evidence) -> PackedEvidence {
        let Evidence { reason, last_ack_age, witnesses } = evidence;
        let last_ack_age_ms = u32::try_from(last_ack_age.as_millis()).unwrap_or(u32::MAX);
        PackedEvidence { reason, last_ack_age_ms, witnesses }
    }

    fn unpack(self) -> Evidence {
        let PackedEvidence { reason, last_ack_age_ms, witnesses } = self;
        Evidence { reason, last_ack_age: Duration::from_millis(last_ack_age_ms.into()), witnesses }
    }
}

/// Grows a full list by an eighth. `Vec` would double it and waste memory.
fn reserve_one<T>(list: &mut Vec<T>) {
    if list.len() == list.capacity() {
        list.reserve_exact((list.len() / 8).max(4));
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;
    use crate::attributes::{AttributesVersion, ProtocolRange, Serving, Tags};
    use crate::id::Name;
    use crate::keys::KeyIds;

    fn life(generation: u64) -> Life {
        Life { generation, instance: Instance::from_u64(1).unwrap() }
    }

    fn attributes(number: u64) -> Arc<Attributes> {
        Arc::new(Attributes {
            version: AttributesVersion::new(life(1), 0),
            name: Name::new(&format!("member {number}")).unwrap(),
            address: ([127, 0, 0, 1], 7_000).into(),
            serving: Serving::Serving,
            zone: String::new(),
            tags: Tags::new(),
            protocol: ProtocolRange { min: 1, max: 1 },
            unreachable: Vec::new(),
            keys: KeyIds::PLAIN,
        })
    }

    /// A record of one member, with or without extras.
    fn row(number: u64, extras: bool, since: u64) -> (Claim, Provenance) {
        let version = Version::new(life(if extras { 2 } else { 1 }), 3, Status::Suspect);
        let over = Instance::from_u64(9).filter(|_| extras);
        let claim = Claim { id: attributes(number).name.id(), version, over };
        let accuser = extras.then_some(claim.id);
        let evidence = accuser.map(|witness| Evidence {
            reason: Reason::ALL[number as usize % Reason::ALL.len()],
            last_ack_age: Duration::from_millis(since),
            witnesses: Witnesses::of([witness]),
        });
        (claim, Provenance { since: Time::from_micros(since), accuser, evidence })
    }

    proptest! {
        #[test]
        fn packed_rows_behave_like_a_map(
            steps in prop::collection::vec((0..4u8, 0..30u64), 0..120),
        ) {
            let mut rows = Rows::default();
            let mut model = BTreeMap::new();
            for (at, (step, number)) in (0..).zip(steps) {
                let (claim, provenance) = row(number, step != 1, at);
                if step == 0 {
                    rows.remove(claim.id);
                    model.remove(&claim.id);
                } else {
                    rows.put(claim, attributes(number), provenance);
                    model.insert(claim.id, (claim, provenance));
                }
                let fields = |r: Record<'_>| (r.claim, Provenance::recorded(r));
                prop_assert!(rows.iter().map(fields).eq(model.values().copied()));
                prop_assert_eq!(rows.get(claim.id).map(fields), model.get(&claim.id).copied());
                prop_assert!(rows.iter().all(|r| r.attributes.name.id() == r.id()));
                let after = model.range(claim.id..).filter(|(id, _)| **id > claim.id);
                let after = after.map(|(_, row)| *row);
                prop_assert!(rows.after(Some(claim.id)).map(fields).eq(after));
                prop_assert!(rows.after(None).map(fields).eq(model.values().copied()));
                let prefix = (claim.id.as_u64() >> 32) as u32;
                let same = model.iter().filter(|(id, _)| id.as_u64() >> 32 == u64::from(prefix));
                prop_assert!(rows.with_prefix(prefix).map(fields).eq(same.map(|(_, row)| *row)));
                prop_assert_eq!(rows.with_prefix(prefix ^ 1).count(), 0);
                let (smaller, larger): (Vec<_>, Vec<_>) = model
                    .keys()
                    .copied()
                    .filter(|id| *id != claim.id)
                    .partition(|id| *id < claim.id);
                let mut ring = [larger, smaller].concat();
                prop_assert!(rows.ring_after(claim.id).map(|r| r.id()).eq(ring.iter().copied()));
                ring.reverse();
                prop_assert!(rows.ring_before(claim.id).map(|r| r.id()).eq(ring));
                let mut newest: Vec<Time> = model.values().map(|(_, row)| row.since).collect();
                newest.sort_unstable_by(|a, b| b.cmp(a));
                prop_assert!(rows.newest_before(u64::MAX).map(|(_, r)| r.since).eq(newest));
                let copy = rows.clone();
                prop_assert!(copy.iter().map(fields).eq(model.values().copied()));
                let newest = |rows: &Rows| -> Vec<MemberId> {
                    rows.newest_before(u64::MAX).map(|(_, r)| r.id()).collect()
                };
                prop_assert_eq!(newest(&copy), newest(&rows));
                let extras = model.values().filter(|(_, row)| row.accuser.is_some()).count();
                prop_assert_eq!(rows.extras.len(), extras);
            }
        }
    }
}
