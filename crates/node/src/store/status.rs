//! Where the store stands.

use headcount_store::SavedCopy;
use headcount_swim::Found;

/// Where the store stands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Status {
    pub(super) is_running: bool,
    pub(super) is_ready: bool,
    pub(super) knows_other_host: bool,
    /// Whether this node lacks the members of the cluster that it has met.
    pub(super) awaits_table: bool,
    /// See `FirstSync::is_settled`.
    pub(super) is_settled: bool,
    /// See `FirstSync::is_sole`.
    pub(super) is_sole: bool,
    pub(super) found: Found,
    pub(super) has_doubt: bool,
    pub(super) saved_copy: SavedCopy,
    /// Counts the restarts of the catch-up.
    pub(super) catch_ups: u64,
    pub(super) has_caught_up: bool,
    /// Whether a complete peer has answered in this catch-up.
    pub(super) has_source: bool,
    /// See `FirstSync::is_synchronized`.
    pub(super) is_synchronized: bool,
    /// Whether a bounded wait for that should go on.
    pub(super) may_synchronize_soon: bool,
    /// Whether a caller has asked for comparisons with the peers in this catch-up.
    pub(super) wants_comparisons: bool,
}

impl Status {
    pub(super) fn is_released(&self) -> bool {
        self.saved_copy == SavedCopy::Released
    }

    pub(super) fn is_catching_up_with_cluster(&self) -> bool {
        self.found == Found::RunningCluster && !self.has_caught_up
    }

    /// Whether the saved copy is withheld, and may be the only one.
    pub(super) fn may_withhold_only_copy(&self) -> bool {
        let SavedCopy::Withheld { is_shown } = self.saved_copy else { return false };
        is_shown || self.found != Found::RunningCluster
    }

    /// Whether the store has its cluster's data at this moment, as far as this node can know.
    pub(super) fn is_current(&self) -> bool {
        self.is_synchronized && self.is_released() && !self.has_doubt
    }
}
