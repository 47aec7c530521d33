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
//! The claim waits outside the table, or gossip would carry it ahead of its refutation. The wait is a
//! time, because a count of received claims can be reached before the member has had a chance to
//! answer. Only an ack to the verification's own ping counts: a member that cannot receive may still
//! send. A node never sends a verification to itself: after a restart at the same address it would go
//! round forever.

use std::time::Duration;

use headcount_state::{DelayMap, MemberId, Reason, Record, Status, Time, Trust, Update};
use rand::RngExt;

use crate::detector::{Conclusion, FailureDetector};
use crate::ground::context::Context;
use crate::ground::pings::Purpose;
use crate::lifecycle::{LifeCycle, Size};
use crate::timers::{Timer, Timers};

/// The most pings of a verification, one a period.
const PINGS: u32 = 3;

/// Pings if there was time to refute the claim, one after the other.
const BRIEF_PINGS: u32 = 2;

/// Pings if the link is said to be bad: some of them get through.
const LINK_PINGS: u32 = 10;

/// In a cluster of this size or more, the verifications of one claim are spread over a period; in smaller
/// ones over less.
const SPREAD_OVER_PERIOD: usize = 1_000;

/// Relays that are asked after the first ping was lost.
const RELAYS: usize = 2;

/// How long a verification takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Length {
    Full,
    /// There was time to refute the claim.
    Brief,
    /// Nothing disputes the claim. The verification becomes a full one if any member refutes an accusation.
    BriefUnlessDisputed,
}

#[derive(Clone, Debug)]
struct Verification {
    claim: Update,
    pings: u32,
    /// Acks of the member. Only they count: a member that cannot receive still sends.
    acks: u32,
    /// The port of the member refuses streams.
    refused: bool,
    length: Length,
}

impl Verification {
    fn is_for(&self, reason: Reason) -> bool {
        self.claim.evidence.is_some_and(|evidence| evidence.reason == reason)
    }

    fn pings_max(&self) -> u32 {
        match (self.is_for(Reason::Link), self.length) {
            (true, _) => LINK_PINGS,
            (false, Length::Brief | Length::BriefUnlessDisputed) => BRIEF_PINGS,
            (false, Length::Full) => PINGS,
        }
    }

    /// Whether the acks contradict the claim.
    fn is_alive(&self) -> bool {
        let wanted = if self.is_for(Reason::Link) { LINK_PINGS / 2 } else { 1 };
        self.acks >= wanted
    }
}

/// What to do next about a verification.
#[derive(Clone, Debug)]
enum Step {
    /// Ping the subject, through relays too.
    Ping { subject: MemberId, relays: bool },
    /// Time is up.
    Judge { claim: Update, alive: bool },
}

/// The open verifications, by subject.
#[derive(Clone, Debug, Default)]
pub(crate) struct Verifications {
    open: DelayMap<MemberId, Verification>,
}

impl Verifications {
    /// Opens a verification, or takes a newer claim into one that is open. True if it is new.
    fn open(&mut self, at: Time, claim: &Update, length: Length) -> bool {
        let subject = claim.claim.id;
        if let Some(open) = self.open.get_mut(subject) {
            if claim.claim.version > open.claim.claim.version {
                open.claim = claim.clone();
            }
            return false;
        }
        let claim = claim.clone();
        let verification = Verification { claim, pings: 0, acks: 0, refused: false, length };
        self.open.insert(subject, verification, at);
        true
    }

    /// The claim about `subject` that is being verified.
    pub(crate) fn get(&self, subject: MemberId) -> Option<&Update> {
        self.open.get(subject).map(|open| &open.claim)
    }

    pub(crate) fn contains(&self, subject: MemberId) -> bool {
        self.open.contains(subject)
    }

    pub(super) fn answered(&mut self, subject: MemberId) {
        if let Some(open) = self.open.get_mut(subject) {
            open.acks += 1;
        }
    }

    /// Whether the claim about `subject` says that its port refuses streams.
    pub(super) fn claims_refusal(&self, subject: MemberId) -> bool {
        self.open.get(subject).is_some_and(|open| open.is_for(Reason::Refused))
    }

    /// The port of `subject` is closed.
    pub(super) fn refused(&mut self, subject: MemberId) {
        if let Some(open) = self.open.get_mut(subject) {
            open.refused = true;
        }
    }

    /// `subject` answered over a stream, which says nothing about lost datagrams.
    pub(super) fn answered_by_stream(&mut self, subject: MemberId) {
        if let Some(open) = self.open.get_mut(subject).filter(|open| !open.is_for(Reason::Link)) {
            open.acks += 1;
        }
    }

    fn close(&mut self, subject: MemberId) -> bool {
        self.open.remove(subject).is_some()
    }

    /// The next step that is due. The second ping follows the first after `answer_time`.
    fn pop_due(
        &mut self,
        now: Time,
        period: Duration,
        answer_time: Duration,
        is_disputed: bool,
    ) -> Option<Step> {
        let (subject, mut open) = self.open.pop_due(now)?;
        if is_disputed && open.length == Length::BriefUnlessDisputed {
            open.length = Length::Full;
        }
        // A member that neither answers nor accepts streams is dead. Unless others say the same,
        // relays are asked first.
        let link = open.is_for(Reason::Link);
        let enough = if open.is_for(Reason::Refused) { 1 } else { 2 };
        let dead = open.pings >= enough && open.refused && !open.is_alive();
        if open.pings < open.pings_max() && !dead {
            open.pings += 1;
            let soon = open.pings == 1 || open.length != Length::Full;
            let interval = if link { period / 2 } else { period };
            let relays = open.pings > 1 && !link;
            self.open.insert(subject, open, now + if soon { answer_time } else { interval });
            return Some(Step::Ping { subject, relays });
        }
        let alive = open.is_alive();
        Some(Step::Judge { claim: open.claim, alive })
    }

    pub(crate) fn clear(&mut self) {
        self.open.clear();
    }
}

impl LifeCycle for Verifications {
    fn forget(&mut self, id: MemberId) {
        self.close(id);
    }

    fn set_timers(&self, timers: &mut Timers) {
        timers.set(Timer::Verification, self.open.next_due());
    }

    fn measure(&self, size: &mut Size) {
        size.bounded("verifications", self.open.len(), size.members_max);
        size.add_heap(self.open.heap_bytes());
    }
}

impl FailureDetector {
    /// Whether a claim that a live member is dead is accepted at once. It is not if it is old, closes a
    /// generation that others have forgotten, or was made before the member last answered.
    pub(crate) fn trust(&self, cx: &Context<'_>, update: &Update) -> Trust {
        let claim = update.claim;
        let dead = matches!(claim.status(), Status::Failed | Status::Closed);
        // A node that is no member judges nobody, and accepts what the others say.
        if !dead || !cx.config.checks || !cx.table.is_member() {
            return Trust::Accept;
        }
        // Most claims in a storm say nothing new.
        let new = |record: &Record<'_>| record.is_live() && record.claim.version < claim.version;
        let Some(record) = cx.table.get(claim.id).filter(new) else {
            return Trust::Accept;
        };
        // A second copy is no better than the first.
        if self.verifications.contains(claim.id) {
            return Trust::VerifyFirst;
        }
        let life = record.claim.life();
        let old = claim.status() == Status::Closed || update.age > cx.config.check_age;
        if !old && cx.has_observers() {
            return self.trust_in_verdict(cx, update, life);
        }
        let made = cx.now - update.age;
        let contradicted = cx
            .heartbeats
            .get(claim.id)
            .is_some_and(|it| it.at > made && it.life.instance == life.instance && it.life >= life);
        if old || contradicted { Trust::VerifyFirst } else { Trust::Accept }
    }

    /// Starts to verify a claim.
    pub(crate) fn verify(&mut self, cx: &mut Context<'_>, update: &Update) {
        let subject = update.claim.id;
        let status = cx.table.get(subject).map(|record| record.claim.status());
        let fresh = update.age <= cx.config.check_age && cx.has_observers();
        let is_undisputed = fresh && self.is_undisputed(cx, update);
        let length = match fresh && self.could_have_been_refuted(cx, update) {
            true => Length::Brief,
            false if is_undisputed => Length::BriefUnlessDisputed,
            false => Length::Full,
        };
        // The members that doubt a claim do not ping at one instant. Few of them verify an undisputed one.
        let spread = if is_undisputed { self.timing.floor() } else { cx.config.period };
        let share = cx.table.live_len().min(SPREAD_OVER_PERIOD) as f64 / SPREAD_OVER_PERIOD as f64;
        let at = cx.now + spread.mul_f64(share * cx.rng.random::<f64>());
        if !self.verifications.open(at, update, length) {
            return;
        }
        cx.stats.verifications += 1;
        if status == Some(Status::Alive) {
            self.conclude(Conclusion::Verifying(subject));
        }
    }

    /// Ends a verification whose claim the record has overtaken. True if there was one.
    pub(super) fn close_overtaken_verification(
        &mut self,
        cx: &Context<'_>,
        subject: MemberId,
    ) -> bool {
        let Some(verified) = self.verifications.get(subject) else { return false };
        let version = verified.claim.version;
        let record = cx.table.get(subject);
        let open = record.is_some_and(|r| r.is_live() && r.claim.version < version);
        !open && self.verifications.close(subject)
    }

    /// Takes the next step of one verification that is due. False if none is.
    pub(crate) fn next_verification_due(&mut self, cx: &mut Context<'_>) -> bool {
        let (period, observers) = (cx.config.period, cx.has_observers());
        let answer_time = if observers { self.timing.floor() } else { period };
        let is_disputed = self.saw_refutation_around(cx.now);
        let Some(step) = self.verifications.pop_due(cx.now, period, answer_time, is_disputed)
        else {
            return false;
        };
        match step {
            Step::Ping { subject, relays } => {
                self.ping_to_verify(cx, subject, relays);
                if observers && !relays {
                    self.ping_by_stream(cx, subject, Purpose::Evidence);
                }
            }
            // The member refutes the claim, which every frame to it carried. If its refutation is lost,
            // tables differ and the claim comes again.
            Step::Judge { claim, alive: true } => {
                self.conclude(Conclusion::Dismissed(claim.claim.id));
            }
            // Nobody answers this node, so the silence proves nothing. If the claim is true, it comes again.
            Step::Judge { claim, .. }
                if observers && cx.table.live_len() > 2 && !self.answered_lately(cx.now) =>
            {
                self.conclude(Conclusion::Dismissed(claim.claim.id));
            }
            Step::Judge { claim, alive: false } => self.conclude(Conclusion::Claim(claim)),
        }
        true
    }

    fn ping_to_verify(&mut self, cx: &mut Context<'_>, subject: MemberId, relays: bool) {
        let period = cx.config.period;
        let ping = cx.prepare_ping(subject, Purpose::Verify, period, period * PINGS);
        let Some(ping) = ping else { return };
        self.expect_answer(cx, subject);
        if let Some(nonce) = cx.send_ping(ping, Vec::new())
            && relays
        {
            self.ask_relays(cx, nonce, ping.target(), RELAYS, false);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headcount_state::{Claim, Instance, Life, Version};

    const PERIOD: Duration = Duration::from_secs(1);

    fn failed(incarnation: u32) -> Update {
        let life = Life { generation: 1, instance: Instance::from_u64(1).expect("not zero") };
        let version = Version::new(life, incarnation, Status::Failed);
        Update::claim(Claim { id: MemberId::of("x"), version, over: None })
    }

    fn due(part: &Verifications) -> Option<Time> {
        part.due()
    }

    #[test]
    fn the_subject_is_pinged_each_period_and_judged_after_three() {
        let mut open = Verifications::default();
        assert!(open.open(Time::ZERO, &failed(0), Length::Full));
        assert!(!open.open(Time::ZERO, &failed(1), Length::Full), "a newer claim joins");
        for second in 0..3u64 {
            let now = Time::from_millis(second * 1_000);
            assert_eq!(due(&open), Some(now));
            let step = open.pop_due(now, PERIOD, PERIOD, false);
            let relays = second > 0;
            assert!(matches!(step, Some(Step::Ping { relays: r, .. }) if r == relays));
        }
        let step = open.pop_due(Time::from_millis(3_000), PERIOD, PERIOD, false);
        let Some(Step::Judge { claim, alive }) = step else { panic!("{step:?}") };
        assert_eq!((claim, alive), (failed(1), false));
        assert_eq!(due(&open), None);
    }

    #[test]
    fn a_dispute_turns_a_conditionally_brief_verification_into_a_full_one() {
        let pings = |length, is_disputed: bool| {
            let mut open = Verifications::default();
            open.open(Time::ZERO, &failed(0), length);
            // The dispute arises only after the last ping of a brief verification.
            let steps = (0..).map_while(|step| {
                open.pop_due(due(&open)?, PERIOD, PERIOD, is_disputed && step >= BRIEF_PINGS)
            });
            steps.filter(|step| matches!(step, Step::Ping { .. })).count() as u32
        };
        assert_eq!(pings(Length::BriefUnlessDisputed, false), BRIEF_PINGS);
        assert_eq!(pings(Length::BriefUnlessDisputed, true), PINGS);
        assert_eq!(pings(Length::Brief, true), BRIEF_PINGS);
    }

    #[test]
    fn a_closed_verification_takes_no_more_steps() {
        let mut open = Verifications::default();
        open.open(Time::ZERO, &failed(0), Length::Full);
        assert!(open.close(MemberId::of("x")));
        assert!(open.pop_due(Time::MAX, PERIOD, PERIOD, false).is_none());
    }

    #[test]
    fn a_subject_whose_port_refuses_is_judged_after_relays_were_asked() {
        let answer_time = Duration::from_millis(200);
        let mut open = Verifications::default();
        open.open(Time::ZERO, &failed(0), Length::Full);
        open.refused(MemberId::of("x"));
        assert!(open.pop_due(Time::ZERO, PERIOD, answer_time, false).is_some());
        let step = open.pop_due(Time::from_millis(200), PERIOD, answer_time, false);
        assert!(matches!(step, Some(Step::Ping { relays: true, .. })), "{step:?}");
        let step = open.pop_due(Time::from_millis(1_200), PERIOD, answer_time, false);
        assert!(matches!(step, Some(Step::Judge { alive: false, .. })), "{step:?}");
    }
}
