//! What the parts of the detector borrow from it, and how they ping.

use std::time::Duration;

use headcount_state::MemberId;

use super::conclusion::Conclusion;
use super::own_history::OwnHistory;
use super::records::Records;
use super::timing::Timing;
use crate::shared::context::Context;
use crate::shared::pings::{Observation, Purpose};

/// All that a part may use of the detector, for one call. No part is in it, so no part can reach
/// another.
pub(super) struct Base<'a> {
    pub(super) timing: &'a Timing,
    pub(super) records: &'a mut Records,
    pub(super) own: &'a OwnHistory,
    /// The members that this node observes.
    pub(super) subjects: &'a [MemberId],
    pub(super) conclusions: &'a mut Vec<Conclusion>,
}

impl Base<'_> {
    pub(super) fn conclude(&mut self, conclusion: Conclusion) {
        self.conclusions.push(conclusion);
    }

    /// Whether this node may accuse members, or confirm accusations.
    pub(super) fn may_accuse(&self, cx: &Context<'_>) -> bool {
        self.own.may_accuse(cx, self.timing)
    }

    /// Pings a member with the timeout of its link.
    pub(super) fn ping_subject(
        &mut self,
        cx: &mut Context<'_>,
        id: MemberId,
        purpose: Observation,
    ) {
        let timeout = match purpose {
            // These measure this node's own links, whatever the port says.
            Observation::Rejoin | Observation::ContactProbe => {
                self.records.answer_time(cx, self.timing, id)
            }
            _ if self.records.link(id).refuses() => {
                self.records.link(id).short_timeout(self.timing)
            }
            _ => self.records.answer_time(cx, self.timing, id),
        };
        self.ping_within(cx, id, purpose, timeout);
    }

    /// Pings a member whose port refuses streams, by this node or by another.
    pub(super) fn ping_with_short_timeout(
        &mut self,
        cx: &mut Context<'_>,
        id: MemberId,
        purpose: Observation,
    ) {
        let timeout = self.records.link(id).short_timeout(self.timing);
        self.ping_within(cx, id, purpose, timeout);
    }

    /// Pings members besides the subject of the period, unless an answer is awaited already.
    pub(super) fn ping_also(&mut self, cx: &mut Context<'_>, members: Vec<MemberId>) {
        for id in members {
            if !self.records.get(id).has_inquiry() && !cx.pings.awaits(id) {
                self.ping_subject(cx, id, Observation::Watch);
            }
        }
    }

    fn ping_within(
        &mut self,
        cx: &mut Context<'_>,
        id: MemberId,
        purpose: Observation,
        timeout: Duration,
    ) {
        // A late ack still counts: the member may have stalled, or the timeout must adapt to a
        // slower link.
        let sent = cx.ping(id, Purpose::Observation(purpose), timeout, self.timing.detection_time);
        cx.stats.probes += u64::from(sent);
        self.expect_answer(cx, id);
    }

    /// A member is pinged. From here on, the wait for its answer is bounded.
    pub(super) fn expect_answer(&mut self, cx: &Context<'_>, id: MemberId) {
        if cx.has_observers() && cx.table.is_peer(id) {
            let next_ping = cx.now + self.timing.detection_time;
            self.records.entry(id).state.pinged(cx.now, next_ping);
        }
    }
}
