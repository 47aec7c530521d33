//! The bound on every wait of the detector: a member that stays silent gets no work from this node.
//!
//! ```text
//!   a ping ── an ack, or another member vouches ──> nothing to do
//!     └─ neither for the detection time ──> pinged every period
//!          └─ neither for almost three detection times ──> unreachable, until its own ack
//!
//!   a subject is unreachable ──> all members are pinged in turn, because more hosts may be unobserved
//!   a peer reports a member, or a suspicion does not end ──> this node pings that member now and then
//! ```
//! A verdict needs a witness, and the rules in `lost_ping.rs` wait for one however long it takes. The rule here needs
//! no peer and is no verdict: it changes no member table.

use headcount_state::{DelayMap, MemberId, Standing, Time};

use super::timing::{
    RECHECKS_AFTER_ACK, RECHECKS_BEFORE_UNREACHABLE, RECHECKS_MAX, RECHECKS_PER_PERIOD,
    REPORTED_PINGED_BY, SWEPT_PER_PERIOD,
};
use crate::detector::{Conclusion, FailureDetector};
use crate::ground::context::Context;
use crate::ground::pings::Purpose;
use crate::lifecycle::{LifeCycle, MemberChange, Size};

#[derive(Clone, Copy, Debug)]
struct Silence {
    /// When the first unanswered ping was sent.
    since: Time,
    /// Periods in which the member was due for another ping. A process that was paused has not had them.
    periods_overdue: u8,
    is_unreachable: bool,
}

/// The members that have not answered their last ping, each due when it is pinged again.
#[derive(Clone, Debug, Default)]
pub(crate) struct Silences {
    members: DelayMap<MemberId, Silence>,
    unreachable: usize,
    /// Pings that acks have caused in this period.
    rechecks: usize,
    /// The member that the sweep pinged last.
    swept: Option<MemberId>,
}

impl Silences {
    /// A member is pinged. Without an answer, the next ping is `due`.
    pub(crate) fn pinged(&mut self, now: Time, id: MemberId, due: Time) {
        if !self.members.contains(id) {
            let silence = Silence { since: now, periods_overdue: 0, is_unreachable: false };
            self.members.insert(id, silence, due);
        }
    }

    /// Another member has an ack. That does not make an unreachable member reachable from here.
    pub(crate) fn vouched(&mut self, id: MemberId) {
        if !self.is_unreachable(id) {
            self.members.remove(id);
        }
    }

    /// Whether this node has pinged the member in vain since this time or longer.
    pub(crate) fn is_silent_since(&self, id: MemberId, time: Time) -> bool {
        self.members.get(id).is_some_and(|silence| silence.since <= time)
    }

    pub(crate) fn is_unreachable(&self, id: MemberId) -> bool {
        self.unreachable > 0 && self.members.get(id).is_some_and(|silence| silence.is_unreachable)
    }

    /// The number of unreachable members.
    pub(crate) fn unreachable(&self) -> usize {
        self.unreachable
    }

    /// Takes the member for unreachable until it answers.
    pub(crate) fn assume_unreachable(&mut self, now: Time, id: MemberId) {
        self.forget(id);
        let silence = Silence { since: now, periods_overdue: 0, is_unreachable: true };
        self.members.insert(id, silence, now);
        self.unreachable += 1;
    }

    /// Forgets all silences. Returns the members that were unreachable.
    pub(crate) fn clear(&mut self) -> Vec<MemberId> {
        let members = std::mem::take(self).members;
        members.iter().filter(|(_, silence)| silence.is_unreachable).map(|(id, _)| id).collect()
    }
}

impl LifeCycle for Silences {
    fn forget(&mut self, id: MemberId) {
        let was_unreachable = self.members.remove(id).is_some_and(|it| it.is_unreachable);
        self.unreachable -= usize::from(was_unreachable);
    }

    fn member_changed(&mut self, change: &MemberChange) {
        if change.is_new_process() {
            self.forget(change.id);
        }
    }

    fn measure(&self, size: &mut Size) {
        size.bounded("silences", self.members.len(), size.members_max);
        size.add_heap(self.members.heap_bytes());
    }
}

impl FailureDetector {
    /// Once per period.
    pub(super) fn follow_silences(&mut self, cx: &mut Context<'_>, period: i64) {
        self.silences.rechecks = 0;
        // An isolated node shows all members as unreachable already, and `watch.rs` looks for a sign of life.
        let pings = matches!(cx.table.standing(), Standing::Member | Standing::BackingOff);
        if self.reach.is_alone() || !pings {
            return;
        }
        self.mark_unreachable(cx);
        self.recheck(cx, cx.now, RECHECKS_PER_PERIOD);
        self.sweep(cx);
        self.ping_reported(cx, period);
    }

    /// The member itself has answered a ping, whatever its purpose.
    pub(crate) fn member_answered(&mut self, cx: &mut Context<'_>, id: MemberId) {
        self.remeasure_unreachable(cx, id);
        let was_unreachable = self.silences.is_unreachable(id);
        self.silences.forget(id);
        if !was_unreachable {
            return;
        }
        if !self.is_unreachable(id) {
            self.conclude(Conclusion::Reachable(id));
        }
        // The network may have healed for other members too. Those not pinged in this period are next.
        if self.silences.rechecks < RECHECKS_MAX {
            self.silences.rechecks += RECHECKS_AFTER_ACK;
            let due = cx.now + self.timing.detection_time - self.timing.period;
            self.recheck(cx, due, RECHECKS_AFTER_ACK);
        }
    }

    fn mark_unreachable(&mut self, cx: &Context<'_>) {
        let mut marked = Vec::new();
        for (id, silence) in self.silences.members.iter_mut() {
            let silent_for = cx.now.since(silence.since);
            if silence.is_unreachable || silent_for < self.timing.detection_time {
                continue;
            }
            silence.periods_overdue = silence.periods_overdue.saturating_add(1);
            if silence.periods_overdue > RECHECKS_BEFORE_UNREACHABLE
                && silent_for >= self.timing.unreachable()
            {
                silence.is_unreachable = true;
                marked.push(id);
            }
        }
        self.silences.unreachable += marked.len();
        let new = marked.into_iter().filter(|id| !self.reach.is_unreachable(*id));
        self.conclusions.extend(new.map(Conclusion::Unreachable));
    }

    /// Pings up to `count` silent members that are due by this time, the most overdue first.
    pub(crate) fn recheck(&mut self, cx: &mut Context<'_>, due: Time, count: usize) {
        let due: Vec<_> =
            std::iter::from_fn(|| self.silences.members.pop_due(due)).take(count).collect();
        for (id, silence) in due {
            let wait = match silence.is_unreachable {
                true => self.timing.detection_time,
                // Due in the next period, wherever in it the timer falls.
                false => self.timing.floor(),
            };
            self.silences.members.insert(id, silence, cx.now + wait);
            // The observers of a reported member investigate it already. If all members did, a member that half of
            // them reach would be tested without end.
            let is_left_to_others =
                self.reach.is_reported(id) && !self.watch.subjects.contains(&id);
            if !silence.is_unreachable && !is_left_to_others && cx.table.is_member() {
                self.ping_also(cx, vec![id]);
            } else if !cx.pings.awaits(id) {
                self.ping_subject(cx, id, Purpose::Recheck);
            }
        }
    }

    /// While a subject is unreachable, the members after it may have no observer that can inform this node.
    fn sweep(&mut self, cx: &mut Context<'_>) {
        if !self.watch.subjects.iter().any(|id| self.silences.is_unreachable(*id)) {
            self.silences.swept = None;
            return;
        }
        let own = cx.table.own_id();
        let next = cx.table.live_after(self.silences.swept.unwrap_or(own)).filter(|id| *id != own);
        let mut next: Vec<MemberId> = next.take(SWEPT_PER_PERIOD).collect();
        self.silences.swept = next.last().copied();
        next.retain(|id| !self.silences.members.contains(*id));
        self.ping_also(cx, next);
    }

    /// Pings the members that peers report as unreachable, and suspects without a verdict. Each node has its own
    /// period for that, and a longer interval in a large cluster.
    fn ping_reported(&mut self, cx: &mut Context<'_>, period: i64) {
        let (own, lasting) = (cx.table.own_id(), self.timing.detection_time * 2);
        let interval = lasting.div_duration_f64(self.timing.period) as u64
            * cx.table.live_len().div_ceil(REPORTED_PINGED_BY).max(1) as u64;
        let is_turn = |id: &MemberId| {
            let offset = own.as_u64() ^ id.as_u64();
            offset.wrapping_add_signed(period).is_multiple_of(interval)
        };
        let is_lasting =
            |id: &MemberId| self.suspicions.since(*id).is_some_and(|at| at + lasting <= cx.now);
        let doubtful = self.reach.reported().chain(self.suspicions.suspects().filter(is_lasting));
        let is_new = |id: &MemberId| {
            cx.table.is_peer(*id)
                && !self.silences.members.contains(*id)
                && !self.is_unreachable(*id)
        };
        let due = doubtful.filter(is_turn).filter(is_new).take(RECHECKS_PER_PERIOD);
        for id in due.collect::<Vec<MemberId>>() {
            self.ping_subject(cx, id, Purpose::Recheck);
        }
    }
}
