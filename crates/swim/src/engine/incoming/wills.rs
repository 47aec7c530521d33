//! Wills: the driver's calls, and failures that come with a proof.

use headcount_state::{Time, Trust, Update};
use headcount_wire::Will;

use crate::engine::Engine;
use crate::event::Event;
use crate::logging;
use crate::will::{PortProbe, WillId, WillStep};

impl Engine {
    /// Lets this node give its will to others, and take theirs. The engine must have been started
    /// with the instance of `will`, and the driver must follow [`Engine::poll_will`]. Only the
    /// detector `observers` uses wills.
    pub fn enable_wills(&mut self, will: Will) {
        self.wills.enable(will);
    }

    /// Closes the streams of all wills for a minute, because file descriptors are short.
    pub fn suspend_wills(&mut self, now: Time) {
        self.wills.suspend(&self.shared.at(now));
    }

    /// The next thing that the driver must do about a will.
    pub fn poll_will(&mut self) -> Option<WillStep> {
        self.wills.next_step()
    }

    /// A member has sent its will. Keep the stream open and send nothing on it: bytes that the
    /// process has not read when it dies would turn the orderly end into a reset. `None`: close the
    /// stream.
    pub fn will_received(&mut self, now: Time, will: Will) -> Option<WillId> {
        self.wake(now);
        let id = self.wills.take(&self.shared.at(now), will);
        if id.is_some() {
            self.shared.stats.wills_taken += 1;
            self.detect(now, |detector, cx| detector.will_taken(cx, will.member()));
        }
        self.update_timers(now);
        id
    }

    /// The stream of a will did not open, or has ended. `in_order`: without an error, and without a
    /// byte after the will.
    pub fn will_stream_ended(&mut self, now: Time, id: WillId, in_order: bool) {
        self.wake(now);
        if let Some(probe) = self.wills.stream_ended(&self.shared.at(now), id, in_order) {
            self.detect(now, |detector, cx| detector.will_ended(cx, probe.will.member()));
        }
        self.update_timers(now);
    }

    /// The address of a [`WillStep::Knock`] has refused both.
    pub fn knock_refused(&mut self, now: Time, id: WillId) {
        self.wake(now);
        if let Some(PortProbe { will, life, address, .. }) = self.wills.watcher.finish(id)
            && let Some(update) =
                self.detector.ports_closed(&self.shared.at(now), will.member(), life, address)
            && self.apply_proof(now, &update, will)
        {
            self.shared.stats.failures_declared += 1;
        }
        self.update_timers(now);
    }

    /// Accepts a failure at once if the will proves it. False if the update must take the usual
    /// way.
    pub(in crate::engine) fn apply_proof(
        &mut self,
        now: Time,
        update: &Update,
        will: Will,
    ) -> bool {
        if self.wills.exposes_own(&will) {
            self.events.push_back(Event::WillUsed);
            self.follow_wills(now);
        }
        let is_proven = self.wills.proofs.check(&self.shared.table, &update.claim, &will)
            && !self.detector.proof_needs_verification(&self.shared.at(now), update);
        if is_proven {
            self.wills.proofs.add(now, will, update.claim.life());
            tracing::debug!(
                target: logging::DETECTOR,
                member = %logging::name(&self.shared.table, update.claim.id),
                "a crash secret proves a failure"
            );
            self.shared.stats.failures_proven += 1;
            self.apply_unless_forbidden(now, update, Trust::Accept);
        }
        is_proven
    }

    /// Once per period, and when the standing of this node changes.
    pub(in crate::engine) fn follow_wills(&mut self, now: Time) {
        if self.wills.needs_new_instance(&self.shared.at(now))
            && let Some(change) = self.shared.table.take_new_instance(now)
        {
            self.own_changed(now, change);
        }
        self.wills.follow_members(&self.shared.at(now));
        self.detector.wills_kept(now, self.wills.watcher.members());
    }
}
