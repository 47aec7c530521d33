//! What `headcount lead` decides about its guard. It has no clock and does no I/O.

use std::time::Duration;

use headcount_state::Time;

use crate::record::Written;

/// The guard writes this often while its service may lead. So a longer silence has a reason.
const SILENCE: Duration = Duration::from_millis(100);

/// The silence may take this part of a lease longer.
const PATIENCE: u32 = 10;

/// What to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Wait,
    /// The guard stands still, and somebody must demote the service. Another guard does, once this one is dead.
    Kill,
    /// The time to stop is over. The guard goes on alone.
    Leave,
}

#[derive(Debug)]
pub struct Watch {
    lease: Duration,
    command_timeout: Duration,
    /// When the present guard was started.
    started: Time,
    stop_by: Option<Time>,
}

impl Watch {
    pub fn new(lease: Duration, command_timeout: Duration) -> Watch {
        Watch { lease, command_timeout, started: Time::ZERO, stop_by: None }
    }

    pub fn started(&mut self, now: Time) {
        self.started = now;
    }

    /// The program ends when the service is demoted, but within this time in any case.
    pub fn stop(&mut self, now: Time) {
        self.stop_by.get_or_insert(now + self.command_timeout + self.lease);
    }

    /// `written` is what the guard last wrote about its seat.
    pub fn look(&self, now: Time, written: Option<Written>) -> Step {
        if self.stop_by.is_some_and(|by| by <= now) {
            return Step::Leave;
        }
        let patience = SILENCE + self.lease / PATIENCE;
        // A guard that has just started may wait for an earlier one, which wrote this.
        let is_silent = written.is_some_and(|Written { at, record }| {
            at >= self.started && now >= record.until.max(at + patience)
        });
        if is_silent { Step::Kill } else { Step::Wait }
    }
}
