//! What has lately happened to this node itself: its stalls, its lost pings, and the failures that
//! it has seen.

use std::collections::VecDeque;
use std::time::Duration;

use headcount_state::{ChangeKind, MemberId, Time};

use super::timing::Timing;
use crate::lifecycle::{LifeCycle, MemberChange};
use crate::shared::context::Context;

/// The latest pings by which a node judges its own links.
const OUTCOMES: usize = 32;

/// With fewer pings than this a node does not judge its own links.
const OUTCOMES_MIN: usize = 8;

/// The times of at most this many failures are remembered.
const FAILURES_MAX: usize = 64;

/// This node's own recent history.
#[derive(Clone, Debug, Default)]
pub(super) struct OwnHistory {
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
    /// Whether this node may accuse members, or confirm accusations.
    pub(super) fn may_accuse(&self, cx: &Context<'_>, timing: &Timing) -> bool {
        cx.table.is_member()
            && cx.now >= self.resumes
            && !is_suppressed(cx.table.live_len(), cx.now.since(cx.last_heard), timing)
    }

    /// This process stood still. Returns when it judges members again.
    pub(super) fn record_stall(&mut self, now: Time, timing: &Timing) -> Time {
        self.stalled_until = now + timing.period;
        self.resumes = now + timing.floor();
        self.resumes
    }

    pub(super) fn has_just_stalled(&self, now: Time) -> bool {
        now < self.stalled_until
    }

    pub(super) fn last_ack(&self) -> Option<Time> {
        self.last_ack
    }

    /// The number of failures of which this node has learned since then.
    pub(super) fn failures_since(&self, since: Time) -> usize {
        self.failures.partition_point(|at| *at > since)
    }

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

    /// The latest time in which no member answered for longer than a member may pause. It may last
    /// until `now`.
    pub(super) fn gap(&self, now: Time, timing: &Timing) -> Option<(Time, Time)> {
        let begun = self.last_ack.filter(|at| *at + timing.detection_time - timing.period <= now);
        begun.map(|at| (at, now)).or(self.last_gap)
    }

    /// Whether this node has learned of any failure since then.
    pub(super) fn has_failure_since(&self, since: Time) -> bool {
        self.failures.front().is_some_and(|at| *at > since)
    }

    /// The share of the latest pings that were lost, among those to the members for which `counts`
    /// is true. `None` if there are fewer than `pings_min` such pings.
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

/// Whether a node that has heard nobody for so long must accuse nobody. In a cluster of two, the
/// silence of the other member is all the evidence there can be.
pub(super) fn is_suppressed(live: usize, silence: Duration, timing: &Timing) -> bool {
    live > 2 && silence > timing.suppression()
}

#[cfg(test)]
mod tests {
    use super::*;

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
