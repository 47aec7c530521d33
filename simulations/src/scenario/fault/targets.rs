//! The nodes that a fault affects, and details that several faults share.

use serde::{Deserialize, Serialize};

/// Nodes by label, and further running ones picked at random.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Targets {
    /// Labels: `n3`, or `n3-n7` for five nodes. A second process of the same name is `n3#2`.
    pub nodes: Vec<String>,
    /// How many more nodes to pick at random.
    pub random: usize,
}

impl Targets {
    /// Nodes by label.
    pub fn nodes(labels: &[&str]) -> Targets {
        Targets { nodes: owned(labels), random: 0 }
    }

    /// `count` running nodes, picked at random.
    pub fn random(count: usize) -> Targets {
        Targets { nodes: Vec::new(), random: count }
    }
}

pub(super) fn owned(labels: &[&str]) -> Vec<String> {
    labels.iter().map(|label| (*label).to_owned()).collect()
}

/// The direction of a link fault, seen from the affected nodes.
///
/// A file writes `direction` as `in`, `out` or `both`, which is the default. The faults `loss`,
/// `duplicate`, `corrupt`, `gilbert`, `reorder`, `latency`, `mtu`, `block` and `streams` take it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Direction {
    /// Messages that they receive.
    In,
    /// Messages that they send.
    Out,
    /// Both.
    #[default]
    Both,
}

/// A protocol that packet filters know.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Protocol {
    /// Datagrams.
    Udp,
    /// New streams. Open ones continue.
    Tcp,
}

/// What the timers of a frozen process do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum FrozenTimers {
    /// They stop too, as under SIGSTOP or without processor time. Afterwards the process reads its
    /// backlog before it looks at the time.
    #[default]
    Stopped,
    /// Every loop of the process blocks at its next send, while suspicion timeouts run on. Models
    /// the anomalies of the Lifeguard paper (section V.B) in memberlist, which has a task per loop.
    Blocked,
    /// All timers run, and messages go out when the freeze ends: only the network of the process
    /// is frozen.
    Running,
}
