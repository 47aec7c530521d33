//! What this node knows about a member: one record for each member that it pings or inquires about.
//!
//! ```text
//!   heard ── a ping is missed ──> missed ── others are asked ──> asking ──> suspected ──> failed
//!     ^                             │                                                       ^
//!     └── an ack, at any stage      └─ three detection times ──> unreachable                │
//!   any stage ── the verdict of another member is unconfirmed ──> verifying ────────────────┘
//! ```
//! All evidence belongs to one process at one address. The record ends when either changes, and
//! when the member is no longer live.

pub(crate) mod investigation;
pub(crate) mod link;
pub(crate) mod link_state;
mod loss;
mod port;
pub(crate) mod verification;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use headcount_heartbeat::{LinkCondition, LinkMeter};
use headcount_state::{MemberId, Status, Time};

use self::investigation::Investigation;
use self::link::{Answer, LinkRecord};
use self::link_state::LinkState;
use self::loss::{EXPIRY_PERIODS, LossScore};
use self::verification::Verification;
use crate::config::Config;
use crate::detector::timing::Timing;
use crate::lifecycle::{LifeCycle, MemberChange, Size};
use crate::optional_time::OptionalTime;
use crate::shared::context::Context;
use crate::timers::{Timer, Timers};

/// At most this many records of members without an open case: those of the subjects, and some
/// others.
pub(crate) const HEARD_MAX: usize = 64;

/// What this node is doing about a member.
#[derive(Clone, Debug)]
pub(crate) enum Inquiry {
    /// It has missed a ping or knows of a suspicion, and asks other members.
    Asking(Investigation),
    /// It checks the verdict of another member.
    Verifying(Verification),
}

/// The last query of another member about this one.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LastQuery {
    pub(crate) at: Time,
    pub(crate) silent_since: Time,
    /// It came from an observer of the member, which will reach a verdict.
    pub(crate) by_observer: bool,
    /// When this node confirmed the silence.
    pub(crate) confirmed: Option<Time>,
}

/// The evidence about one member.
#[derive(Clone, Debug)]
pub(crate) struct MemberRecord {
    /// Latency, loss, the last ack and the state of the port.
    pub(crate) link: LinkRecord,
    /// Whether the member is reachable over that link.
    pub(crate) state: LinkState,
    pub(crate) last_query: Option<LastQuery>,
    /// When the last link test of the member began, here or elsewhere.
    pub(crate) tested: Option<Time>,
    /// Until then this node would see the process end, because it keeps its will.
    pub(crate) will_until: Time,
    /// The inquiry, and when its next step is due.
    inquiry: Option<(Time, Box<Inquiry>)>,
}

impl MemberRecord {
    /// Whether the member gets no work from this node.
    pub(crate) fn is_unreachable(&self) -> bool {
        self.state.is_unreachable()
    }

    pub(crate) fn is_overdue(&self) -> bool {
        self.state.is_overdue()
    }

    /// Whether the member has missed its last ping, and nobody has vouched for it since.
    pub(crate) fn is_missed(&self) -> bool {
        self.is_overdue() || (self.state.has_silence() && self.link.has_missed_ping())
    }

    pub(crate) fn has_inquiry(&self) -> bool {
        self.inquiry.is_some()
    }

    pub(crate) fn investigation(&self) -> Option<&Investigation> {
        let Inquiry::Asking(investigation) = &*self.inquiry.as_ref()?.1 else { return None };
        Some(investigation)
    }

    pub(crate) fn verification(&self) -> Option<&Verification> {
        let Inquiry::Verifying(verification) = &*self.inquiry.as_ref()?.1 else { return None };
        Some(verification)
    }

    fn is_only_heard(&self, now: Time) -> bool {
        let has_open_case = self.state.has_silence() || self.has_inquiry() || self.is_unreachable();
        !has_open_case && self.will_until <= now
    }
}

/// The records, by member.
#[derive(Clone, Debug)]
pub(crate) struct Records {
    records: BTreeMap<MemberId, MemberRecord>,
    /// A record without any evidence.
    blank: MemberRecord,
    /// The members with an inquiry, by the time of its next step.
    due: BTreeSet<(Time, MemberId)>,
    overdue: usize,
    verifying: usize,
    /// All pings to all members.
    pooled: LinkMeter,
}

impl Records {
    pub(crate) fn new(config: &Config) -> Records {
        let blank = MemberRecord {
            link: LinkRecord::new(config),
            state: LinkState::new(),
            last_query: None,
            tested: None,
            will_until: Time::ZERO,
            inquiry: None,
        };
        let (records, due, pooled) = Default::default();
        Records { records, blank, due, overdue: 0, verifying: 0, pooled }
    }

    /// The record of a member, or one without any evidence.
    pub(crate) fn get(&self, id: MemberId) -> &MemberRecord {
        self.known(id).unwrap_or(&self.blank)
    }

    pub(crate) fn link(&self, id: MemberId) -> &LinkRecord {
        &self.get(id).link
    }

    pub(crate) fn state(&self, id: MemberId) -> &LinkState {
        &self.get(id).state
    }

    pub(crate) fn known(&self, id: MemberId) -> Option<&MemberRecord> {
        self.records.get(&id)
    }

    pub(crate) fn known_mut(&mut self, id: MemberId) -> Option<&mut MemberRecord> {
        self.records.get_mut(&id)
    }

    /// The record of a member. Starts one if there is none.
    pub(crate) fn entry(&mut self, id: MemberId) -> &mut MemberRecord {
        self.records.entry(id).or_insert_with(|| self.blank.clone())
    }

    /// All records, in id order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (MemberId, &MemberRecord)> {
        self.records.iter().map(|(id, record)| (*id, record))
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (MemberId, &mut MemberRecord)> {
        self.records.iter_mut().map(|(id, record)| (*id, record))
    }

    /// The members whose records match, in id order.
    pub(crate) fn select(&self, matches: impl Fn(&MemberRecord) -> bool) -> Vec<MemberId> {
        self.iter().filter(|(_, record)| matches(record)).map(|(id, _)| id).collect()
    }

    /// The member that answered a ping last, among those that `counts`.
    pub(crate) fn answered_last(&self, counts: impl Fn(MemberId) -> bool) -> Option<MemberId> {
        let answered = self.iter().filter(|(id, it)| it.link.acked.is_some() && counts(*id));
        answered.max_by_key(|(_, record)| record.link.acked).map(|(id, _)| id)
    }

    /// Once per period: drops the surplus of members without an open case, those with the oldest
    /// acks first.
    pub(crate) fn trim(&mut self, now: Time) {
        if self.records.len() > HEARD_MAX {
            let mut heard = self.select(|record| record.is_only_heard(now));
            heard.sort_by_cached_key(|id| self.link(*id).acked);
            heard.iter().rev().skip(HEARD_MAX).for_each(|id| self.forget(*id));
        }
    }

    /// Once per period. If this node no longer pings a member, no ack would show that the link has
    /// healed.
    pub(crate) fn expire_loss_scores(&mut self, now: Time, config: &Config) {
        let lately = now - config.longest_period() * EXPIRY_PERIODS;
        for (_, record) in self.iter_mut().filter(|(_, it)| it.link.acked.is_none_or_before(lately))
        {
            record.link.loss = LossScore::default();
        }
    }

    /// All links as if they were one.
    pub(crate) fn pooled(&self) -> LinkCondition {
        self.pooled.condition()
    }

    /// The mean round trip over all links.
    pub(crate) fn mean_round_trip(&self) -> Duration {
        self.pooled.round_trip().mean().unwrap_or_default()
    }

    pub(crate) fn answered(&mut self, id: MemberId, answer: Answer) {
        self.entry(id).link.answered(answer);
        answer.count(&mut self.pooled);
    }

    pub(crate) fn unanswered(&mut self, id: MemberId) {
        self.entry(id).link.unanswered();
        self.pooled.unanswered();
    }

    /// Another member has an ack. That does not make an unreachable member reachable from here.
    pub(crate) fn vouched(&mut self, id: MemberId) {
        if let Some(record) = self.known_mut(id) {
            record.state.vouched();
        }
    }

    /// How long an ack of `id` may take.
    pub(crate) fn answer_time(&self, cx: &Context<'_>, timing: &Timing, id: MemberId) -> Duration {
        match cx.needs_stream(id) {
            true => self.link(id).longest_timeout(timing),
            false => self.link(id).timeout(timing),
        }
    }

    /// The number of members whose silence is overdue.
    pub(crate) fn overdue(&self) -> usize {
        self.overdue
    }

    /// Applies a transition to the state of a link, and keeps the number of overdue members.
    pub(crate) fn change_state(&mut self, id: MemberId, transition: impl FnOnce(&mut LinkState)) {
        let state = &mut self.entry(id).state;
        let was_overdue = state.is_overdue();
        transition(state);
        let is_overdue = state.is_overdue();
        self.overdue = self.overdue + usize::from(is_overdue) - usize::from(was_overdue);
    }

    /// The member is unreachable until its next ack, and is due for a ping.
    pub(crate) fn await_ack(&mut self, now: Time, id: MemberId) {
        self.change_state(id, |state| state.await_ack(now));
    }

    /// Starts or continues an inquiry, in place of any other about the member.
    pub(crate) fn open(&mut self, id: MemberId, inquiry: Inquiry, due: Time) {
        self.close(id);
        self.verifying += usize::from(matches!(inquiry, Inquiry::Verifying(_)));
        self.entry(id).inquiry = Some((due, Box::new(inquiry)));
        self.due.insert((due, id));
    }

    pub(crate) fn close(&mut self, id: MemberId) -> Option<Inquiry> {
        let (due, inquiry) = self.known_mut(id)?.inquiry.take()?;
        self.due.remove(&(due, id));
        self.verifying -= usize::from(matches!(*inquiry, Inquiry::Verifying(_)));
        Some(*inquiry)
    }

    pub(crate) fn inquiry_mut(&mut self, id: MemberId) -> Option<&mut Inquiry> {
        Some(&mut self.known_mut(id)?.inquiry.as_mut()?.1)
    }

    /// The members with an inquiry, and their records.
    pub(crate) fn inquiries(&self) -> impl Iterator<Item = (MemberId, &MemberRecord)> {
        self.due.iter().map(|(_, id)| (*id, self.get(*id)))
    }

    /// Postpones the next step of each inquiry to `until`. See also [`Verification::try_postpone`].
    pub(crate) fn postpone_inquiries(&mut self, until: Time) {
        let early = self.due.iter().take_while(|(due, _)| *due < until).map(|(_, id)| *id);
        for id in early.collect::<Vec<MemberId>>() {
            if let Some(Inquiry::Verifying(open)) = self.inquiry_mut(id)
                && !open.try_postpone()
            {
                continue;
            }
            if let Some(inquiry) = self.close(id) {
                self.open(id, inquiry, until);
            }
        }
    }

    /// Takes out one inquiry whose next step is due.
    pub(crate) fn pop_due(&mut self, now: Time) -> Option<(MemberId, Inquiry)> {
        let (_, id) = self.due.first().copied().filter(|(due, _)| *due <= now)?;
        Some((id, self.close(id)?))
    }
}

impl LifeCycle for Records {
    fn forget(&mut self, id: MemberId) {
        self.close(id);
        self.overdue -= usize::from(self.records.remove(&id).is_some_and(|it| it.is_overdue()));
    }

    fn member_changed(&mut self, change: &MemberChange) {
        let is_investigated = || self.get(change.id).investigation().is_some();
        if change.is_new_process() {
            self.forget(change.id);
        } else if change.claim.status() != Status::Suspect && is_investigated() {
            self.close(change.id);
        }
    }

    fn set_timers(&self, timers: &mut Timers) {
        timers.set(Timer::Inquiry, self.due.first().map(|(due, _)| *due));
    }

    fn measure(&self, size: &mut Size) {
        size.bounded("investigations", self.due.len() - self.verifying, size.members_max);
        size.bounded("verifications", self.verifying, size.members_max);
        let silent = || self.records.values().filter(|record| record.state.has_silence());
        let unanswered = silent().filter(|record| record.link.acked.is_none()).count();
        size.bounded("silences", silent().count(), size.members_max);
        size.bounded("unanswered", unanswered, size.members_max);
        let open_cases = self.records.len().saturating_sub(HEARD_MAX);
        size.add_heap(
            open_cases * size_of::<MemberRecord>() + self.due.len() * size_of::<Inquiry>(),
        );
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use headcount_wire::ClusterId;

    use super::*;

    #[test]
    fn the_member_with_the_oldest_ack_makes_room_unless_it_has_an_open_case() {
        let mut records = Records::new(&Config::new(ClusterId::of("test")));
        let id = |number: u64| MemberId::of(&number.to_string());
        for number in 0..HEARD_MAX as u64 + 2 {
            let (sent, took) = (Time::from_millis(number), Duration::ZERO);
            records.answered(id(number), Answer { sent, took, timeout: took, by_stream: false });
        }
        records.await_ack(Time::ZERO, id(0));
        records.trim(Time::ZERO);
        assert_eq!(
            [0, 1, 2].map(|number| records.known(id(number)).is_some()),
            [true, false, true]
        );
        records.forget(id(0));
        assert_eq!(records.overdue(), 0);
    }
}
