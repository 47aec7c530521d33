//! Verification: a claim that a member is dead is checked with the member before it is accepted.
//!
//! ```text
//!   old or contradicted claim ──> open, member shown as suspect ── newer claim of the member ──> over
//!        failed / closed           │  pinged once a period; each frame to it carries the claim
//!                                  └─ 3 periods, or 2 pings ──> ack: claim dropped, the member
//!                                                               refutes it; silence: accepted
//!   claim of a bad link            └─ 10 pings, half a period apart ──> half were answered: dropped;
//!                                                               otherwise accepted
//! ```
//! So when a partition heals, the two sides do not remove each other.
//!
//! The claim waits outside the table, or gossip would carry it ahead of its refutation. The wait is
//! a time, because a count of received claims can be reached before the member has had a chance to
//! answer. A datagram counts only if it is the ack to the verification's own ping, because a member
//! that cannot receive may still send. Any frame on a stream counts, because a stream needs both
//! directions. A node never sends a verification to itself: after a restart at the same address it
//! would go round forever.
//!
//! # Rules of the detector `observers`
//! - Two pings suffice if the suspicion could have been refuted, or if the accuser is credible and
//!   nothing is refuted.
//!   - Why: Faster detection.
//!   - Test:
//!     `a_crashed_member_is_suspected_after_half_of_the_detection_time_and_failed_after_all_of_it`,
//!     `crash-50-of-100` (5 % slower).
//!   - Note: `observers/trust.rs` chooses the length, and says which accusers are *credible*.
//! - A refusing port ends a verification early.
//!   - Why: Faster detection.
//!   - Test: `a_crashed_process_is_failed_at_thirty_nodes_within_two_and_a_half_seconds`.
//!   - Note: `records/verification.rs` counts the pings.
//! - Any frame on a stream counts as an ack.
//!   - Why: This node may lose most datagrams.
//!   - Test: `a_member_that_sends_frames_over_a_stream_passes_a_verification_whose_pings_get_lost`.
//!   - Note: `records/verification.rs` excepts the claim of a bad link.
//! - Later pings go through other members.
//!   - Why: Only this node's link may be bad.
//!   - Test: `an_old_death_claim_is_dropped_if_the_member_answers_through_relays`.
//!   - Note: `records/verification.rs` excepts the claim of a bad link.

use headcount_state::{MemberId, Record, Status, Time, Trust, Update};

use super::records::Inquiry;
use super::records::verification::{Length, PINGS, Verification};
use crate::detector::{Conclusion, FailureDetector};
use crate::optional_time::OptionalTime;
use crate::shared::context::Context;
use crate::shared::pings::{Observation, Purpose, Via};

/// Relays that are asked after the first ping was lost.
const RELAYS: usize = 2;

impl FailureDetector {
    /// Whether a claim that a live member is dead is accepted at once.
    pub(crate) fn trust(&self, cx: &Context<'_>, update: &Update) -> Trust {
        self.verification_length(cx, update).map_or(Trust::Accept, |_| Trust::VerifyFirst)
    }

    /// How long a claim must be verified, if at all. It must if it is old, closes a generation that
    /// others have forgotten, or was made before the member last answered. `observers/trust.rs` has
    /// further reasons.
    fn verification_length(&self, cx: &Context<'_>, update: &Update) -> Option<Length> {
        let claim = update.claim;
        let dead = matches!(claim.status(), Status::Failed | Status::Closed);
        // A node that is no member judges nobody, and accepts what the others say.
        if !dead || !cx.config.checks || !cx.table.is_member() {
            return None;
        }
        // Most claims in a storm say nothing new.
        let new = |record: &Record<'_>| record.is_live() && record.claim.version < claim.version;
        let record = cx.table.get(claim.id).filter(new)?;
        let old = claim.status() == Status::Closed || update.age > cx.config.check_age;
        // A second copy is no better than the first.
        if old || self.verifying(claim.id).is_some() {
            return Some(Length::Full);
        }
        if cx.has_observers() {
            return self.weigh_verdict(cx, update, record);
        }
        let life = record.claim.life();
        let made = cx.now - update.age;
        let heard = cx.heartbeats.get(claim.id)?;
        (heard.at > made && heard.life.instance == life.instance && heard.life >= life)
            .then_some(Length::Full)
    }

    /// Starts to verify a claim, or takes a newer claim into the verification that is open.
    pub(crate) fn verify(&mut self, cx: &mut Context<'_>, update: &Update) {
        let subject = update.claim.id;
        if let Some(Inquiry::Verifying(open)) = self.records.inquiry_mut(subject) {
            if update.claim.version > open.claim.claim.version {
                open.claim = update.clone();
            }
            return;
        }
        let length = self.verification_length(cx, update).unwrap_or(Length::Full);
        let open = Verification::new(update.clone(), length);
        self.records.open(subject, Inquiry::Verifying(open), cx.now);
        cx.stats.verifications += 1;
        if cx.table.get(subject).is_some_and(|record| record.claim.status() == Status::Alive) {
            self.conclude(Conclusion::Verifying(subject));
        }
    }

    /// The member has answered a ping, or has sent any frame over a stream.
    pub(crate) fn count_verifying_ack(&mut self, subject: MemberId, via: Via) {
        if let Some(Inquiry::Verifying(open)) = self.records.inquiry_mut(subject) {
            open.count_ack(via);
        }
    }

    /// After a long stall of this node. The pings that went unanswered before it say nothing about
    /// the present.
    pub(super) fn restart_verifications(&mut self) {
        for id in self.records.select(|record| record.verification().is_some()) {
            if let Some(Inquiry::Verifying(open)) = self.records.inquiry_mut(id) {
                open.restart();
            }
        }
    }

    /// Ends a verification whose claim the record has overtaken. True if there was one.
    pub(super) fn close_overtaken_verification(
        &mut self,
        cx: &Context<'_>,
        subject: MemberId,
    ) -> bool {
        let Some(verified) = self.verifying(subject) else { return false };
        let version = verified.claim.version;
        let record = cx.table.get(subject);
        let open = record.is_some_and(|r| r.is_live() && r.claim.version < version);
        !open && self.records.close(subject).is_some()
    }

    /// Takes the next step of a verification. Returns when the one after it is due, or `None` at
    /// the end.
    pub(super) fn continue_verification(
        &mut self,
        cx: &mut Context<'_>,
        subject: MemberId,
        open: &mut Verification,
    ) -> Option<Time> {
        let period = cx.config.period;
        let observers = cx.has_observers();
        let lately = cx.now - self.timing.detection_time;
        if open.length == Length::BriefUnlessDisputed && self.own.refutation.is_at_or_after(lately)
        {
            open.length = Length::Full;
        }

        let answer_time = if observers { self.timing.floor() } else { period };
        let refuses = self.records.link(subject).refuses();
        if let Some(wait) = open.next_ping(period, answer_time, refuses) {
            let relays = open.uses_relays();
            self.ping_to_verify(cx, subject, relays);
            if observers && !relays {
                self.ping_by_stream(cx, subject, Purpose::Observation(Observation::Evidence));
            }
            return Some(cx.now + wait);
        }

        // A running member refutes the claim, which every frame to it carried. If the claim is true
        // or the refutation is lost, tables differ and the claim comes again.
        self.conclude(match open.is_alive() {
            true => Conclusion::Dismissed(subject),
            false => Conclusion::Claim(open.claim.clone()),
        });
        None
    }

    fn ping_to_verify(&mut self, cx: &mut Context<'_>, subject: MemberId, relays: bool) {
        let period = cx.config.period;
        let ping = cx.prepare_ping(subject, Purpose::Verify, period, period * PINGS);
        let Some(ping) = ping else { return };
        self.base().expect_answer(cx, subject);
        if let Some(nonce) = cx.send_ping(ping, Vec::new())
            && relays
        {
            self.ask_relays(cx, nonce, ping.target(), RELAYS, false);
        }
    }
}
