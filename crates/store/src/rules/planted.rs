//! Planted bugs: a test switches one rule off, and shows that a checker notices.

use super::DELETIONS_KEPT;

/// The rules that keep all members' copies equal. All hold by default.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rules {
    /// A member has the keys of one process: the one in the member table.
    pub one_process: bool,
    /// A delta applies only if it is newer.
    pub revisions_rise: bool,
    /// A delta applies only if the result matches the owner's checksum.
    pub sums_match: bool,
    /// Only the owner compacts tombstones.
    pub owner_forgets: bool,
    /// The owner keeps this many tombstones, and more if it has many keys.
    pub deletions_kept: usize,
    /// An owner that was restored from a snapshot raises its revision past the revisions that its
    /// peers hold.
    pub resumed_owner_climbs: bool,
    /// Of two writes to an entry of a shared map, the later one wins.
    pub latest_wins: bool,
    /// A member asks a peer for its recent changes before it compares all entries.
    pub pulls_changes: bool,
}

impl Rules {
    pub(crate) fn deletions_kept(self) -> usize {
        self.deletions_kept
    }
}

impl Default for Rules {
    fn default() -> Rules {
        Rules {
            one_process: true,
            revisions_rise: true,
            sums_match: true,
            owner_forgets: true,
            deletions_kept: DELETIONS_KEPT,
            resumed_owner_climbs: true,
            latest_wins: true,
            pulls_changes: true,
        }
    }
}
