//! Whether this node can trust what it sees. Every rule that depends on that reads the one
//! [`Condition`] judged here.
//!
//! The opinions of other members and this condition are independent safeties: either alone keeps a
//! frozen node from accusing anybody.
//!
//! For the detection time D and the period T, a node's condition is *normal*, unless it is:
//!
//! - *suppressed*, after 1.6 T without any message;
//! - *stalled*, for T after one of its timers was 0.6 T late;
//! - *partitioned*, while more than a fifth of the members are suspect or have failed within 3 D.
//!
//! # Rules of the detector `observers`
//! - A suppressed node accuses nobody. After 2 T without an ack, a node opens at most three
//!   inquiries.
//!   - Why: Its accusations only cause traffic.
//!   - Test: `one-way-accuser-brief`, `half-cannot-send`.
//! - After a stall, a node postpones its inquiries by D/25, or drops them and restarts its
//!   verifications if the stall was longer than D.
//!   - Why: Answers may wait in its socket, and older evidence is outdated.
//!   - Test: `stalls-of-all-survivors`, `stall-during-a-verification`,
//!     `a_brief_stall_postpones_a_verification`.

use std::time::Duration;

use headcount_state::Time;

use super::own_history::is_suppressed;
use super::timing::Timing;
use crate::detector::FailureDetector;
use crate::shared::context::Context;
use crate::timers::Timers;

/// More than one silent member in this many suggests a partition.
const PARTITION_SHARE: usize = 5;

/// How far this node can trust what it sees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    Normal,
    /// Many members are silent. They may be dead, or this node may be on one side of a partition.
    Partitioned,
    /// This process stood still. It may have missed answers.
    Stalled,
    /// It has heard no member for [`Timing::suppression`], and accuses nobody. It is reported as
    /// isolated only later.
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
        if is_suppressed(live, silence, timing) {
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

impl FailureDetector {
    pub(super) fn condition(&self, cx: &Context<'_>) -> Condition {
        let lately = cx.now - self.timing.partition();
        let symptoms = Symptoms {
            live: cx.table.live_len(),
            suspects: self.suspicions.len(),
            failed_lately: self.own.failures_since(lately),
            silence: cx.now.since(cx.last_heard),
            has_stalled: self.own.has_just_stalled(cx.now),
        };
        Condition::of(symptoms, &self.timing)
    }

    /// Whether this node may accuse members, or confirm accusations.
    pub(super) fn may_accuse(&self, cx: &Context<'_>) -> bool {
        self.own.may_accuse(cx, &self.timing)
    }

    /// Whether this node has several cases open, and no member answers its pings. It may be unable
    /// to send, and would then investigate every member in vain.
    pub(super) fn is_unanswered(&self, cx: &Context<'_>) -> bool {
        self.own.last_ack().is_some_and(|at| cx.now.since(at) > self.timing.patience())
            && self.records.inquiries().nth(UNANSWERED_CASES_MAX - 1).is_some()
    }

    /// How late the next timer of this node is, if that shows that the process stood still.
    pub(crate) fn stall(&self, now: Time, timers: &Timers) -> Option<Duration> {
        timers.next().map(|due| now.since(due)).filter(|late| *late > self.timing.late())
    }

    /// This process stood still. It judges nobody until it has had time to read the answers that
    /// arrived meanwhile. After a brief stall its cases go on, because a node that stalls often
    /// would otherwise never finish one.
    pub(crate) fn quarantine(&mut self, cx: &mut Context<'_>, stall: Duration) {
        let resumes = self.own.record_stall(cx.now, &self.timing);
        cx.stats.quarantines += 1;
        if stall > self.timing.detection_time {
            self.restart_verifications();
            return self.drop_observations(cx);
        }
        cx.pings.excuse_observations(cx.now);
        self.records.postpone_inquiries(resumes);
        self.queries.postpone(resumes);
    }

    /// Drops investigations, queries and link tests. Their pings no longer count as missed, but
    /// their acks still count.
    pub(super) fn drop_observations(&mut self, cx: &mut Context<'_>) {
        cx.pings.excuse_observations(cx.now);
        for id in self.records.select(|record| record.investigation().is_some()) {
            self.records.close(id);
        }
        self.queries.clear();
        self.link_tests.clear();
        self.links.drop_measurements();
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
}
