//! How far the cluster is known to agree, with an honest bound for the rest.

use std::time::Duration;

/// Counts the peers that this node has recently heard from, and how many of those peers have the
/// same member list as this node.
///
/// Only peers that sent a heartbeat within [`Agreement::window`] are counted.
/// [`Agreement::differing_at_most`] extrapolates from this sample to the whole cluster. To ask
/// every member, run a census.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Agreement {
    /// Number of peers whose latest heartbeat showed that they have the same member list as this
    /// node.
    pub agree: usize,
    /// Number of peers that sent this node a heartbeat within [`Agreement::window`].
    ///
    /// Outdated heartbeats are not counted. A heartbeat is outdated if both of these conditions
    /// hold:
    /// - It arrived before the latest change to this node's member list.
    /// - It shows a member list that differs from this node's current list.
    pub heard: usize,
    /// Number of live members that this node knows of, including this node.
    pub live: usize,
    /// Number of failed members. A failed member is counted until it rejoins, leaves, or is
    /// forgotten (by an operator or after a timeout). Failed members may be alive behind a
    /// partition, with a different member list.
    pub failed: usize,
    /// This node compares its member list only with peers that sent a heartbeat within this time
    /// window. The window is ten protocol periods or this node's uptime, whichever is shorter.
    pub window: Duration,
}

/// Confidence of the bound for peers not heard.
const CONFIDENCE: f64 = 0.95;

impl Agreement {
    /// Whether this node has recently heard from at least one peer, and all such peers have the
    /// same member list as this node.
    pub fn is_complete(&self) -> bool {
        self.heard > 0 && self.agree == self.heard
    }

    /// Whether this comparison of member lists may cover only part of the cluster. True if any
    /// member is marked as failed. Such a member could still be running behind a network partition.
    pub fn is_partial(&self) -> bool {
        self.failed > 0
    }

    /// An upper bound, with 95 % confidence, on the fraction of live members whose member list
    /// differs from this node's. `None` unless [`Agreement::is_complete`] is true.
    ///
    /// The peers that this node has recently heard from are treated as a random sample. For a
    /// sample of `h` peers, the bound is `1 - 0.05^(1/h)`, or about `3/h` (Hanley and Lippman-Hand,
    /// JAMA 249, 1983). The bound is 0 if the sample includes every peer.
    pub fn differing_at_most(&self) -> Option<f64> {
        if !self.is_complete() {
            return None;
        }
        if self.heard + 1 >= self.live {
            return Some(0.0);
        }
        Some(1.0 - (1.0 - CONFIDENCE).powf(1.0 / self.heard as f64))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn agreement(agree: usize, heard: usize, live: usize) -> Agreement {
        Agreement { agree, heard, live, ..Agreement::default() }
    }

    #[test]
    fn without_peers_heard_there_is_no_agreement() {
        assert!(!Agreement::default().is_complete());
        assert_eq!(Agreement::default().differing_at_most(), None);
    }

    #[test]
    fn the_bound_shrinks_with_more_peers_heard_and_is_zero_if_all_were() {
        let bound = |heard| agreement(heard, heard, 10_000).differing_at_most().unwrap_or(1.0);
        assert!((bound(1) - 0.95).abs() < 1e-9);
        assert!((bound(46) - 3.0 / 46.0).abs() < 0.003, "{}", bound(46));
        assert!(bound(460) < bound(46));
        assert_eq!(agreement(9, 9, 10).differing_at_most(), Some(0.0));
        assert_eq!(agreement(8, 9, 10).differing_at_most(), None);
    }

    #[test]
    fn with_missing_members_the_agreement_is_partial() {
        assert!(!agreement(2, 2, 3).is_partial());
        assert!(Agreement { failed: 1, ..agreement(2, 2, 3) }.is_partial());
    }
}
