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
    /// The members when a stream of events begins: always its first event. Streams report it, the engine
    /// does not.
    Snapshot(Members),
    /// The reader of a stream of events was too slow and missed some. Continue from these members. Streams
    /// report it, the engine does not.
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
    /// Name conflict: another process took the name of a member that was alive and knew of it. Both may
    /// still run.
    NameTaken {
        /// The member, as the process that has the name now.
        member: Member,
        /// The address of the process that had it.
        from: SocketAddr,
    },
    /// The recovery of a member has ended, so it may get work again. See
    /// [`Member::recovering_until`].
    RecoveryEnded(Member),
    /// This node cannot reach the member, though others can, or it cannot reach any member. The
    /// member stays alive, but gets no work from this node.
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
    /// Several members were lost together, and none of their ports refused connections. That
    /// suggests a network partition. Each of them also has its own `Failed`.
    CutOff {
        /// Number of members lost.
        lost: usize,
        /// Number of members before, including this node.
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
    /// Early warning: a member, or this node, is strained and may fail soon. Membership does not
    /// change. Reported by each node that receives the warning, once until the member is steady
    /// again.
    Degrading {
        /// The member.
        member: Member,
        /// How strained the member is, in percent: at least 50.
        warning: u8,
    },
    /// A degrading member has not been strained for ten periods.
    Steady(Member),
    /// No datagram passes between this node and a member, and streams do: a firewall blocks UDP, or the two
    /// use different families of addresses. The member stays alive by its streams. Both sides report this.
    DatagramsLost {
        /// The member.
        member: Member,
        /// Whether only the datagrams of this node get lost. False: at least those of the member do.
        outgoing: bool,
    },
    /// Large datagrams of this node get lost, and small ones arrive. The network has a smaller MTU than
    /// [`Config::datagram_budget`](crate::Config::datagram_budget) needs. Tables then go by stream.
    LargeDatagramsLost {
        /// The largest size of a datagram.
        bytes: usize,
    },
    /// Datagrams pass between this node and a member again.
    DatagramsPass(Member),
    /// All peers heard lately have the same view as this node.
    Agreed {
        /// Number of these peers.
        heard: usize,
    },
    /// Some peers heard lately have another view than this node.
    Diverged {
        /// Number of peers with the same view.
        agree: usize,
        /// Number of peers heard lately.
        heard: usize,
    },
    /// Name conflict: this live member is another process with this node's name. This node is no member until
    /// that process is dead.
    Displaced(Member),
    /// Name conflict: another live process has the name of this member. It is no member until this one is
    /// dead. Each node reports this when that process first calls it.
    NameWanted {
        /// The member.
        member: Member,
        /// The host of the other process.
        by: IpAddr,
    },
    /// This node is a member again after it was displaced or evicted.
    Returned,
    /// An operator evicted this node. It cannot rejoin until the eviction expires.
    Evicted,
    /// This node hears a member that failed. The process waits to rejoin, or nobody reaches it at its
    /// advertised address. Reported once for each process.
    StillHeard {
        /// The member.
        member: Member,
        /// The host from which its datagrams come.
        from: IpAddr,
    },
    /// The clock of this node differs by more than a minute from those of most peers with which it exchanged
    /// tables. One of them is wrong.
    ClockDiffers {
        /// By how much.
        by: Duration,
        /// Whether this node's clock is behind.
        behind: bool,
    },
    /// This node runs, but was declared dead with its own will. It goes on under another instance, which others see as a
    /// restart, and gives no more wills.
    WillUsed,
    /// No member reaches this node at its advertised address, though this node hears them. If they declare it
    /// failed, it rejoins once a ping arrives, or tries again after ten minutes.
    NotReached {
        /// The address.
        address: SocketAddr,
    },
    /// Rejoin back-off: this node was declared failed, and its link is lossy or no member reaches it.
    /// It rejoins once its links have been good for `wait`.
    BackingOff {
        /// Why it was declared failed.
        reason: Reason,
        /// How long its links must be good.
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
        /// The member that changed them. `None`: unchanged since the cluster started, or the member is
        /// unknown here.
        by: Option<Name>,
    },
    /// This node is now on another side of a majority than before, or the number of members has
    /// risen above the expected size or fallen back to it.
    QuorumChanged {
        /// The current verdict.
        verdict: QuorumVerdict,
        /// The votes behind it.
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
    /// A bounded part of the engine is 70 % full. Reported once until it is less than half full.
    NearlyFull {
        /// Name of the part.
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
    /// The process at the address has no key of this node.
    #[error("no common key: {0}")]
    NoCommonKey(String),
    /// There was no answer in time, or the connection broke.
    #[error("no answer: {0}")]
    Unreachable(String),
    /// The seed refused.
    #[error("the seed refused: {detail}")]
    Rejected {
        /// The kind of reason.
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
