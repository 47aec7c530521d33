//! The faults of a scenario.

/// Declares faults that affect nodes for a time: the fields of each, and the ones that all have.
macro_rules! node_faults {
    ($(
        $(#[$meta:meta])*
        $name:ident { $($(#[$field_meta:meta])* $field:ident: $type:ty,)* }
    )*) => {$(
        $(#[$meta])*
        #[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
        #[serde(deny_unknown_fields)]
        pub struct $name {
            /// When it begins.
            #[serde(with = "duration")]
            pub at: Duration,
            /// When it ends. Default: with the scenario.
            #[serde(default, with = "duration::option", skip_serializing_if = "is_default")]
            pub until: Option<Duration>,
            /// The affected nodes, by label.
            #[serde(default, skip_serializing_if = "is_default")]
            pub nodes: Vec<String>,
            /// How many more running nodes to pick at random.
            #[serde(default, skip_serializing_if = "is_default")]
            pub random: usize,
            $($(#[$field_meta])* pub $field: $type,)*
        }
    )*};
}

mod churn;
mod extra;
mod link;
mod operator;
mod process;
pub(super) mod read;
mod targets;

use std::time::Duration;

use serde::{Deserialize, Serialize, Serializer};

use crate::scenario::write::is_default;
use crate::util::duration;

pub use churn::ChurnFault;
pub use extra::{ExtraFault, ExtraFaultKind};
pub use link::{
    BlockFault, DelayFault, GilbertFault, LatencyFault, MtuFault, PartitionFault, RateFault,
    ReorderFault, StreamFault, StreamTrouble,
};
pub use operator::{SeedsFault, UpdateFault, WriteFault};
pub use process::{ClockFault, FreezeFault, RestartFault, SlowFault};
use targets::owned;
pub use targets::{Direction, FrozenTimers, Protocol, Targets};

/// One thing that goes wrong (or right again). Times count from the start of the scenario.
///
/// Faults of links affect all nodes if they name none and pick none at random.
///
/// Overlapping faults add up, and each ends at its own time. Of two clock drifts, the later one
/// applies.
///
/// In a file, `kind` is the name of the variant in snake case, or an [`ExtraFaultKind`]. The
/// commands of `headcount local` are accepted too:
///
/// | `kind` | means |
/// |---|---|
/// | `kill` | `crash` |
/// | `power-off` | `crash` with `silent = true` |
/// | `pause` | `freeze` |
/// | `add` | `join`, by default of one node |
/// | `tag` | `update` |
/// | `drain`, `undrain` | an `update` of `serving` |
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
// With `remote`, the derives become functions that the two traits call for all variants but `Extra`.
// An untagged variant would replace every error by "did not match any variant".
#[serde(remote = "Self", tag = "kind", rename_all = "snake_case", deny_unknown_fields)]
pub enum Fault {
    /// Processes crash.
    Crash {
        /// When.
        #[serde(with = "duration")]
        at: Duration,
        /// The nodes, by label.
        #[serde(default, skip_serializing_if = "is_default")]
        nodes: Vec<String>,
        /// How many more running nodes to pick at random.
        #[serde(default, skip_serializing_if = "is_default")]
        random: usize,
        /// The whole host is gone: connection attempts time out instead of being refused.
        #[serde(default, skip_serializing_if = "is_default")]
        silent: bool,
    },
    /// Processes restart without their memory. Running ones crash first.
    Restart(RestartFault),
    /// Processes leave, and stop once enough peers have acknowledged it.
    Leave {
        /// When.
        #[serde(with = "duration")]
        at: Duration,
        /// The nodes, by label.
        #[serde(default, skip_serializing_if = "is_default")]
        nodes: Vec<String>,
        /// How many more running nodes to pick at random.
        #[serde(default, skip_serializing_if = "is_default")]
        random: usize,
        /// How long they wait for acknowledgements. Default 10 s.
        #[serde(with = "duration", default = "leave_deadline")]
        deadline: Duration,
    },
    /// More nodes start, and join through the seeds.
    Join {
        /// When.
        #[serde(with = "duration")]
        at: Duration,
        /// How many.
        count: usize,
    },
    /// A name conflict: another process starts under the name of each node, on another host.
    Namesake {
        /// When.
        #[serde(with = "duration")]
        at: Duration,
        /// The nodes whose names are taken, by label.
        nodes: Vec<String>,
        /// The other process resumes from a snapshot that was taken when the first one started:
        /// both have the same life.
        #[serde(default, skip_serializing_if = "is_default")]
        snapshot: bool,
    },
    /// The network splits into sides.
    Partition(PartitionFault),
    /// A one-way cut: messages from `from` to `to` are dropped. A side left out means all nodes.
    Cut {
        /// When.
        #[serde(with = "duration")]
        at: Duration,
        /// When it heals. Default: never.
        #[serde(default, with = "duration::option", skip_serializing_if = "is_default")]
        until: Option<Duration>,
        /// The senders, by label.
        #[serde(default, skip_serializing_if = "is_default")]
        from: Option<Vec<String>>,
        /// The receivers, by label.
        #[serde(default, skip_serializing_if = "is_default")]
        to: Option<Vec<String>>,
    },
    /// Datagrams are lost, on top of the network's own loss.
    Loss(RateFault),
    /// Datagrams are lost in bursts.
    Gilbert(GilbertFault),
    /// Datagrams arrive twice, the copy later.
    Duplicate(RateFault),
    /// Datagrams arrive with one random bit flipped.
    Corrupt(RateFault),
    /// Packets over an MTU are dropped.
    Mtu(MtuFault),
    /// A packet filter blocks a protocol.
    Block(BlockFault),
    /// A constant delay, both ways.
    Delay(DelayFault),
    /// Processes freeze.
    Freeze(FreezeFault),
    /// Additional latency, drawn from a distribution.
    Latency(LatencyFault),
    /// Some datagrams are held back, so that later ones overtake them.
    Reorder(ReorderFault),
    /// Streams stall, break or are refused.
    Streams(StreamFault),
    /// Processes are slow.
    Slow(SlowFault),
    /// Clocks jump or drift.
    Clock(ClockFault),
    /// Nodes join, leave, crash and restart, one after another.
    Churn(ChurnFault),
    /// Nodes change their own attributes.
    Update(UpdateFault),
    /// Nodes write keys that all others read.
    Write(WriteFault),
    /// Nodes get other seeds.
    Seeds(SeedsFault),
    /// Address translation, a firewall, a link between sites, or a rolling deploy.
    #[serde(skip)]
    Extra(ExtraFault),
}

impl Serialize for Fault {
    fn serialize<S: Serializer>(&self, output: S) -> Result<S::Ok, S::Error> {
        match self {
            Fault::Extra(fault) => fault.serialize(output),
            _ => Fault::serialize(self, output),
        }
    }
}

fn leave_deadline() -> Duration {
    Duration::from_secs(10)
}

/// The fields that most faults have.
struct Common<'a> {
    at: Duration,
    until: Option<Duration>,
    nodes: &'a [String],
    random: usize,
}

impl Fault {
    /// Processes that crash at `at`.
    pub fn crash(at: Duration, targets: Targets) -> Fault {
        let Targets { nodes, random } = targets;
        Fault::Crash { at, nodes, random, silent: false }
    }

    /// Processes that restart at `at`, at their old addresses.
    pub fn restart(at: Duration, targets: Targets) -> Fault {
        let Targets { nodes, random } = targets;
        Fault::Restart(RestartFault { at, nodes, random, ..RestartFault::default() })
    }

    /// Processes that leave at `at`.
    pub fn leave(at: Duration, targets: Targets) -> Fault {
        let Targets { nodes, random } = targets;
        Fault::Leave { at, nodes, random, deadline: leave_deadline() }
    }

    /// Processes that are frozen from `at` to `until`, with their timers.
    pub fn freeze(at: Duration, until: Duration, targets: Targets) -> Fault {
        Fault::Freeze(FreezeFault::new(at, until, targets))
    }

    /// A partition from `at` to `until`.
    pub fn partition(at: Duration, until: Duration, sides: &[&[&str]]) -> Fault {
        let sides = sides.iter().map(|labels| owned(labels)).collect();
        let until = Some(until);
        Fault::Partition(PartitionFault { at, until, sides, ..PartitionFault::default() })
    }

    fn common(&self) -> Common<'_> {
        let (at, until, nodes, random) = match self {
            Fault::Crash { at, nodes, random, .. }
            | Fault::Restart(RestartFault { at, nodes, random, .. })
            | Fault::Leave { at, nodes, random, .. }
            | Fault::Seeds(SeedsFault { at, nodes, random, .. }) => (at, None, &nodes[..], *random),
            Fault::Namesake { at, nodes, .. } => (at, None, &nodes[..], 0),
            Fault::Join { at, .. } => (at, None, &[][..], 0),
            Fault::Partition(PartitionFault { at, until, .. }) | Fault::Cut { at, until, .. } => {
                (at, *until, &[][..], 0)
            }
            Fault::Freeze(FreezeFault { at, until, nodes, random, .. }) => {
                (at, Some(*until), &nodes[..], *random)
            }
            Fault::Churn(ChurnFault { at, until, nodes, .. }) => (at, Some(*until), &nodes[..], 0),
            Fault::Loss(RateFault { at, until, nodes, random, .. })
            | Fault::Duplicate(RateFault { at, until, nodes, random, .. })
            | Fault::Corrupt(RateFault { at, until, nodes, random, .. })
            | Fault::Gilbert(GilbertFault { at, until, nodes, random, .. })
            | Fault::Mtu(MtuFault { at, until, nodes, random, .. })
            | Fault::Block(BlockFault { at, until, nodes, random, .. })
            | Fault::Delay(DelayFault { at, until, nodes, random, .. })
            | Fault::Latency(LatencyFault { at, until, nodes, random, .. })
            | Fault::Reorder(ReorderFault { at, until, nodes, random, .. })
            | Fault::Streams(StreamFault { at, until, nodes, random, .. })
            | Fault::Slow(SlowFault { at, until, nodes, random, .. })
            | Fault::Clock(ClockFault { at, until, nodes, random, .. })
            | Fault::Update(UpdateFault { at, until, nodes, random, .. })
            | Fault::Write(WriteFault { at, until, nodes, random, .. })
            | Fault::Extra(ExtraFault { at, until, nodes, random, .. }) => {
                (at, *until, &nodes[..], *random)
            }
        };
        Common { at: *at, until, nodes, random }
    }

    pub(crate) fn as_extra(&self) -> Option<&ExtraFault> {
        if let Fault::Extra(fault) = self { Some(fault) } else { None }
    }

    /// Its nodes: the named ones, and how many more to pick at random.
    pub(crate) fn targets(&self) -> (&[String], usize) {
        let Common { nodes, random, .. } = self.common();
        (nodes, random)
    }

    /// When it begins.
    pub fn at(&self) -> Duration {
        self.common().at
    }

    /// When it ends, if it does before the scenario.
    pub fn until(&self) -> Option<Duration> {
        self.common().until
    }

    /// Whether the fault acts on messages, and so has no effect unless a message matches it.
    pub(crate) fn affects_messages(&self) -> bool {
        if let Fault::Extra(fault) = self {
            return fault.kind.affects_messages();
        }
        !matches!(
            self,
            Fault::Crash { .. }
                | Fault::Restart(_)
                | Fault::Leave { .. }
                | Fault::Join { .. }
                | Fault::Namesake { .. }
                | Fault::Freeze(_)
                | Fault::Clock(_)
                | Fault::Churn(_)
                | Fault::Update(_)
                | Fault::Write(_)
                | Fault::Seeds(_)
        )
    }

    /// Whether it affects single nodes, but names none and picks none at random.
    pub(crate) fn affects_no_node(&self) -> bool {
        let needs_nodes = matches!(
            self,
            Fault::Crash { .. }
                | Fault::Restart(_)
                | Fault::Leave { .. }
                | Fault::Delay(_)
                | Fault::Freeze(_)
                | Fault::Slow(_)
                | Fault::Clock(_)
                | Fault::Update(_)
                | Fault::Write(_)
        );
        needs_nodes && self.targets() == (&[], 0)
    }

    /// Its kind, as scenario files write it.
    pub fn kind(&self) -> &'static str {
        match self {
            Fault::Crash { .. } => "crash",
            Fault::Restart(_) => "restart",
            Fault::Leave { .. } => "leave",
            Fault::Join { .. } => "join",
            Fault::Namesake { .. } => "namesake",
            Fault::Partition(_) => "partition",
            Fault::Cut { .. } => "cut",
            Fault::Loss(_) => "loss",
            Fault::Gilbert(_) => "gilbert",
            Fault::Duplicate(_) => "duplicate",
            Fault::Corrupt(_) => "corrupt",
            Fault::Mtu(_) => "mtu",
            Fault::Block(_) => "block",
            Fault::Delay(_) => "delay",
            Fault::Freeze(_) => "freeze",
            Fault::Latency(_) => "latency",
            Fault::Reorder(_) => "reorder",
            Fault::Streams(_) => "streams",
            Fault::Slow(_) => "slow",
            Fault::Clock(_) => "clock",
            Fault::Churn(_) => "churn",
            Fault::Update(_) => "update",
            Fault::Write(_) => "write",
            Fault::Seeds(_) => "seeds",
            Fault::Extra(fault) => fault.kind.as_str(),
        }
    }

    /// Every list of labels in it, with the name of its field.
    pub(crate) fn labels(&self) -> Vec<(&'static str, &[String])> {
        match self {
            Fault::Partition(partition) => {
                partition.sides.iter().map(|side| ("sides", &side[..])).collect()
            }
            Fault::Cut { from, to, .. } | Fault::Extra(ExtraFault { from, to, .. }) => vec![
                ("nodes", self.common().nodes),
                ("from", from.as_deref().unwrap_or(&[])),
                ("to", to.as_deref().unwrap_or(&[])),
            ],
            _ => vec![("nodes", self.common().nodes)],
        }
    }
}
