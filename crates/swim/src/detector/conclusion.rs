//! What the detector tells the engine.

use std::time::Duration;

use headcount_state::{MemberId, Reason, Update};

/// What the detector concluded, for the engine to apply.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Conclusion {
    /// A member is suspect or failed. Applied to the table and gossiped.
    Claim(Update),
    /// A member is shown as suspect while a claim of its death is verified.
    Verifying(MemberId),
    /// The verification of a claim that a member is dead has ended, and the claim is not accepted.
    Dismissed(MemberId),
    /// This node cannot reach a live member.
    Unreachable(MemberId),
    /// This node reaches a member again.
    Reachable(MemberId),
    /// Another set of members says that it cannot reach this one.
    ReportersChanged(MemberId),
    /// This node tells the cluster which members it cannot reach.
    Report(Vec<MemberId>),
    /// This node was declared failed and waits before it rejoins.
    BackOff {
        /// The claim of its failure.
        claim: Update,
        /// Why it was declared failed.
        reason: Reason,
        /// How long its links must be good before it rejoins.
        wait: Duration,
    },
    /// This node rejoins after a back-off.
    Rejoin,
    /// Flap damping may have begun or ended, which changes the serving state that this node
    /// publishes.
    PublishServing,
    /// No member reaches this node, though it hears them.
    NotReached,
    /// The process that had this newcomer's name is gone.
    NameIsFree,
}
