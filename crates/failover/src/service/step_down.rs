//! The end of a leadership, from the decision until the lease is released or expires.

use headcount_state::Time;

use super::{FENCE_DIVISOR, Fencing, Role, Service};
use crate::action::{Action, Reason};
use crate::retry::Retry;

/// When the leader of an asynchronous group stops, its replicas get the rest of its lease to receive
/// its last writes. They stop replicating as soon as the lease is released.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CatchUp {
    Unneeded,
    /// The final position is measured after the demotion.
    Unmeasured,
    /// The voters say when a replica has reached the final position.
    Measured,
    /// `--position` has failed, so there is nothing to wait for.
    Failed,
}

impl Service {
    /// Ends the leadership. The lease is not renewed, so that it expires even if the demotion
    /// fails. The exception is a planned demotion without `--fence`, which nothing else would keep
    /// from overlapping with the next promotion.
    pub(super) fn step_down(&mut self, now: Time, reason: Reason, why: &str) {
        let Role::Leader { token, is_promoted } = self.role else { return };
        self.actions.push_back(Action::Say(format!("leads no more: {why}")));
        let free_at = self.lease.campaign.free_at().unwrap_or(now);
        let renews = !self.rules.fences && matches!(reason, Reason::Resign | Reason::Stop);
        self.role = Role::Demoting { token, free_at, renews };
        self.demotion.reason = reason;
        // With replication, a service that has only lost its lease competes again at once: it may
        // have the most data.
        self.needs_cooldown = reason != Reason::Lost || self.rules.replication.is_none();
        let is_async = self.rules.replication.as_ref().is_some_and(|rule| rule.sync == 0);
        self.hands_over = is_async && reason == Reason::Resign;
        if is_async && is_promoted && reason == Reason::Stop {
            self.catch_up = CatchUp::Unmeasured;
        }
        if let Some(seat) = &mut self.lease.seat {
            // The next watchdog must not resume this leadership.
            seat.is_promoted = false;
        }
    }

    pub(super) fn continue_demotion(&mut self, now: Time) {
        let Role::Demoting { token, free_at, renews } = &mut self.role else { return };
        if *renews {
            *free_at = self.lease.campaign.free_at().unwrap_or(now);
            // Only the first attempt holds the lease: the demotion of a service that is down may
            // fail forever. The last renewal is awaited, so that it cannot arrive after the release.
            *renews = !self.demotion.was_tried || self.lease.is_claim_in_flight;
        }
        let (token, free_at, renews) = (*token, *free_at, *renews);

        self.lease.ended_token = Some(token);
        let fence_at = free_at - self.rules.lease / FENCE_DIVISOR;
        if self.rules.fences
            && !self.demotion.is_done
            && self.demotion.fencing == Fencing::NotYet
            && self.is_due(now, fence_at)
        {
            self.demotion.fencing = Fencing::Needed;
            self.demotion.is_fence_next = true;
            self.demotion.retry = Retry::default();
        }

        if self.hands_over && self.stop_reason.is_some() {
            // A handover needs this host's position after the release, when the program has ended.
            (self.hands_over, self.catch_up) = (false, CatchUp::Unmeasured);
        }
        let awaits_replica = match self.catch_up {
            CatchUp::Unneeded | CatchUp::Failed => false,
            CatchUp::Unmeasured => true,
            CatchUp::Measured => self.reports.awaits_replica(),
        };
        // The voters must know of a handover before the seat is vacant.
        let is_reported = !self.hands_over || self.reports.has_reported_handover();
        let may_release = is_reported && !renews && !awaits_replica;
        if self.demotion.is_done && (may_release || self.is_due(now, free_at)) {
            if awaits_replica || self.catch_up == CatchUp::Failed {
                let text = "no replica is known to have the last writes, so they may be LOST";
                self.actions.push_back(Action::Say(text.to_owned()));
            }
            self.lease.release_deadline = Some(free_at.max(now));
            self.actions.push_back(Action::Release(token));
            self.become_candidate(now);
        } else if self.is_due(now, free_at) {
            let risk = match (self.demotion.fencing, self.rules.fences) {
                (Fencing::Done, _) => "fenced",
                (_, true) => "neither demoted nor fenced: TWO PRIMARIES are possible",
                _ => "not demoted: TWO PRIMARIES are possible; --fence prevents that",
            };
            self.was_demoted_late |= self.demotion.fencing != Fencing::Done;
            let text = format!("another can lead, and this service is {risk}");
            self.actions.push_back(Action::Say(text));
            self.become_candidate(now);
        }
    }
}
