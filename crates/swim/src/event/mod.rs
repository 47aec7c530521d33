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
///
/// `Failed`, `Left` and `Restarted` end all earlier conditions of a member, such as being suspected
/// or unreachable. For example, if an unreachable member fails, no `Reachable` follows.
///
/// To keep a copy of the member list, take the members of each `Snapshot` or `Gap`, and store the
/// [`Event::member`] of every event that has one. Handling only `Joined` would miss members,
/// because a member's first event can be `Recovered` or `Restarted`. Drop a member on `Forgotten`
/// or `Removed`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// The current members. This is always the first event of a stream.
    Snapshot(Members),
    /// The reader was too slow and has missed events. Rebuild your state from the members in this
    /// event.
    Gap {
        /// Number of events missed.
        missed: u64,
        /// The current members.
        members: Members,
    },
    /// A new member joined.
    Joined(Member),
    /// A live member changed its address, tags, zone or readiness. Also reports each change of this
    /// node's own status: when it leaves, is evicted, waits to rejoin, or returns.
    Updated(Member),
    /// A member is suspected. It can still refute the suspicion.
    Suspected(Member),
    /// A suspected member is listed as alive again. It has refuted the suspicion, or this node has
    /// stopped verifying a report of its failure.
    Refuted(Member),
    /// A member was declared failed.
    Failed(Member),
    /// A member that was declared failed has rejoined without restarting.
    Recovered(Member),
    /// A member was replaced by a new process with the same name.
    Restarted(Member),
    /// Name conflict: a new process has taken over the name of a live member. Both processes may
    /// still be running.
    NameTaken {
        /// The new process that took over a live member's name.
        member: Member,
        /// The member's old address. Two processes claimed the member's name, and the process at
        /// this address lost.
        from: SocketAddr,
    },
    /// A member's recovery period has ended, so the member may receive application requests again.
    /// The recovery period is a wait that begins when a member rejoins after a failure. See
    /// [`Member::recovering_until`].
    RecoveryEnded(Member),
    /// This node cannot reach a live member. Either the link to the member is broken, or this node
    /// is isolated. The member still counts as alive, but `Member::is_serving` returns false for it
    /// on this node.
    Unreachable(Member),
    /// A member that was unreachable from this node is reachable again.
    Reachable(Member),
    /// The set of peers that cannot reach the given member has changed.
    /// [`Member::unreachable_from`] returns the current set.
    ReachabilityChanged(Member),
    /// A member left, or was evicted by an operator. May follow [`Event::Failed`].
    Left(Member),
    /// A dead member's record was dropped, so the member no longer appears in [`Members`]. A failed
    /// member still counts as missing, until [`Event::Removed`].
    Forgotten(MemberId),
    /// A peer or the state file has reported a failed member that has no record at this node. The
    /// member counts as missing, and the node's `View` lists it. The node reports this event, not
    /// the engine.
    Missing(Name),
    /// The node's `View` no longer lists a member: the member does not count as missing, and its
    /// record is gone or older than `Config::missing_ttl`. The node reports this event, not the
    /// engine.
    Removed(Name),
    /// This node is isolated: it knows of other members, but receives no packets from any of them.
    Isolated,
    /// This node is no longer isolated: it receives packets from other members again.
    Reconnected,
    /// The answer of `Node::doubt` has changed. Call that method for the present doubt. In JSON,
    /// the field `doubt` has the name of the new doubt, or `null`.
    ///
    /// The node reports this event, not the engine. So a doubt that begins while the protocol task
    /// is stalled is reported when that task runs again. A node that stops ends its events instead.
    #[non_exhaustive]
    DoubtChanged {
        // Only a name, because `Doubt` belongs to the node's crate.
        #[doc(hidden)]
        doubt: Option<&'static str>,
    },
    /// A network partition is likely: several members went silent at the same time. Process crashes
    /// are unlikely, because the members' hosts did not answer with "connection refused". A
    /// `Failed` event is also reported for each silent member.
    CutOff {
        /// Number of members that stopped responding at the same time, probably because of a
        /// network partition.
        lost: usize,
        /// Number of live members before the partition, including this node.
        of: usize,
    },
    /// A network partition has healed: members that were cut off are reachable again, and have not
    /// restarted. Also reported when this node regains contact with the cluster after being
    /// isolated. If only one member has returned, its process may have been paused instead.
    Healed {
        /// Number of members that are reachable again.
        returned: usize,
        /// Number of members that became unreachable in the network partition and have not yet
        /// returned.
        missing: usize,
    },
    /// The health level of the cluster has changed.
    HealthChanged {
        /// The previous health level.
        from: HealthLevel,
        /// The cluster's current health, including the new health level.
        health: ClusterHealth,
    },
    /// Early warning: a member (possibly this node) shows signs of degradation and may fail soon.
    /// Membership does not change. The warning is reported once, and lasts until [`Event::Steady`]
    /// is reported for the same member.
    Degrading {
        /// The member that shows signs of degradation.
        member: Member,
        /// The member's early-warning score, 50 to 100. Higher is worse.
        warning: u8,
    },
    /// The early warning of [`Event::Degrading`] has ended: the member has been healthy for ten
    /// protocol periods.
    Steady(Member),
    /// UDP fails between this node and a member, but TCP works. A firewall may block UDP, or the
    /// two nodes may use different IP versions. The member stays alive over TCP. Both nodes report
    /// this event.
    DatagramsLost {
        /// The member that is reachable by TCP but not by UDP.
        member: Member,
        /// True if datagrams are lost only from this node to the member. False if they are lost
        /// from the member to this node, or in both directions.
        outgoing: bool,
    },
    /// This node's large datagrams are being lost, while its small datagrams arrive: the network's
    /// MTU is too small for [`Config::datagram_budget`](crate::Config::datagram_budget). The node
    /// now sends member tables over TCP.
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
    /// This node and at least one peer have different member lists. The comparison covers only
    /// peers that this node has recently heard from.
    Diverged {
        /// Number of peers that have the same member list as this node. Counts only peers that this
        /// node has recently heard from.
        agree: usize,
        /// Number of peers that this node has recently heard from.
        heard: usize,
    },
    /// Another process uses this node's name and has won the name conflict. This node stays out of
    /// the cluster until the winning process has ended. The event contains the winner's member
    /// record.
    Displaced(Member),
    /// Name conflict: a second process is trying to join under the name of a live member. The join
    /// cannot succeed while that member is running. A node reports this event on its first contact
    /// with the second process.
    NameWanted {
        /// The existing member in this name conflict.
        member: Member,
        /// The IP address of the second process, which is trying to join with a name that is
        /// already in use.
        by: IpAddr,
    },
    /// This node has rejoined the cluster after losing a name conflict ([`Event::Displaced`]) or
    /// being evicted by an operator ([`Event::Evicted`]).
    Returned,
    /// An operator evicted this node. It cannot rejoin until the eviction expires.
    Evicted,
    /// A member was declared failed, but this node still receives its packets. The member is either
    /// waiting to rejoin, or unreachable at its advertised address. The event is not repeated while
    /// that process keeps sending.
    StillHeard {
        /// The member that was declared failed but is still sending packets.
        member: Member,
        /// The source IP address of the member's datagrams.
        from: IpAddr,
    },
    /// This node's wall clock differs by more than a minute from the clocks of most peers. Only
    /// peers that have exchanged state with this node are compared.
    ClockDiffers {
        /// The difference between this node's clock and the peers' clocks.
        by: Duration,
        /// True if this node's clock is behind the clocks of most peers, and false if it is ahead.
        behind: bool,
    },
    /// Fast crash detection (`Builder::will`) has wrongly declared this node dead. The feature
    /// detects crashes by watching for closed connections. This node turns the feature off for
    /// itself and keeps running. Peers see a restart, because the node takes a new instance id (the
    /// random id of one process start).
    WillUsed,
    /// This node receives packets from other members, but no member can reach this node at its
    /// advertised address. Check the advertised address and the firewall.
    ///
    /// If this node is declared failed as a result, it waits for an incoming ping before rejoining.
    /// The wait lasts at most ten minutes.
    NotReached {
        /// This node's advertised address.
        address: SocketAddr,
    },
    /// This node was declared failed and is waiting to rejoin. Either its network links are losing
    /// packets, or no member can reach it. The field `wait` says how long the links must stay
    /// healthy before the node rejoins.
    BackingOff {
        /// Why this node was declared failed.
        reason: Reason,
        /// How long this node's network links must stay healthy before the node rejoins the
        /// cluster.
        wait: Duration,
    },
    /// The cluster-wide failure detection parameters have changed. Also reported when this node
    /// joins and adopts the cluster's parameters.
    ParametersChanged {
        /// The failure detector that the cluster now uses.
        detector: Detector,
        /// How long a member may be silent before it is declared failed.
        detection_time: Duration,
        /// The protocol period that the cluster now uses.
        period: Duration,
        /// The member that changed the cluster's failure detection parameters. `None` if the
        /// parameters were never changed, or if this node does not know that member.
        by: Option<Name>,
    },
    /// This node's quorum status has changed, for example from majority to minority. If an expected
    /// cluster size is configured, the event also occurs when the cluster starts or stops exceeding
    /// that size.
    QuorumChanged {
        /// This node's current quorum status, such as majority or minority.
        verdict: QuorumVerdict,
        /// The vote counts on which this node's quorum status is based.
        quorum: QuorumCount,
    },
    /// The result of an attempt to join through a seed.
    Seed {
        /// The address of the seed used in this join attempt.
        address: SocketAddr,
        /// On success, the number of live members that this node now knows, including itself.
        /// Otherwise, the reason why the join failed.
        result: Result<usize, SeedError>,
    },
    /// The result of a census, in which this node asks every live member whether it has the same
    /// member list.
    Census(Census),
    /// This node's graceful leave is complete: enough peers have acknowledged it.
    Departed {
        /// Number of peers that acknowledged this node's graceful leave.
        acknowledged: usize,
    },
    /// An internal queue or table has reached 70 % of its capacity. The event is not repeated until
    /// usage has fallen below 50 %.
    NearlyFull {
        /// The name of the internal queue or table that is nearly full.
        what: &'static str,
        /// The current number of entries in the internal queue or table.
        len: usize,
        /// The capacity of the internal queue or table, in entries.
        bound: usize,
    },
}

/// Defines [`Event::name`] and [`Event::NAMES`] from one list, so that no event is missing in
/// either.
macro_rules! event_names {
    ($($event:pat => $name:literal,)*) => {
        impl Event {
            /// The names of all events.
            pub const NAMES: &[&str] = &[$($name),*];

            /// The name of the event in lower case with underscores, as shown in logs and metrics.
            /// The name is the same in all releases.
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
    Event::Missing(_) => "missing",
    Event::Removed(_) => "removed",
    Event::Isolated => "isolated",
    Event::Reconnected => "reconnected",
    Event::DoubtChanged { .. } => "doubt_changed",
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
    /// Creates [`Event::DoubtChanged`], from the name of the new doubt.
    #[doc(hidden)]
    pub fn doubt_changed(doubt: Option<&'static str>) -> Event {
        Event::DoubtChanged { doubt }
    }

    /// A snapshot of the affected member, taken when the event occurred. `None` if the event does
    /// not carry a `Member` value.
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
        /// Why the seed rejected the join, as text.
        detail: String,
    },
    /// A joining node adopts the cluster's failure detection parameters, but this node does not
    /// support their values. Contains the reason.
    #[error("{0}")]
    Parameters(String),
    /// The process at the address is not a node of this cluster.
    #[error("not a node of this cluster: {0}")]
    Foreign(String),
}
