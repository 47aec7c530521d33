//! Version vectors: the versions in a table, without the contents.

use std::collections::BTreeMap;

use crate::attributes::AttributesVersion;
use crate::claim::Version;
use crate::id::MemberId;
use crate::record::Record;

/// The versions of claim and attributes of each member.
///
/// Vectors form the same lattice as tables: the vector of a merged table is the join of the
/// vectors, component by component.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VersionVector {
    entries: BTreeMap<MemberId, (Version, AttributesVersion)>,
}

/// How two version vectors relate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VectorOrder {
    /// Both have the same versions.
    Equal,
    /// Only the right one has newer versions.
    Before,
    /// Only the left one has newer versions.
    After,
    /// Each has versions that are newer than the other's.
    Concurrent,
}

/// Builds a vector from the versions that a table reports, such as the table of another node.
impl FromIterator<(MemberId, (Version, AttributesVersion))> for VersionVector {
    fn from_iter<I>(entries: I) -> VersionVector
    where
        I: IntoIterator<Item = (MemberId, (Version, AttributesVersion))>,
    {
        VersionVector { entries: entries.into_iter().collect() }
    }
}

impl VersionVector {
    pub(crate) fn of<'a>(records: impl Iterator<Item = Record<'a>>) -> VersionVector {
        let entry = |r: Record<'_>| (r.id(), (r.claim.version, r.attributes.version));
        records.map(entry).collect()
    }

    /// The number of members.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether there are no members.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The versions of a member's claim and attributes.
    pub fn get(&self, id: MemberId) -> Option<(Version, AttributesVersion)> {
        self.entries.get(&id).copied()
    }

    /// The members whose claim or attributes are newer in `self` than in `other`, in id order.
    pub fn newer_than<'a>(&'a self, other: &'a VersionVector) -> impl Iterator<Item = MemberId> {
        self.entries.iter().filter_map(|(id, (claim, attributes))| {
            let known = other.entries.get(id);
            known.is_none_or(|(c, a)| claim > c || attributes > a).then_some(*id)
        })
    }

    /// How `self` relates to `other`.
    pub fn compare(&self, other: &VersionVector) -> VectorOrder {
        let newer_here = self.newer_than(other).next().is_some();
        let newer_there = other.newer_than(self).next().is_some();
        match (newer_here, newer_there) {
            (false, false) => VectorOrder::Equal,
            (false, true) => VectorOrder::Before,
            (true, false) => VectorOrder::After,
            (true, true) => VectorOrder::Concurrent,
        }
    }
}
