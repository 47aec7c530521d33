//! Whether the peers heard lately have the view of this node.
//!
//! Agreement costs no messages: it counts the peers heard within ten periods, and bounds how many
//! members may differ. Only a census asks all members.

use headcount_health::Agreement;
use headcount_state::Time;

use crate::shared::SharedState;

/// Agreement counts peers heard within this many periods.
pub(crate) const AGREEMENT_PERIODS: u32 = 10;

/// The current view, and what was last reported about it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ViewAgreement {
    id: u64,
    /// When the view last changed.
    changed: Time,
    /// Whether all peers heard agreed.
    agreed: bool,
}

impl ViewAgreement {
    pub(crate) fn new(id: u64, now: Time) -> ViewAgreement {
        ViewAgreement { id, changed: now, agreed: false }
    }

    pub(crate) fn set_view(&mut self, id: u64, now: Time) {
        if id != self.id {
            self.id = id;
            self.changed = now;
        }
    }

    pub(crate) fn count(&self, shared: &SharedState, now: Time) -> Agreement {
        let window =
            (shared.config.longest_period() * AGREEMENT_PERIODS).min(now.since(shared.started));
        let (agree, heard) = shared.heartbeats.agreeing(now - window, self.id as u32, self.changed);
        Agreement { agree, heard, live: shared.table.live_len(), failed: shared.lost.len(), window }
    }

    /// Whether agreement was reached or lost since the last call. A new node differs from the
    /// others at first, which is no news.
    pub(crate) fn has_changed(&mut self, count: Agreement) -> bool {
        let complete = count.is_complete();
        count.heard > 0 && std::mem::replace(&mut self.agreed, complete) != complete
    }
}
