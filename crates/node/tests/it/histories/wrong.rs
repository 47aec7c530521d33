//! The ways in which a node's doubt can contradict a history.

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Wrong {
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

    // The known limits follow.
    /// The node lost the running peer while it still had others.
    LastOfItsSide,
    /// This process has never reached the peer, so it cannot tell the firewall from a closed port.
    RestartBehindFirewall,
    /// An isolated node without wills trusts no refusal, because a firewall may have sent it.
    SurvivorWithoutWills,
    /// The state file drops a peer that leaves, so a node without seeds waits to be found by that peer.
    FoundsBesidePeerThatLeft,
}

impl Wrong {
    /// Known limits are counted, but do not fail the test.
    pub(super) fn is_known_limit(self) -> bool {
        self >= Wrong::LastOfItsSide
    }
}
