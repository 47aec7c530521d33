//! Whether a verdict of another member is accepted at once.
//!
//! ```text
//!   the member answered later than the verdict allows       verified (verification.rs)
//!   large cluster; many members have refuted lately         verified
//!   this node finds it silent, or its link bad, too         accepted
//!   large cluster; the accuser and a witness observe it,    accepted
//!     and were known and not in doubt here meanwhile;
//!     this node was not on the smaller side of a partition
//!   large cluster; the accuser observes it as above,
//!     and no member has refuted anything lately
//!       suspected here, with a witness, before the          accepted
//!         accuser's last round of pings
//!       otherwise                                           verified briefly, unless a member refutes meanwhile
//!   suspected here for a while, and not refuted             verified briefly
//!   otherwise                                               verified
//! ```
//! So a broken node that calls everybody failed removes no member that answers. No verdict is refused
//! either, so no dead member stays alive for a node that knows other observers.
//!
//! The loss of a zone looks like a partition, and verifying each verdict at each node would take seconds. The
//! danger is a verdict from the other side about a member on this side. Such a verdict is not accepted:
//!
//! 1. If the suspicion arrived before the accuser's last pings, the partition had healed by then. A member on this
//!    side would have answered those pings, and there would be no verdict.
//! 2. That argument fails if the partition is one-way or returns, or if the last round was unusually long. But then
//!    accusations have reached running members, which refute them, and refutations are gossiped first. A dead zone
//!    refutes nothing.
//! 3. This side usually suspects the accuser too.

use std::collections::VecDeque;

use headcount_state::{
    ChangeKind, Evidence, Life, MemberId, Reason, Status, Time, Trust, Update, Witnesses,
};

use super::timing::{PARTITION_TIMES, REACH};
use crate::detector::FailureDetector;
use crate::ground::context::Context;
use crate::lifecycle::{LifeCycle, MemberChange};

/// At most this many arrivals, and as many refutations, are remembered.
const ARRIVALS_MAX: usize = 256;

/// More than one refutation for this many members, within the detection time, suggests that a partition has healed.
const MEMBERS_PER_REFUTATION: usize = 20;

/// The latest joins, returns and refutations, with the times at which this node learned of them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Arrivals {
    latest: VecDeque<(Time, MemberId)>,
    /// When this node learned that members had refuted accusations, oldest first.
    refutations: VecDeque<Time>,
}

impl Arrivals {
    /// A member has refuted an accusation. It may be this node.
    pub(crate) fn record_refutation(&mut self, now: Time) {
        if self.refutations.len() == ARRIVALS_MAX {
            self.refutations.pop_front();
        }
        self.refutations.push_back(now);
    }

    fn refutations_since(&self, since: Time) -> usize {
        self.refutations.len() - self.refutations.partition_point(|at| *at < since)
    }

    /// Whether a live member has been known here since then.
    fn has_known(&self, id: MemberId, since: Time) -> bool {
        let forgotten = self.latest.len() == ARRIVALS_MAX
            && self.latest.front().is_some_and(|(oldest, _)| *oldest > since);
        !forgotten && !self.latest.iter().any(|(at, member)| *member == id && *at > since)
    }
}

impl LifeCycle for Arrivals {
    fn member_changed(&mut self, change: &MemberChange) {
        if matches!(change.kind, ChangeKind::Refuted | ChangeKind::Renewed | ChangeKind::Recovered)
        {
            self.record_refutation(change.now);
        }
        if change.is_new_process() {
            if self.latest.len() == ARRIVALS_MAX {
                self.latest.pop_front();
            }
            self.latest.push_back((change.now, change.id));
        }
    }
}

impl FailureDetector {
    /// Whether a fresh claim that a live member has failed must be verified first.
    pub(crate) fn trust_in_verdict(&self, cx: &Context<'_>, update: &Update, held: Life) -> Trust {
        let id = update.claim.id;
        let timing = &self.timing;
        let made = cx.now - update.age;
        let reason = update.evidence.map(|evidence| evidence.reason);
        let lately = cx.now - timing.detection_time;
        let bad_here = self.link_tests.found_bad_since(id, cx.now - timing.link_test_cooldown());
        let silent_here = self.investigations.is_silent(id)
            || self.unanswered.is_one_of_many(id)
            || self.queries.confirmed_since(id, lately);
        let heard = cx.heartbeats.get(id);
        let heard = heard.filter(|it| it.life.instance == held.instance && it.life >= held);
        // A bad link lets some datagrams through.
        let allowed = match reason {
            Some(Reason::Link) => Time::MAX,
            Some(Reason::Silent) => made - timing.private(),
            Some(Reason::Refused) | None => made,
        };
        if heard.is_some_and(|heartbeat| heartbeat.at > allowed) {
            return Trust::VerifyFirst;
        }
        let is_large = cx.table.live_len() > REACH + 1;
        if is_large && self.may_have_healed(cx) {
            return Trust::VerifyFirst;
        }
        if silent_here || (reason == Some(Reason::Link) && bad_here) {
            return Trust::Accept;
        }
        let trusts_witnesses = is_large && !self.may_have_been_cut_off(cx, id);
        let witnessed = |it: Evidence| self.is_witnessed(cx, update, it.witnesses);
        match (trusts_witnesses && update.evidence.is_some_and(witnessed))
            || (self.follows_known_suspicion(cx, update) && self.is_undisputed(cx, update))
        {
            true => Trust::Accept,
            false => Trust::VerifyFirst,
        }
    }

    /// Whether this node knew of the suspicion before the last round of pings that led to the verdict.
    ///
    /// The witnesses are those of the suspicion. An accuser that may have been cut off names none in its verdict,
    /// which older releases rely on.
    fn follows_known_suspicion(&self, cx: &Context<'_>, update: &Update) -> bool {
        let id = update.claim.id;
        let last_round = cx.now - update.age - self.timing.last_round();
        let suspected = self.suspicions.running_since(id, update.claim.version);
        let witnessed = |it: Evidence| self.is_witnessed(cx, update, it.witnesses);
        suspected.is_some_and(|since| since <= last_round)
            && cx.table.get(id).and_then(|record| record.evidence).is_some_and(witnessed)
    }

    /// Whether a verdict of silence comes from an observer in a large cluster, and nothing suggests that accused
    /// members are running.
    pub(crate) fn is_undisputed(&self, cx: &Context<'_>, update: &Update) -> bool {
        let made = cx.now - update.age;
        let heard = cx.heartbeats.get(update.claim.id);
        // The age of a claim omits its time in transit, and a brief verification waits only for fast acks.
        let is_fast = self.round_trip_max() <= self.timing.floor();
        is_fast
            && cx.table.live_len() > REACH + 1
            && update.evidence.is_some_and(|evidence| evidence.reason == Reason::Silent)
            && !self.saw_refutation_around(made)
            && !self.accusations_suppressed(cx)
            && heard.is_none_or(|heartbeat| heartbeat.at <= made - self.timing.private())
            && self.is_accused_by_observer(cx, update)
    }

    /// Whether any member has refuted an accusation since one detection time before `time`.
    pub(crate) fn saw_refutation_around(&self, time: Time) -> bool {
        self.arrivals.refutations_since(time - self.timing.detection_time) > 0
    }

    /// Whether many members have refuted accusations lately. When a partition heals, the other signs of it end with
    /// these refutations, while verdicts of the other side are still arriving. Even this node's own missed ping proves
    /// little then: among so many verdicts, one may match a ping that was lost by chance.
    fn may_have_healed(&self, cx: &Context<'_>) -> bool {
        let refuted = self.arrivals.refutations_since(cx.now - self.timing.detection_time);
        refuted == ARRIVALS_MAX || refuted * MEMBERS_PER_REFUTATION > cx.table.live_len()
    }

    /// Whether this node lost most of its pings within the detection time, or a fifth of all members were
    /// silent lately.
    ///
    /// That is so on the smaller side of every partition. So the verdicts that it reaches, and those that
    /// it hears of when the partition heals, are verified. If a tenth of all members die together, hardly
    /// anybody finds that.
    ///
    /// A sixth would slow the detection of mass failures. A quarter would let about four times as many
    /// verdicts of a partition through.
    pub(crate) fn may_have_been_cut_off(&self, cx: &Context<'_>, subject: MemberId) -> bool {
        let since = cx.now - self.timing.detection_time * PARTITION_TIMES;
        let lost = self.backoff.lost_besides(subject, since);
        let silent = self.suspicions.len() + lost;
        self.self_check.lost_most_pings(cx.now - self.timing.detection_time)
            || silent * 5 > cx.table.live_len() + lost
    }

    /// Whether the suspicion before a verdict has been known here for long enough to be refuted.
    pub(crate) fn could_have_been_refuted(&self, cx: &Context<'_>, update: &Update) -> bool {
        let suspected = self.suspicions.running_since(update.claim.id, update.claim.version);
        suspected.is_some_and(|since| cx.now.since(since) >= self.timing.refutable())
    }

    /// Whether the accuser and two of the witnesses observe the member. The accuser may be one of the two.
    fn is_witnessed(&self, cx: &Context<'_>, update: &Update, witnesses: Witnesses) -> bool {
        self.count_observers(cx, update, 2, |id| witnesses.contains(id)) == 2
            && self.is_accused_by_observer(cx, update)
    }

    fn is_accused_by_observer(&self, cx: &Context<'_>, update: &Update) -> bool {
        self.count_observers(cx, update, 1, |id| Some(id) == update.accuser) == 1
    }

    /// How many of the named members observe the accused one, as this node sees the ring. Counts up to `max`.
    ///
    /// An observer counts only if this node has known it since the member fell silent, and did not
    /// suspect it. Otherwise a partition may have healed, and what the observer noticed was the
    /// partition.
    fn count_observers(
        &self,
        cx: &Context<'_>,
        update: &Update,
        max: usize,
        is_named: impl Fn(MemberId) -> bool,
    ) -> usize {
        let Some(evidence) = update.evidence else { return 0 };
        let silent_since = cx.now - update.age - evidence.last_ack_age;
        let undoubted = |observer: &MemberId| {
            let record = cx.table.get(*observer);
            record.is_some_and(|it| it.claim.status() == Status::Alive && it.since <= silent_since)
                && self.arrivals.has_known(*observer, silent_since)
        };
        let observers = cx.table.live_before(update.claim.id).take(REACH);
        observers.filter(|id| is_named(*id)).filter(undoubted).take(max).count()
    }
}
