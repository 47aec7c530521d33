//! An entry in the history of a member's suspicions and failures.

use headcount_state::{Evidence, MemberId, Status, Time};

/// One status change in a member's failure history. The change is either an accusation or a later
/// outcome. An accusation means that the member was suspected or declared failed. An outcome is a
/// refutation, a rejoin or a graceful leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Accusation {
    /// When the member's status changed, on this node's clock.
    pub at: Time,
    /// The member's new status. `Suspect` or `Failed` means that a peer accused the member. `Alive`
    /// means that the member refuted the accusation or rejoined. `Left` means that the member left
    /// gracefully.
    pub status: Status,
    /// The member's generation number when its status changed. The generation increases each time
    /// the member restarts or rejoins.
    pub generation: u64,
    /// The member's SWIM incarnation number when its status changed.
    pub incarnation: u32,
    /// The id of the peer that suspected the member or declared it failed. `None` if that peer is
    /// unknown. This type also records a member's recovery, in which case the field is always
    /// `None`.
    pub accuser: Option<MemberId>,
    /// The evidence for suspecting the member or declaring it failed. `None` if the accuser gave no
    /// evidence. This type also records a member's recovery, in which case the field is always
    /// `None`.
    pub evidence: Option<Evidence>,
}
