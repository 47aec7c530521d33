//! Exponential backoff for failed hooks.

use std::time::Duration;

use headcount_state::Time;

/// The delay after the first failure. Each further failure doubles it.
const DELAY_MIN: Duration = Duration::from_millis(50);
const DELAY_MAX: Duration = Duration::from_secs(5);

/// The time of the next attempt, and the current delay.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Retry {
    at: Time,
    delay: Duration,
}

impl Retry {
    pub(crate) fn at(self) -> Time {
        self.at
    }

    pub(crate) fn failed(&mut self, now: Time) {
        self.delay = (self.delay * 2).clamp(DELAY_MIN, DELAY_MAX);
        self.at = now + self.delay;
    }
}
