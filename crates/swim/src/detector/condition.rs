//! Whether this node can trust what it sees. Every rule that depends on that reads the one [`Condition`] judged here.
//!
//! The opinions of other members and this condition are independent safeties: either alone keeps a frozen node from
//! accusing anybody.
//!
//! For the detection time D and the period T, a node's condition is *normal*, unless it is:
//!
//! - *suppressed*, after 1.6 T without any message;
//! - *stalled*, for T after one of its timers was 0.6 T late;
//! - *partitioned*, while more than a fifth of the members are suspect or have failed within 3 D.

use std::collections::VecDeque;
use std::time::Duration;

use headcount_state::{ChangeKind, MemberId, Time};

use super::timing::Timing;
use crate::detector::FailureDetector;
use crate::lifecycle::{LifeCycle, MemberChange};
use crate::shared::context::Context;
use crate::timers::Timers;

/// The latest pings by which a node judges its own links.
const OUTCOMES: usize = 32;

/// With fewer pings than this a node does not judge its own links.
const OUTCOMES_MIN: usize = 8;

/// More than one silent member in this many suggests a partition.
const PARTITION_SHARE: usize = 5;

/// The times of at most this many failures are remembered.
const FAILURES_MAX: usize = 64;

/// How far this node can trust what it sees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    Normal,
    /// Many members are silent. They may be dead, or this node may be on one side of a partition.
    Partitioned,
    /// This process stood still. It may have missed answers.
    Stalled,
    /// It has heard no member for [`Timing::suppression`], and accuses nobody. It is reported as isolated only later.
    Suppressed,
}

/// What the condition follows from.
#[derive(Clone, Copy, Debug, Default)]
struct Symptoms {
    live: usize,
    suspects: usize,
    failed_lately: usize,
    /// The time since any member was heard.
    silence: Duration,
    has_stalled: bool,
}

impl Condition {
    fn of(symptoms: Symptoms, timing: &Timing) -> Condition {
        let Symptoms { live, suspects, failed_lately, silence, has_stalled } = symptoms;
        // In a cluster of two, the silence of the other member is all the evidence there can be.
        if live > 2 && silence > timing.suppression() {
            Condition::Suppressed
        } else if has_stalled {
            Condition::Stalled
        } else if (suspects + failed_lately) * PARTITION_SHARE > live + failed_lately {
            Condition::Partitioned
        } else {
            Condition::Normal
        }
    }
}

/// A node that gets no acks opens no more cases than this.
const UNANSWERED_CASES_MAX: usize = 3;

/// This node's own recent history.
#[derive(Clone, Debug, Default)]
pub(crate) struct OwnHistory {
    stalled_until: Time,
    /// When it judges members again after its last stall.
    resumes: Time,
    /// The latest scheduled pings, and whether a datagram answered each.
    outcomes: VecDeque<(MemberId, bool)>,
    /// When this node learned of the latest failures.
    failures: VecDeque<Time>,
    /// When it last learned that any member had refuted an accusation.
    pub(super) refutation: Option<Time>,
    /// When any member last answered a ping.
    last_ack: Option<Time>,
    /// The start and the end of the last long time without any ack.
    last_gap: Option<(Time, Time)>,
}

impl OwnHistory {
    pub(super) fn record_ping(&mut self, peer: MemberId, is_acked: bool) {
        if self.outcomes.len() == OUTCOMES {
            self.outcomes.pop_front();
        }
        self.outcomes.push_back((peer, is_acked));
    }

    pub(super) fn record_ack(&mut self, now: Time, timing: &Timing) {
        self.last_gap = self.gap(now, timing);
        self.last_ack = Some(now);
    }

    /// The latest time in which no member answered for longer than a member may pause. It may last until `now`.
    pub(super) fn gap(&self, now: Time, timing: &Timing) -> Option<(Time, Time)> {
        let begun = self.last_ack.filter(|at| *at + timing.detection_time - timing.period <= now);
        begun.map(|at| (at, now)).or(self.last_gap)
    }

    /// Whether this node has learned of any failure since then.
    pub(super) fn has_failure_since(&self, since: Time) -> bool {
        self.failures.front().is_some_and(|at| *at > since)
    }

    /// The share of the latest pings that were lost, among those to the members for which `counts` is true. `None` if
    /// there are fewer than `pings_min` such pings.
    pub(super) fn loss_to(
        &self,
        counts: impl Fn(MemberId) -> bool,
        pings_min: usize,
    ) -> Option<f64> {
        let pings = || self.outcomes.iter().filter(|(to, _)| counts(*to));
        let (all, lost) = (pings().count(), pings().filter(|(_, is_acked)| !is_acked).count());
        (all >= pings_min).then(|| lost as f64 / all as f64)
    }

    pub(super) fn loss_to_others(&self, peer: MemberId) -> f64 {
        self.loss_to(|id| id != peer, OUTCOMES_MIN).unwrap_or(0.0)
    }

    pub(super) fn is_sure(&self) -> bool {
        self.outcomes.len() >= OUTCOMES_MIN
    }
}

impl LifeCycle for OwnHistory {
    fn member_changed(&mut self, change: &MemberChange) {
        match change.kind {
            ChangeKind::Refuted | ChangeKind::Renewed | ChangeKind::Recovered => {
                self.refutation = Some(change.now);
            }
            ChangeKind::Failed => {
                self.failures.truncate(FAILURES_MAX - 1);
                self.failures.push_front(change.now);
            }
            _ => {}
        }
    }
}

impl FailureDetector {
    pub(super) fn condition(&self, cx: &Context<'_>) -> Condition {
        let lately = cx.now - self.timing.partition();
        let symptoms = Symptoms {
            live: cx.table.live_len(),
            suspects: self.suspicions.len(),
            failed_lately: self.own.failures.partition_point(|at| *at > lately),
            silence: cx.now.since(cx.last_heard),
            has_stalled: cx.now < self.own.stalled_until,
        };
        Condition::of(symptoms, &self.timing)
    }

    /// Whether this node may accuse members, or confirm accusations.
    pub(super) fn may_accuse(&self, cx: &Context<'_>) -> bool {
        cx.table.is_member()
            && cx.now >= self.own.resumes
            && self.condition(cx) != Condition::Suppressed
    }

    /// Whether this node has several cases open, and no member answers its pings. It may be unable to send, and would
    /// then investigate every member in vain.
    pub(super) fn is_unanswered(&self, cx: &Context<'_>) -> bool {
        self.own.last_ack.is_some_and(|at| cx.now.since(at) > self.timing.patience())
            && self.records.inquiries().nth(UNANSWERED_CASES_MAX - 1).is_some()
    }

    /// How late the next timer of this node is, if that shows that the process stood still.
    pub(crate) fn stall(&self, now: Time, timers: &Timers) -> Option<Duration> {
        timers.next().map(|due| now.since(due)).filter(|late| *late > self.timing.late())
    }

    /// This process stood still. It judges nobody until it has had time to read the answers that arrived meanwhile.
    /// After a brief stall its cases go on, because a node that stalls often would otherwise never finish one.
    pub(crate) fn quarantine(&mut self, cx: &mut Context<'_>, stall: Duration) {
        self.own.stalled_until = cx.now + self.timing.period;
        self.own.resumes = cx.now + self.timing.floor();
        cx.stats.quarantines += 1;
        if stall > self.timing.detection_time {
            self.restart_verifications();
            return self.drop_observations(cx);
        }
        cx.pings.excuse_observations(cx.now);
        self.records.postpone_inquiries(self.own.resumes);
        self.queries.postpone(self.own.resumes);
    }

    /// Drops investigations, queries and link tests. Their pings no longer count as missed, but their acks still count.
    pub(super) fn drop_observations(&mut self, cx: &mut Context<'_>) {
        cx.pings.excuse_observations(cx.now);
        for id in self.records.select(|record| record.investigation().is_some()) {
            self.records.close(id);
        }
        self.queries.clear();
        self.link_tests.clear();
        self.measurements.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEC: Duration = Duration::from_secs(1);
    const TIMING: Timing = Timing { period: SEC, detection_time: Duration::from_secs(5) };

    #[test]
    fn the_condition_follows_from_the_symptoms() {
        let calm = Symptoms { live: 20, ..Symptoms::default() };
        for (symptoms, condition) in [
            (calm, Condition::Normal),
            (Symptoms { suspects: 4, ..calm }, Condition::Normal),
            (Symptoms { suspects: 5, ..calm }, Condition::Partitioned),
            (Symptoms { suspects: 2, failed_lately: 3, ..calm }, Condition::Partitioned),
            (Symptoms { has_stalled: true, suspects: 9, ..calm }, Condition::Stalled),
            (Symptoms { silence: 2 * SEC, has_stalled: true, ..calm }, Condition::Suppressed),
            (Symptoms { silence: 9 * SEC, live: 2, ..calm }, Condition::Normal),
        ] {
            assert_eq!(Condition::of(symptoms, &TIMING), condition, "{symptoms:?}");
        }
    }

    #[test]
    fn loss_is_counted_on_the_latest_pings_to_others() {
        let (x, y) = (MemberId::of("x"), MemberId::of("y"));
        let mut own = OwnHistory::default();
        (1..OUTCOMES_MIN).for_each(|_| own.record_ping(y, false));
        assert_eq!(own.loss_to_others(x), 0.0, "too few");
        own.record_ping(y, true);
        assert_eq!(own.loss_to_others(x), 7.0 / 8.0);
        assert_eq!(own.loss_to_others(y), 0.0);
        (0..OUTCOMES).for_each(|_| own.record_ping(y, true));
        assert_eq!(own.loss_to_others(x), 0.0);
    }
}
