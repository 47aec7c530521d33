//! When to try again what has failed.

use std::time::Duration;

use headcount_state::Time;

/// The pause after the first failure. Each further one doubles it.
const FIRST: Duration = Duration::from_millis(50);
const LONGEST: Duration = Duration::from_secs(5);

/// Pauses that grow with each failure.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Retry {
    at: Time,
    pause: Duration,
}

impl Retry {
    pub(crate) fn at(self) -> Time {
        self.at
    }

    pub(crate) fn failed(&mut self, now: Time) {
        self.pause = (self.pause * 2).clamp(FIRST, LONGEST);
        self.at = now + self.pause;
    }
}
