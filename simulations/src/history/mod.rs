//! What was done to a cluster, and how its nodes reacted. The timeline of `headcount sim run`
//! tells this history.
//!
//! Events are summed up as they happen, so a history grows with the number of faults and members,
//! and not with the number of events. Nodes are given by their numbers.

mod causes;
mod collector;
pub(crate) mod timeline;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use headcount_state::Time;

pub(crate) use causes::Evidence;
pub(crate) use collector::{Collector, Phase};

/// The history of a run.
#[derive(Clone, Debug)]
pub(crate) struct History {
    /// In order of time. The first is the start of the cluster.
    pub(crate) episodes: Vec<Episode>,
    /// Which views are equal now; `None` if the views have not converged.
    pub(crate) agreement: Option<Agreement>,
}

/// What an episode begins with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Origin {
    /// The first nodes start.
    Start,
    /// The fault with this number begins.
    Fault(usize),
    /// The fault with this number ends.
    FaultEnd(usize),
    /// A proxy closes connections: an index into `wills.hang_ups`.
    HangUp(usize),
}

/// One thing that was done to the cluster, and its consequences. All steps of a repeated fault are
/// one episode.
#[derive(Clone, Debug)]
pub(crate) struct Episode {
    /// What was done.
    pub(crate) origin: Origin,
    /// The time of the first step.
    pub(crate) at: Time,
    /// The time of the last step.
    pub(crate) last_step_at: Time,
    /// How often the fault struck.
    pub(crate) strikes: u64,
    /// The affected nodes. Empty if the fault singles out none.
    pub(crate) nodes: BTreeSet<usize>,
    /// The nodes on each side of a partition.
    pub(crate) sides: Vec<BTreeSet<usize>>,
    /// How many processes started.
    pub(crate) starts: u64,
    /// How many processes crashed.
    pub(crate) crashes: u64,
    /// How many processes began to leave.
    pub(crate) leaves: u64,
    /// What the nodes reported.
    pub(crate) reactions: BTreeMap<Topic, Reaction>,
    /// When the views last became equal; `None` if they never differed, or still did at the next
    /// episode.
    pub(crate) convergence: Option<Convergence>,
}

/// What the reports of a reaction have in common.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Topic {
    /// What was reported.
    pub(crate) change: Change,
    /// Why a running member was declared failed. `None` for a stopped member, and for other
    /// changes.
    pub(crate) why: Option<Why>,
    /// The kinds of the faults that explain such a failure equally well. Empty unless they affect
    /// the member or the reporting node in particular.
    pub(crate) kinds: BTreeSet<&'static str>,
    /// The member's side, if it was declared failed behind a partition.
    pub(crate) side: Option<usize>,
}

impl Topic {
    /// A change without an explanation.
    fn of(change: Change) -> Topic {
        Topic { change, why: None, kinds: BTreeSet::new(), side: None }
    }
}

/// What a node reports about a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Change {
    /// The member is suspected.
    Suspected,
    /// The member is no longer suspected.
    Refuted,
    /// The node cannot reach the live member.
    Unreachable,
    /// The member was declared failed.
    Failed,
    /// The failed member is back, with the same process.
    Recovered,
    /// The member left.
    Left,
    /// The first process of a node has joined. Only nodes that started earlier count.
    Joined,
    /// A later process of a node has joined. Only nodes that started earlier count.
    Restarted,
}

impl Change {
    fn is_return(self) -> bool {
        matches!(self, Change::Refuted | Change::Recovered)
    }
}

/// How a fault relates to a report about a running member, from the weakest explanation to the
/// strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Why {
    /// No recent fault can explain the report.
    NoFault,
    /// The fault affects other nodes or links.
    OtherNodes,
    /// The fault affects all nodes.
    AllNodes,
    /// The fault affects the reporting node.
    Observer,
    /// The fault affects the member.
    Member,
    /// A partition separates the member from the reporting node.
    Partition,
}

/// The sum of the reports with one topic.
#[derive(Clone, Debug)]
pub(crate) struct Reaction {
    /// The members that were reported, each with its highest generation and incarnation.
    pub(crate) members: BTreeMap<usize, (u64, u32)>,
    /// The nodes that reported them.
    pub(crate) observers: BTreeSet<usize>,
    /// The number of reports.
    pub(crate) reports: u64,
    /// The number of such versions that were reported, over all members.
    pub(crate) versions: u64,
    /// The time of the first report.
    pub(crate) first_at: Time,
    /// The time of the last report.
    pub(crate) last_at: Time,
    /// The shortest time from a step of the episode to a report about that step.
    pub(crate) delay_min: Duration,
    /// The longest such time.
    pub(crate) delay_max: Duration,
}

/// A sample that found equal views after they had differed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Convergence {
    /// The time of the sample.
    pub(crate) at: Time,
    /// The time since the episode's latest step.
    pub(crate) delay: Duration,
    /// Which views were equal.
    pub(crate) agreement: Agreement,
}

/// Which views are equal, and hold the right members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Agreement {
    /// Those of all running nodes.
    All,
    /// Those within each side of a partition.
    EachSide,
    /// Those of the nodes that no fault impairs.
    Healthy,
}
