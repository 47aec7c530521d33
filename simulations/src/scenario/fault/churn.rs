//! Nodes that join, leave, crash and restart.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::scenario::write::is_default;
use crate::util::duration;

/// Every `interval` one node joins, leaves, crashes or restarts; the weights say how often. At most
/// `most_down` nodes are down at once: a leave or crash beyond that is a restart instead. A restart
/// picks a running node if none is down. Nodes that are down at the end stay down.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct ChurnFault {
    /// When the first step happens.
    #[serde(with = "duration")]
    pub at: Duration,
    /// When the last step may happen.
    #[serde(with = "duration")]
    pub until: Duration,
    /// Time between two steps.
    #[serde(with = "duration")]
    pub interval: Duration,
    /// Weight of joins. Default 1.
    #[serde(default = "one")]
    pub join: u32,
    /// Weight of leaves. Default 1.
    #[serde(default = "one")]
    pub leave: u32,
    /// Weight of crashes. Default 1.
    #[serde(default = "one")]
    pub crash: u32,
    /// Weight of restarts. Default 1.
    #[serde(default = "one")]
    pub restart: u32,
    /// At most this many nodes are down at once. Default 1.
    #[serde(default = "one_node")]
    pub most_down: usize,
    /// The nodes that may leave, crash and restart, by label. Default: all.
    #[serde(default, skip_serializing_if = "is_default")]
    pub nodes: Vec<String>,
}

fn one() -> u32 {
    1
}

fn one_node() -> usize {
    1
}

impl ChurnFault {
    /// Joins, leaves, crashes and restarts in equal shares, with one node down at a time.
    pub fn new(at: Duration, until: Duration, interval: Duration) -> ChurnFault {
        let (join, leave, crash, restart) = (1, 1, 1, 1);
        let most_down = 1;
        let nodes = Vec::new();
        ChurnFault { at, until, interval, join, leave, crash, restart, most_down, nodes }
    }

    /// At most this many steps happen.
    pub(crate) fn most_steps(&self) -> usize {
        let steps =
            self.until.saturating_sub(self.at).as_micros() / self.interval.as_micros().max(1);
        usize::try_from(steps).unwrap_or(usize::MAX).saturating_add(1)
    }
}
