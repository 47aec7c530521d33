//! The units of replication, and the digests by which members compare them.

use std::ops::RangeInclusive;

use headcount_reconcile::{PRIME, SketchElement};
use headcount_state::{Instance, MemberId};
use xxhash_rust::xxh3::xxh3_64;

/// A process that writes keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Owner {
    /// The member.
    pub member: MemberId,
    /// The instance id, which distinguishes the processes of a member.
    pub instance: Instance,
}

/// A unit of replication.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Item {
    /// The keys of a process.
    Keys(Owner),
    /// The entry of a shared map with this id.
    Entry(u64),
}

impl Item {
    /// The id of the entry, or the member id of the keys' owner.
    pub fn id(self) -> u64 {
        match self {
            Item::Keys(owner) => owner.member.as_u64(),
            Item::Entry(id) => id,
        }
    }
}

/// A digest: identifies the version of an item that a member holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Held {
    /// The item.
    pub item: Item,
    /// The revision of the keys, or the timestamp of the entry. 0 if the member holds nothing of
    /// the item.
    pub revision: u64,
    /// A hash of the content.
    pub sum: u32,
}

impl Held {
    /// Whether `other` is newer. Between entries with equal timestamps, the larger hash wins.
    pub(crate) fn lacks(&self, other: &Held) -> bool {
        match self.item {
            Item::Keys(_) => self.revision < other.revision,
            Item::Entry(_) => (self.revision, self.sum) < (other.revision, other.sum),
        }
    }

    /// The sketch element for this digest. `None` at revision 0, so that a new process without keys
    /// does not make sketches differ while only some members know it.
    pub(crate) fn element(self) -> Option<SketchElement> {
        if self.revision == 0 {
            return None;
        }
        let id = self.item.id();
        let mut bytes = [0; 28];
        bytes[..8].copy_from_slice(&id.to_le_bytes());
        if let Item::Keys(owner) = self.item {
            bytes[8..16].copy_from_slice(&owner.instance.as_u64().to_le_bytes());
        }
        bytes[16..24].copy_from_slice(&self.revision.to_le_bytes());
        bytes[24..].copy_from_slice(&self.sum.to_le_bytes());
        let key = (id >> 32) as u32 % PRIME;
        Some(SketchElement { key, mark: 1 + xxh3_64(&bytes) as u32 % (PRIME - 1) })
    }
}

/// The ranges of item ids that map to this sketch key.
pub(crate) fn ids_with_key(key: u32) -> impl Iterator<Item = RangeInclusive<u64>> {
    // A key is the upper half of an id modulo `PRIME`, so the smallest keys have two prefixes.
    let prefixes = [Some(key), key.checked_add(PRIME)].into_iter().flatten();
    let first = prefixes.map(|prefix| u64::from(prefix) << 32);
    first.map(|first| first..=first | u64::from(u32::MAX))
}

pub(crate) fn member_ids(numbers: &RangeInclusive<u64>) -> RangeInclusive<MemberId> {
    let id = |number: u64| MemberId::from_u64(number).unwrap_or(MemberId::MIN);
    id(*numbers.start())..=id(*numbers.end())
}
