//! Events: what the engine reports to its driver.

pub(crate) mod census;
#[cfg(feature = "serde")]
mod serialize;
mod text;

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use headcount_health::{ClusterHealth, HealthLevel, QuorumCount, QuorumVerdict};
use headcount_state::{MemberId, Name, Reason};
use headcount_wire::RefuseCode;

use crate::config::Detector;
use crate::event::census::Census;
use crate::member::{Member, Members};

/// Something that has happened to the cluster or to this node. Events are reported in order.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// The current members. This is always the first event of a stream.
    Snapshot(Members),
    /// The reader was too slow and has missed events. Rebuild your state from the members in this event.
    Gap {
        /// Number of events missed.
        missed: u64,
        /// The current members.
        members: Members,
    },
    /// A new member joined.
    Joined(Member),
    /// A member changed its address, tags, zone or readiness.
    Updated(Member),
    /// A member is suspected. It can still refute the suspicion.
    Suspected(Member),
    /// A suspected member is alive.
    Refuted(Member),
    /// A member was declared failed.
    Failed(Member),
    /// A failed member is back, as the same process.
    Recovered(Member),
    /// A member was replaced by a new process with the same name.
    Restarted(Member),
    /// Name conflict: a new process has taken over the name of a live member. Both processes may still be running.
    NameTaken {
        /// The member record of the process that now has the name.
        member: Member,
        /// The address of the process that previously had the name.
        from: SocketAddr,
    },
    /// A member that returned after a failure has finished its waiting time, and may get work again. See
    /// [`Member::recovering_until`].
    RecoveryEnded(Member),
    /// This node cannot reach a live member, either because the link between the two is broken or because this node is
    /// isolated. The member stays alive, but gets no work from this node.
    Unreachable(Member),
    /// This node reaches the member again.
    Reachable(Member),
    /// The set of members that cannot reach this member has changed. [`Member::unreachable_from`]
    /// has the current set.
    ReachabilityChanged(Member),
    /// A member left, or was evicted by an operator.
    Left(Member),
    /// The record of a dead member was dropped. The member is no longer shown.
    Forgotten(MemberId),
    /// This node knows other members but hears none of them.
    Isolated,
    /// This node hears other members again after an isolation.
    Reconnected,
    /// Several members were lost together, and none of their ports refused connections. That suggests a network
    /// partition. A `Failed` event is also reported for each member.
    CutOff {
        /// Number of members lost.
        lost: usize,
        /// Number of members before the loss, including this node.
        of: usize,
    },
    /// A network partition has healed: lost members are back as the same processes. After an
    /// isolation of this node, all members are back.
    Healed {
        /// Number of members that returned.
        returned: usize,
        /// Number of lost members that are still missing.
        missing: usize,
    },
    /// The health level of the cluster has changed.
    HealthChanged {
        /// The level before.
        from: HealthLevel,
        /// The current health.
        health: ClusterHealth,
    },
    /// Early warning: a member, or this node, is strained and may fail soon. Membership does not change. The event is
    /// not repeated for the member until after [`Event::Steady`].
    Degrading {
        /// The member.
        member: Member,
        /// The member's early-warning score, 50 to 100. Higher is worse.
        warning: u8,
    },
    /// The early warning of [`Event::Degrading`] has ended: the member has been healthy for ten protocol periods.
    Steady(Member),
    /// UDP fails between this node and a member, but TCP works. A firewall may block UDP, or the two may use different
    /// IP versions. The member stays alive over TCP. Both nodes report this event.
    DatagramsLost {
        /// The member.
        member: Member,
        /// True if only the datagrams from this node to the member are lost. False if the loss affects the opposite
        /// direction, or both.
        outgoing: bool,
    },
    /// Large datagrams of this node get lost, and small ones arrive. The network has a smaller MTU than
    /// [`Config::datagram_budget`](crate::Config::datagram_budget) needs. Tables then go by stream.
    LargeDatagramsLost {
        /// The configured maximum size of a datagram, in bytes.
        bytes: usize,
    },
    /// Datagrams pass between this node and a member again.
    DatagramsPass(Member),
    /// All recently contacted peers have the same view as this node.
    Agreed {
        /// Number of peers that this node has recently heard from.
        heard: usize,
    },
    /// Some recently contacted peers have a different view than this node.
    Diverged {
        /// Number of peers with the same view.
        agree: usize,
        /// Number of recently contacted peers.
        heard: usize,
    },
    /// Name conflict: another process, given in this event, holds this node's name. This node stays out of the cluster
    /// until that process has ended.
    Displaced(Member),
    /// Name conflict: a second process wants the name of a live member, and cannot join until that member has ended.
    /// Each node reports this when the second process first contacts it.
    NameWanted {
        /// The member.
        member: Member,
        /// The IP address of the process that wants the name.
        by: IpAddr,
    },
    /// This node is a member again after it was displaced or evicted.
    Returned,
    /// An operator evicted this node. It cannot rejoin until the eviction expires.
    Evicted,
    /// This node still receives packets from a member that was declared failed. The member is either waiting to rejoin,
    /// or unreachable at its advertised address. Reported once for each process.
    StillHeard {
        /// The member.
        member: Member,
        /// The source IP address of the member's datagrams.
        from: IpAddr,
    },
    /// This node's wall clock differs by more than a minute from the clocks of most peers that it has synchronized
    /// with.
    ClockDiffers {
        /// The difference between this node's clock and the peers' clocks.
        by: Duration,
        /// Whether this node's clock is behind.
        behind: bool,
    },
    /// Fast crash detection has wrongly declared this node dead. The node continues with a new instance id, which peers
    /// see as a restart, and turns fast crash detection off for itself.
    WillUsed,
    /// This node receives packets from other members, but none of them can reach its advertised address. If they
    /// declare this node failed, it rejoins once a ping arrives, or tries again after ten minutes.
    NotReached {
        /// This node's advertised address.
        address: SocketAddr,
    },
    /// Rejoin back-off: this node was declared failed, and its link is lossy or no member reaches it.
    /// It rejoins once its links have been good for `wait`.
    BackingOff {
        /// Why this node was declared failed.
        reason: Reason,
        /// How long this node's links must stay healthy before it rejoins.
        wait: Duration,
    },
    /// The cluster has new parameters, or this node has joined and adopted those of the cluster.
    ParametersChanged {
        /// The failure detector.
        detector: Detector,
        /// The detection time.
        detection_time: Duration,
        /// The protocol period.
        period: Duration,
        /// The member that changed the parameters. `None` if they were never changed, or if this node does not know
        /// that member.
        by: Option<Name>,
    },
    /// This node's quorum verdict has changed, for example from majority to minority. Also reported when the number of
    /// members exceeds the expected size, or returns to it.
    QuorumChanged {
        /// The current verdict.
        verdict: QuorumVerdict,
        /// The vote counts on which the verdict is based.
        quorum: QuorumCount,
    },
    /// The result of an attempt to join through a seed.
    Seed {
        /// The seed.
        address: SocketAddr,
        /// The number of live members that this node now knows, including itself, or the reason for
        /// the failure.
        result: Result<usize, SeedError>,
    },
    /// The result of a census.
    Census(Census),
    /// Enough peers have acknowledged that this node leaves.
    Departed {
        /// Number of peers that acknowledged.
        acknowledged: usize,
    },
    /// An internal queue or table has reached 70 % of its capacity. The event is not repeated until usage has fallen
    /// below 50 %.
    NearlyFull {
        /// The name of the queue or table.
        what: &'static str,
        /// Number of entries.
        len: usize,
        /// Maximum number of entries.
        bound: usize,
    },
}

/// Defines [`Event::name`] and [`Event::NAMES`] from one list, so that no event is missing in either.
macro_rules! event_names {
    ($($event:pat => $name:literal,)*) => {
        impl Event {
            /// The names of all events.
            pub const NAMES: &[&str] = &[$($name),*];

            /// The name of the event in lower case with underscores, as shown in logs and metrics. Stable.
            pub fn name(&self) -> &'static str {
                match self {
                    $($event => $name,)*
                }
            }
        }
    };
}

event_names! {
    Event::Snapshot(_) => "snapshot",
    Event::Gap { .. } => "gap",
    Event::Joined(_) => "joined",
    Event::Updated(_) => "updated",
    Event::Suspected(_) => "suspected",
    Event::Refuted(_) => "refuted",
    Event::Failed(_) => "failed",
    Event::Recovered(_) => "recovered",
    Event::Restarted(_) => "restarted",
    Event::NameTaken { .. } => "name_taken",
    Event::RecoveryEnded(_) => "recovery_ended",
    Event::Unreachable(_) => "unreachable",
    Event::Reachable(_) => "reachable",
    Event::ReachabilityChanged(_) => "reachability_changed",
    Event::Left(_) => "left",
    Event::Forgotten(_) => "forgotten",
    Event::Isolated => "isolated",
    Event::Reconnected => "reconnected",
    Event::CutOff { .. } => "cut_off",
    Event::Healed { .. } => "healed",
    Event::HealthChanged { .. } => "health_changed",
    Event::Degrading { .. } => "degrading",
    Event::Steady(_) => "steady",
    Event::DatagramsLost { .. } => "datagrams_lost",
    Event::DatagramsPass(_) => "datagrams_pass",
    Event::Agreed { .. } => "agreed",
    Event::Diverged { .. } => "diverged",
    Event::Displaced(_) => "displaced",
    Event::NameWanted { .. } => "name_wanted",
    Event::Returned => "returned",
    Event::Evicted => "evicted",
    Event::StillHeard { .. } => "still_heard",
    Event::ClockDiffers { .. } => "clock_differs",
    Event::LargeDatagramsLost { .. } => "large_datagrams_lost",
    Event::NotReached { .. } => "not_reached",
    Event::WillUsed => "will_used",
    Event::BackingOff { .. } => "backing_off",
    Event::ParametersChanged { .. } => "parameters_changed",
    Event::QuorumChanged { .. } => "quorum_changed",
    Event::Seed { .. } => "seed",
    Event::Census(_) => "census",
    Event::Departed { .. } => "departed",
    Event::NearlyFull { .. } => "nearly_full",
}

impl Event {
    /// The member that the event is about, as it was at that moment.
    pub fn member(&self) -> Option<&Member> {
        match self {
            Event::Joined(member)
            | Event::Updated(member)
            | Event::Suspected(member)
            | Event::Refuted(member)
            | Event::Failed(member)
            | Event::Recovered(member)
            | Event::Restarted(member)
            | Event::RecoveryEnded(member)
            | Event::Unreachable(member)
            | Event::Reachable(member)
            | Event::ReachabilityChanged(member)
            | Event::Left(member)
            | Event::Displaced(member)
            | Event::NameTaken { member, .. }
            | Event::NameWanted { member, .. }
            | Event::StillHeard { member, .. }
            | Event::Degrading { member, .. }
            | Event::DatagramsLost { member, .. }
            | Event::DatagramsPass(member)
            | Event::Steady(member) => Some(member),
            _ => None,
        }
    }
}

/// Why an attempt to join through a seed failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SeedError {
    /// The connection was refused.
    #[error("connection refused: nothing listens there; check the address, or start the seed")]
    Refused,
    /// The address is this node's own.
    #[error("this is the address of the node itself; use another member as a seed")]
    Myself,
    /// The seed shares no encryption key with this node.
    #[error("no common key: {0}")]
    NoCommonKey(String),
    /// There was no answer in time, or the connection broke.
    #[error("no answer: {0}")]
    Unreachable(String),
    /// The seed answered, but rejected the join.
    #[error("the seed refused: {detail}")]
    Rejected {
        /// The reason for the rejection, as a code.
        code: RefuseCode,
        /// The reason as text.
        detail: String,
    },
    /// This node cannot use the parameters of the cluster.
    #[error("{0}")]
    Parameters(String),
    /// The process at the address is not a node of this cluster.
    #[error("not a node of this cluster: {0}")]
    Foreign(String),
}
