//! An entry in the history of a member's suspicions and failures.

use headcount_state::{Evidence, MemberId, Status, Time};

/// A status change in a member's failure history: a suspicion, a failure, or the member's refutation of either.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Accusation {
    /// When the status changed, on this node's clock.
    pub at: Time,
    /// The new status: `Suspect` or `Failed` for an accusation, `Alive` for a refutation or return, and `Left` for a
    /// graceful leave.
    pub status: Status,
    /// The member's generation at the time of this status change.
    pub generation: u64,
    /// The member's incarnation at the time of this status change.
    pub incarnation: u32,
    /// The id of the peer that suspected the member or declared it failed. `None` if that peer is unknown, or if this
    /// entry is a refutation.
    pub accuser: Option<MemberId>,
    /// The evidence for the accusation. `None` if the accuser gave none, or if this entry is a refutation.
    pub evidence: Option<Evidence>,
}
