//! The self-check: a node accuses nobody while the fault may be its own.
//!
//! ```text
//!   nothing heard for 1.1 T ──> pings for a sign of life
//!                     1.6 T ──> accusations suppressed ── first datagram ──> quarantine for T
//!   own timers late  ──────────────────────────────────────────────────────> quarantine
//!   own pings lost, to many ──> pings again before it asks others
//! ```
//! Opinions of others and the self-check are independent safeties: either alone keeps a frozen node
//! from accusing anybody.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use headcount_state::{MemberId, Time};

use super::timing::{OUTCOMES, OUTCOMES_MIN};
use crate::detector::FailureDetector;
use crate::ground::context::Context;
use crate::timers::Timers;

/// Number of pings in a row that show whether this node may have been cut off.
const LATEST: usize = 5;

/// It may have been cut off if pings to this many members were lost among them.
const LOST_AMONG_LATEST: usize = 3;

/// What became of a ping.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Acked,
    /// The datagram was lost, but its copy in a tunnel was answered. So this node is not cut off.
    Tunneled,
    Lost,
}

/// What speaks against this node itself.
#[derive(Clone, Debug, Default)]
pub(crate) struct SelfCheck {
    quarantined_until: Time,
    outcomes: VecDeque<(MemberId, Outcome)>,
    /// When it was last found that most pings in a row were lost.
    lost_most_at: Time,
}

impl SelfCheck {
    pub(crate) fn is_quarantined(&self, now: Time) -> bool {
        now < self.quarantined_until
    }

    /// Records whether a ping was answered.
    pub(crate) fn record(&mut self, now: Time, peer: MemberId, outcome: Outcome) {
        if self.outcomes.len() == OUTCOMES {
            self.outcomes.pop_front();
        }
        self.outcomes.push_back((peer, outcome));
        let latest = self.outcomes.iter().rev().take(LATEST);
        let lost: BTreeSet<MemberId> = latest
            .filter(|(_, outcome)| *outcome == Outcome::Lost)
            .map(|(peer, _)| *peer)
            .collect();
        if outcome == Outcome::Lost && lost.len() >= LOST_AMONG_LATEST {
            self.lost_most_at = now;
        }
    }

    /// Whether most pings in a row were lost at a time after `since`. When a partition heals, a few acks
    /// arrive before the verdicts of the other side.
    pub(crate) fn lost_most_pings(&self, since: Time) -> bool {
        self.lost_most_at > since
    }

    /// The share of the latest pings that were lost.
    pub(crate) fn loss(&self) -> f64 {
        self.loss_to(|_| true)
    }

    /// Whether enough pings were sent to tell how many get lost.
    pub(crate) fn is_sure(&self) -> bool {
        self.outcomes.len() >= OUTCOMES_MIN
    }

    /// The same without those to `peer`.
    pub(crate) fn loss_to_others(&self, peer: MemberId) -> f64 {
        self.loss_to(|to| to != peer)
    }

    fn loss_to(&self, counts: impl Fn(MemberId) -> bool) -> f64 {
        let others = self.outcomes.iter().filter(|(to, _)| counts(*to));
        let (mut all, mut lost) = (0_usize, 0_usize);
        for (_, outcome) in others {
            all += 1;
            lost += usize::from(*outcome != Outcome::Acked);
        }
        if all < OUTCOMES_MIN { 0.0 } else { lost as f64 / all as f64 }
    }
}

impl FailureDetector {
    /// Whether this node accuses nobody for now.
    pub(crate) fn accusations_suppressed(&self, cx: &Context<'_>) -> bool {
        let deaf = self.is_deaf(cx.table.live_len(), cx.now.since(cx.last_heard));
        let doubtful = deaf || self.self_check.is_quarantined(cx.now);
        doubtful || self.backoff.is_waiting() || !cx.table.is_member()
    }

    /// Whether any member has answered this node within the detection time.
    pub(crate) fn answered_lately(&self, now: Time) -> bool {
        let since = Some(now - self.timing.detection_time);
        self.links.iter().any(|(_, link)| link.acked >= since)
    }

    /// Whether a timer of this node is so late that the process must have stood still.
    pub(crate) fn is_late(&self, now: Time, timers: &Timers) -> bool {
        timers.next().is_some_and(|due| due + self.timing.late() < now)
    }

    /// Whether a silence of all others speaks against this node. In a cluster of two, the silence of
    /// the other one is all the evidence there can be.
    pub(crate) fn is_deaf(&self, live: usize, silence: Duration) -> bool {
        live > 2 && silence > self.timing.suppression()
    }

    /// Accuses nobody for a period, and drops what was about to be judged.
    pub(crate) fn quarantine(&mut self, cx: &mut Context<'_>) {
        self.self_check.quarantined_until = cx.now + self.timing.quarantine();
        self.drop_observations(cx);
        cx.stats.quarantines += 1;
    }

    /// Drops investigations, queries and link tests, with their pings.
    pub(crate) fn drop_observations(&mut self, cx: &mut Context<'_>) {
        cx.pings.drop_observations();
        self.investigations.clear();
        self.queries.clear();
        self.link_tests.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loss_is_counted_on_the_latest_pings_to_others() {
        let (x, y) = (MemberId::of("x"), MemberId::of("y"));
        let mut check = SelfCheck::default();
        for _ in 0..OUTCOMES_MIN - 1 {
            check.record(Time::ZERO, y, Outcome::Lost);
        }
        assert_eq!(check.loss_to_others(x), 0.0, "too few");
        check.record(Time::ZERO, y, Outcome::Acked);
        assert_eq!(check.loss_to_others(x), 7.0 / 8.0);
        assert_eq!(check.loss_to_others(y), 0.0);
        for _ in 0..OUTCOMES {
            check.record(Time::ZERO, y, Outcome::Acked);
        }
        assert_eq!(check.loss_to_others(x), 0.0);
    }

    #[test]
    fn a_node_remembers_that_it_was_cut_off_when_acks_arrive_again() {
        let at = |secs: u64| Time::from_millis(secs * 1_000);
        let peers = ["a", "b", "c", "d", "e"].map(MemberId::of);
        let mut check = SelfCheck::default();
        (1..9).for_each(|secs| check.record(at(secs), peers[0], Outcome::Lost));
        assert!(!check.lost_most_pings(at(0)), "one dead member");
        peers[1..3].iter().for_each(|peer| check.record(at(9), *peer, Outcome::Lost));
        peers.iter().for_each(|peer| check.record(at(10), *peer, Outcome::Acked));
        assert!(check.lost_most_pings(at(8)) && !check.lost_most_pings(at(9)));
    }
}
