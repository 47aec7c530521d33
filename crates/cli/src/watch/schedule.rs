//! When to handle the selection: at once after a single change, once for a burst of changes, and
//! again after a failure.
//!
//! By default, a change within 1.7 s after a run waits until the selection has been stable for 850
//! ms, but for at most 3.4 s. `--coalesce` sets the 850 ms, and the other two times scale with it.
//! A failed command is retried after 1 s, doubling up to 30 s.

use std::time::Duration;

use tokio::time::Instant;

/// For this many coalescing times after a run, a change counts as part of a burst.
const BURST_FACTOR: u32 = 2;

/// A change waits at most this many coalescing times, even if changes never stop.
const DELAY_FACTOR: u32 = 4;

const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(30);

/// The result of handling a selection.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Outcome {
    /// Nothing had to be done.
    Unchanged,
    /// The run at the start has succeeded. It follows no change, so it is no sign of a burst.
    Initialized,
    Applied,
    Failed,
}

pub(super) struct Schedule {
    coalesce: Duration,
    due: Option<Instant>,
    burst_until: Option<Instant>,
    /// Time of the oldest change that waits.
    waiting_since: Option<Instant>,
    retry_delay: Duration,
}

impl Schedule {
    pub(super) fn new(coalesce: Duration) -> Schedule {
        Schedule {
            coalesce,
            due: None,
            burst_until: None,
            waiting_since: None,
            retry_delay: RETRY_MIN,
        }
    }

    pub(super) fn due(&self) -> Option<Instant> {
        self.due
    }

    pub(super) fn changed(&mut self, at: Instant) {
        if self.waiting_since.is_none() && self.burst_until.is_none_or(|until| at >= until) {
            self.due = Some(at);
        } else {
            let latest = *self.waiting_since.get_or_insert(at) + self.coalesce * DELAY_FACTOR;
            self.due = Some(latest.min(at + self.coalesce));
        }
    }

    pub(super) fn finished(&mut self, outcome: Outcome, now: Instant) {
        self.waiting_since = None;
        if matches!(outcome, Outcome::Applied | Outcome::Failed) {
            self.burst_until = Some(now + self.coalesce * BURST_FACTOR);
        }
        (self.due, self.retry_delay) = match outcome {
            Outcome::Failed => (Some(now + self.retry_delay), RETRY_MAX.min(self.retry_delay * 2)),
            _ => (None, RETRY_MIN),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The times of the runs that follow these changes, in milliseconds.
    fn runs(changes_ms: impl IntoIterator<Item = u64>) -> Vec<u128> {
        let (start, mut schedule) = (Instant::now(), Schedule::new(Duration::from_millis(750)));
        schedule.finished(Outcome::Initialized, start);
        let mut runs = Vec::new();
        for at_ms in changes_ms.into_iter().chain([1_000_000]) {
            let at = start + Duration::from_millis(at_ms);
            if let Some(due) = schedule.due().filter(|due| *due <= at) {
                runs.push((due - start).as_millis());
                schedule.finished(Outcome::Applied, due);
            }
            schedule.changed(at);
        }
        runs
    }

    #[test]
    fn a_single_change_is_handled_at_once() {
        assert_eq!(runs([10, 2_000]), [10, 2_000]);
    }

    #[test]
    fn a_burst_and_a_late_change_take_three_runs() {
        assert_eq!(runs((1..=20).map(|n| n * 10).chain([1_200])), [10, 950, 1_950]);
    }

    #[test]
    fn endless_changes_do_not_prevent_runs() {
        assert_eq!(runs((0..70).map(|n| n * 100)), [0, 3_100, 6_100, 7_650]);
    }

    #[test]
    fn retries_back_off_until_a_success() {
        let (now, mut schedule) = (Instant::now(), Schedule::new(Duration::ZERO));
        let mut delay_s = |outcome| {
            schedule.finished(outcome, now);
            schedule.due().map(|due| (due - now).as_secs())
        };
        assert_eq!([Outcome::Failed; 7].map(&mut delay_s), [1, 2, 4, 8, 16, 30, 30].map(Some));
        assert_eq!([Outcome::Applied, Outcome::Failed].map(delay_s), [None, Some(1)]);
    }
}
