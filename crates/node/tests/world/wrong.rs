//! What the oracles report: faults, and the limits of the manual that excuse a history.

/// A ceiling counts the histories among this many.
pub(crate) const COUNTED_HISTORIES: usize = 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Wrong {
    /// A panic, a node that has stopped by itself, or an operation that never ends.
    Broken,
    MembersDiffer,
    ParametersDiffer,
    BansDiffer,
    MapsDiffer,
    /// Events or a watch contradict what a read returns.
    Stream,
    Keys,
    Messages,
    Calls,
    Leave,
    /// A ban, the parameters or a missing member is lost or back.
    FactLost,
    EntryDropped,
    EntryRevived,
    ConfirmedWithoutCopy,
    CompleteWithoutData,
    JobInDoubt,
    JobRunsTwice,
    KeyWithoutJob,
    KeyAtJoiningMember,
    TwoHolders,
    ValueDropped,
    StaleValue,
    NoDoubtBehindCut,
    NoDoubtBehindOneWayCut,
    NoDoubtBehindFirewall,
    NoDoubtAfterStall,
    NoDoubtAfterRestart,
    /// A restarted node is a cluster of one, although a former peer runs within its reach.
    FoundsBesidePeer,
    NeverMeetsPeer,
    DoubtInContact,
    DoubtOfSurvivor,
    DoubtOfRestartedSurvivor,

    // The limits of `crates/node/src/presence/doubt.rs`.
    /// "A side of a partition shrinks to one node."
    LastOfItsSide,
    /// "A firewall rejects packets", and the node has just restarted or rejoined.
    RestartBehindFirewall,
    /// "Several peers were killed together without fast crash detection."
    SurvivorWithoutWills,
    /// "A firewall rejects packets", and the agent has sessions and no fast crash detection.
    SessionsBehindFirewallWithoutWills,
    /// "The node has just been evicted."
    BanEndsBehindCut,
    /// "The node has just woken from a stall."
    OldPacketsAfterStall,
    /// "The node missed the crash" because it was isolated, and still lists the peer as live.
    DeadPeerStaysLive,
    /// "The node missed the crash", because the peer took its will back during a stall or a ban.
    CrashAfterLongStall,
    /// "The node restarts twice without meeting a peer."
    UnsavedRefusal,

    // The limits of `docs/run.md`.
    /// "A peer that has left gracefully is not saved", with one exception.
    FoundsBesidePeerThatLeft,
    /// "The members need a common seed."
    NoCommonSeed,
    /// A node without another running seed "starts a new cluster", and "runs every job".
    FounderRunsEveryJob,

    // The limits of `docs/state.md`.
    /// A member that has missed a forgotten deletion, or an old host, brings the entry back.
    ForgottenDeletion,
    /// Only an absent file had the entry, while the cluster forgot deletions.
    EntrySetAside,
    /// An old file brings back an entry that it got while its node lacked the cluster's data.
    UndatedEntry,

    // `docs/known-faults.md`.
    /// Failed probes lengthen the period of `lifeguard`, but not the timeouts of contact.
    DoubtInContactWithLifeguard,
}

impl Wrong {
    /// Whether the manual excuses it.
    pub(crate) fn is_limit(self) -> bool {
        self >= Wrong::LastOfItsSide
    }

    /// How many of [`COUNTED_HISTORIES`] may show it: about twice as many as do.
    pub(crate) fn ceiling(self) -> usize {
        match self {
            _ if !self.is_limit() => 0,
            Wrong::ForgottenDeletion => 40,
            Wrong::NoCommonSeed | Wrong::SurvivorWithoutWills => 14,
            Wrong::EntrySetAside | Wrong::FoundsBesidePeerThatLeft => 6,
            _ => 3,
        }
    }
}
