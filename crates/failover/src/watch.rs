//! What `headcount lead` decides about its guard. It has no clock and does no I/O.

use std::time::Duration;

use headcount_state::Time;

use crate::record::Written;

/// The guard writes this often while its service may lead. So a longer silence has a reason.
const SILENCE: Duration = Duration::from_millis(100);

/// The silence may take this part of a lease longer.
const PATIENCE: u32 = 10;

/// The start of a guard may take this many times as long as a silence.
const START_FACTOR: u32 = 4;

/// After a guard has run for this many leases, the stalls of earlier guards are forgotten.
const CALM_LEASES: u32 = 100;

/// What to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Wait,
    /// The guard is stalled. Kill it and call [`Watch::killed`]. The next guard renews the lease or demotes the service.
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
    /// The guards that were killed lately. Each doubles the patience, because a new guard does not help a slow host.
    stalls: u32,
    stop_by: Option<Time>,
}

impl Watch {
    pub fn new(lease: Duration, command_timeout: Duration) -> Watch {
        Watch { lease, command_timeout, started: Time::ZERO, stalls: 0, stop_by: None }
    }

    pub fn started(&mut self, now: Time) {
        self.started = now;
    }

    /// The present guard was killed after [`Step::Kill`].
    pub fn killed(&mut self, now: Time) {
        self.stalls = self.recent_stalls(now).saturating_add(1);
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
        let is_stalled = written.is_some_and(|written| now >= self.deadline(now, written));
        if is_stalled { Step::Kill } else { Step::Wait }
    }

    /// When the guard counts as stalled, unless it writes again.
    fn deadline(&self, now: Time, Written { at, record }: Written) -> Time {
        let least = SILENCE + self.lease / PATIENCE;
        let patience = least.saturating_mul(2_u32.saturating_pow(self.recent_stalls(now)));
        if at < self.started {
            // The guard may only be slow to start, and the next one would be as slow.
            return record.until.max(self.started + patience.saturating_mul(START_FACTOR));
        }
        // A guard that starts later than this may not renew the lease in time.
        let last_chance = record.until - least;
        if at + least >= record.free_at {
            at + patience
        } else if at + least > last_chance {
            // Earlier stalls must not use up the time for the demotion and the fence.
            record.until.max(at + least).min(at + patience)
        } else if record.is_promoted {
            last_chance.min(at + patience)
        } else {
            // A replacement would kill the running promotion or demotion, which may still succeed.
            last_chance
        }
    }

    fn recent_stalls(&self, now: Time) -> u32 {
        if now.since(self.started) < self.lease * CALM_LEASES { self.stalls } else { 0 }
    }
}
