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
    /// A suspected member has refuted the suspicion, and is alive.
    Refuted(Member),
    /// A member was declared failed.
    Failed(Member),
    /// A member that was declared failed has rejoined without restarting.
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
    /// A member that rejoined after a failure has finished its waiting period, and may receive work again. See
    /// [`Member::recovering_until`].
    RecoveryEnded(Member),
    /// This node cannot reach a live member, either because the link between the two is broken or because this node is
    /// isolated. The member stays alive, but gets no work from this node.
    Unreachable(Member),
    /// A member that was unreachable from this node is reachable again.
    Reachable(Member),
    /// The set of peers that cannot reach the given member has changed. [`Member::unreachable_from`] returns the
    /// current set.
    ReachabilityChanged(Member),
    /// A member left, or was evicted by an operator.
    Left(Member),
    /// A dead member's record was dropped, so the member no longer appears in the member list.
    Forgotten(MemberId),
    /// This node is isolated: it knows of other members, but receives no packets from any of them.
    Isolated,
    /// This node is no longer isolated: it receives packets from other members again.
    Reconnected,
    /// A network partition is likely: several members went silent at the same time, and their hosts did not refuse
    /// connections, as they would after a process crash. A `Failed` event is also reported for each of these members.
    CutOff {
        /// Number of members that went silent together.
        lost: usize,
        /// Number of live members before the partition, including this node.
        of: usize,
    },
    /// A network partition has healed: members that were cut off are reachable again, and have not restarted. Also
    /// reported when this node regains contact with the cluster after being isolated.
    Healed {
        /// Number of members that are reachable again.
        returned: usize,
        /// Number of members that were cut off and have not yet returned.
        missing: usize,
    },
    /// The health level of the cluster has changed.
    HealthChanged {
        /// The previous health level.
        from: HealthLevel,
        /// The current health.
        health: ClusterHealth,
    },
    /// Early warning: a member, or this node, shows signs of degradation and may fail soon. Membership does not change.
    /// The event is not repeated for the member until after [`Event::Steady`].
    Degrading {
        /// The member.
        member: Member,
        /// The member's early-warning score, 50 to 100. Higher is worse.
        warning: u8,
    },
    /// The early warning of [`Event::Degrading`] has ended: the member has been healthy for ten protocol periods.
    Steady(Member),
    /// UDP fails between this node and a member, but TCP works. A firewall may block UDP, or the two nodes may use
    /// different IP versions. The member stays alive over TCP. Both nodes report this event.
    DatagramsLost {
        /// The member.
        member: Member,
        /// True if only the datagrams from this node to the member are lost. False if the loss affects the opposite
        /// direction, or both.
        outgoing: bool,
    },
    /// This node's large datagrams are being lost, while its small datagrams arrive: the network's MTU is too small for
    /// [`Config::datagram_budget`](crate::Config::datagram_budget). The node now sends member tables over TCP.
    LargeDatagramsLost {
        /// The configured maximum size of a datagram, in bytes.
        bytes: usize,
    },
    /// UDP works again between this node and a member, after [`Event::DatagramsLost`].
    DatagramsPass(Member),
    /// This node has the same member list as all peers that it has recently heard from.
    Agreed {
        /// Number of peers that this node has recently heard from.
        heard: usize,
    },
    /// This node's member list differs from that of at least one peer that it has recently heard from.
    Diverged {
        /// Number of peers that have the same member list as this node. Counts only peers that this node has recently
        /// heard from.
        agree: usize,
        /// Number of peers that this node has recently heard from.
        heard: usize,
    },
    /// This node has lost a name conflict, and stays out of the cluster until the other process with its name has
    /// ended. The event contains the member record of that process.
    Displaced(Member),
    /// Name conflict: a second process is trying to join under the name of a live member. The join cannot succeed while
    /// that member is running. A node reports this event on its first contact with the second process.
    NameWanted {
        /// The live member that currently has the name.
        member: Member,
        /// The IP address of the process that wants the name.
        by: IpAddr,
    },
    /// This node has rejoined the cluster after losing a name conflict ([`Event::Displaced`]) or being evicted by an
    /// operator ([`Event::Evicted`]).
    Returned,
    /// An operator evicted this node. It cannot rejoin until the eviction expires.
    Evicted,
    /// This node still receives packets from a member that was declared failed. The member is either waiting to rejoin,
    /// or unreachable at its advertised address. The event is reported only once per instance (process) of the member.
    StillHeard {
        /// The member.
        member: Member,
        /// The source IP address of the member's datagrams.
        from: IpAddr,
    },
    /// This node's wall clock differs by more than a minute from the clocks of most peers. Only peers that have
    /// exchanged state with this node are compared.
    ClockDiffers {
        /// The difference between this node's clock and the peers' clocks.
        by: Duration,
        /// Whether this node's clock is behind.
        behind: bool,
    },
    /// Fast crash detection has wrongly declared this node dead. The node continues with a new instance id, which peers
    /// see as a restart, and turns fast crash detection off for itself.
    WillUsed,
    /// No member can reach this node at its advertised address, although this node still receives their packets. Check
    /// the advertised address and the firewall.
    ///
    /// If this node is declared failed as a result, it delays rejoining until it receives a ping, for at most ten
    /// minutes.
    NotReached {
        /// This node's advertised address.
        address: SocketAddr,
    },
    /// This node was declared failed and is waiting to rejoin. Either its links are losing packets, or no member can
    /// reach the node. The node rejoins once its links have stayed healthy for the time given in `wait`.
    BackingOff {
        /// Why this node was declared failed.
        reason: Reason,
        /// How long this node's links must stay healthy before it rejoins.
        wait: Duration,
    },
    /// The cluster-wide failure detection parameters have changed. Also reported when this node joins and adopts the
    /// cluster's parameters.
    ParametersChanged {
        /// The failure detector.
        detector: Detector,
        /// How long a member may be silent before it is declared failed.
        detection_time: Duration,
        /// The protocol period.
        period: Duration,
        /// The member that changed the parameters. `None` if they were never changed, or if this node does not know
        /// that member.
        by: Option<Name>,
    },
    /// This node's quorum verdict has changed, for example from majority to minority. Also reported when the number of
    /// members rises above the expected cluster size, and when the number falls back to that size.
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
    /// This node's graceful leave is complete: enough peers have acknowledged it.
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

            /// The name of the event in lower case with underscores, as shown in logs and metrics. The name is the same
            /// in all releases.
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
    /// The member that the event is about, as it was when the event occurred. `None` if the event contains no such
    /// member.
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
    /// The seed's address is this node's own address.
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
    /// This node cannot use the cluster's failure detection parameters.
    #[error("{0}")]
    Parameters(String),
    /// The process at the address is not a node of this cluster.
    #[error("not a node of this cluster: {0}")]
    Foreign(String),
}
