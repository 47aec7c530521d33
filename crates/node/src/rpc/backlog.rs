//! Detects from lost calls that a lane is overloaded, and decides which waiting calls are then
//! stale.
//!
//! A call is *lost* if it had to wait for capacity, and then expired or was cancelled. Under
//! overload, a FIFO queue sends each call just before its caller gives up, so that all calls are
//! lost. A call is *stale* if its caller will probably give up before the answer arrives.
//!
//! ```text
//!   age   0 ── fresh ──┬────────────── stale ──────────────┬── patient ──>
//!                      └ an answer time ┴ callers give up ─┘
//! ```
//! Stale calls are served last, and all other calls in FIFO order. LIFO would starve callers with
//! long deadlines, and a fixed number of workers would never stop losing calls.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

/// This many answers offset one lost call, so that occasional cancellations do not count as
/// overload.
const ANSWERS_PER_LOSS: usize = 16;

/// Overload begins when the debt equals this many losses, and ends when the debt is zero.
const OVERLOAD_LOSSES: usize = 8;

/// The number of recent losses that are remembered. It also caps the debt.
const LOSSES_MAX: usize = 32;

#[derive(Debug, Default)]
pub(crate) struct Backlog {
    /// The ages at which the latest calls were lost, the earliest loss first.
    ages: VecDeque<Duration>,
    /// The number of answers that would offset the losses.
    debt: usize,
    is_overloaded: bool,
}

impl Backlog {
    /// Records a lost call. Only calls that were admitted (`had_room`) can start an overload: FIFO
    /// order is harmless unless it wastes slots.
    pub(crate) fn record_loss(&mut self, age: Duration, had_room: bool) {
        if !had_room && !self.is_overloaded {
            return;
        }
        if self.ages.len() == LOSSES_MAX {
            self.ages.pop_front();
        }
        self.ages.push_back(age);
        self.debt = (self.debt + ANSWERS_PER_LOSS).min(LOSSES_MAX * ANSWERS_PER_LOSS);
        self.is_overloaded |= self.debt >= OVERLOAD_LOSSES * ANSWERS_PER_LOSS;
    }

    pub(crate) fn record_answer(&mut self) {
        self.debt = self.debt.saturating_sub(1);
        if self.debt == 0 {
            *self = Backlog::default();
        }
    }

    pub(crate) fn is_overloaded(&self) -> bool {
        self.is_overloaded
    }

    /// The ages at which a call that takes `answer_time` would probably be lost. `None` without
    /// overload.
    pub(crate) fn stale_ages(
        &self,
        answer_time: impl FnOnce() -> Duration,
    ) -> Option<Range<Duration>> {
        let mut ages = self.is_overloaded.then(|| Vec::from(self.ages.clone()))?;
        ages.sort_unstable();
        // The quartile ignores a few early cancellations. The margins allow for jitter.
        let (first, last) =
            (ages.get(ages.len() / 4)?.saturating_sub(answer_time()), *ages.last()?);
        Some(first - first / 8..last + last / 8)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn cancelling_queued_calls_or_a_few_sent_calls_is_not_overload() {
        let mut backlog = Backlog::default();
        for number in 0..1_000 {
            backlog.record_loss(SECOND, number % 20 == 0);
            backlog.record_answer();
            assert!(!backlog.is_overloaded());
        }
    }

    #[test]
    fn overload_lasts_until_answers_have_made_up_for_the_latest_losses() {
        let mut backlog = Backlog::default();
        (0..1_000).for_each(|_| backlog.record_loss(SECOND * 16, true));
        for _ in 0..LOSSES_MAX * ANSWERS_PER_LOSS {
            assert_eq!(backlog.stale_ages(|| SECOND * 8), Some(SECOND * 7..SECOND * 18));
            backlog.record_answer();
        }
        assert_eq!(backlog.stale_ages(|| SECOND), None);
    }
}
