//! How far the cluster is known to agree, with an honest bound for the rest.

use std::time::Duration;

/// How many of the recently contacted peers have the same view as this node.
///
/// It covers only the peers heard within the window. Other peers may have any view, within the
/// bound of [`Agreement::differing_at_most`]. A census asks all members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Agreement {
    /// Number of peers whose latest heartbeat showed the same view as this node's.
    pub agree: usize,
    /// Number of peers that sent a heartbeat within the window. A heartbeat with a different view is ignored if it
    /// predates the last change of this node's view.
    pub heard: usize,
    /// Number of live members in this node's view, itself included.
    pub live: usize,
    /// Number of failed members that still count as missing. They may be alive behind a partition, with a different
    /// view.
    pub failed: usize,
    /// How far back heartbeats are counted: ten periods, or the time since the node started if that is less.
    pub window: Duration,
}

/// Confidence of the bound for peers not heard.
const CONFIDENCE: f64 = 0.95;

impl Agreement {
    /// Whether at least one peer was heard and all peers heard agree.
    pub fn is_complete(&self) -> bool {
        self.heard > 0 && self.agree == self.heard
    }

    /// Whether members are missing that may be alive elsewhere. The agreement then covers only part
    /// of the cluster.
    pub fn is_partial(&self) -> bool {
        self.failed > 0
    }

    /// An upper bound, with 95 % confidence, for the share of live members that have a different view, 0 to 1. `None`
    /// unless all peers heard agree.
    ///
    /// It assumes that the peers heard are a random sample. If all h of them agree, it is `1 -
    /// 0.05^(1/h)`, about 3/h (Hanley and Lippman-Hand, JAMA 249, 1983). It is 0 if all members
    /// were heard.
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
