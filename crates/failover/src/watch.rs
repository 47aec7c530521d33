//! Decides when `headcount lead` replaces a stalled watchdog (*guard*). It has no clock and does no
//! I/O.

use std::time::Duration;

use headcount_state::Time;

use crate::record::Written;

/// While its service may be a primary, a healthy watchdog saves its record at least this often.
const WRITE_INTERVAL: Duration = Duration::from_millis(100);

/// A write may be late by `lease / SLACK_DIVISOR` before the watchdog counts as stalled.
const SLACK_DIVISOR: u32 = 10;

/// The stall timeout is multiplied by this until a new watchdog has written for the first time.
const START_FACTOR: u32 = 4;

/// After a watchdog has run for this many leases, the stalls of its predecessors are forgotten.
const STALL_MEMORY_LEASES: u32 = 100;

/// What to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Wait,
    /// The watchdog has stalled. Kill it and call [`Watch::killed`]. Its successor renews the lease
    /// or demotes the service.
    Kill,
    /// The shutdown has timed out. Exit, and leave the watchdog running.
    Leave,
}

#[derive(Debug)]
pub struct Watch {
    lease: Duration,
    command_timeout: Duration,
    /// When the current watchdog was started.
    started: Time,
    /// How many watchdogs were killed recently. Each doubles the timeout, because a restart does
    /// not help a slow host.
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

    /// The current watchdog was killed after [`Step::Kill`].
    pub fn killed(&mut self, now: Time) {
        self.stalls = self.recent_stalls(now).saturating_add(1);
    }

    /// Starts the shutdown, which waits for the demotion for at most the command timeout plus one
    /// lease.
    pub fn stop(&mut self, now: Time) {
        self.stop_by.get_or_insert(now + self.command_timeout + self.lease);
    }

    /// Decides what to do. `written` is the record that a watchdog last saved.
    pub fn look(&self, now: Time, written: Option<Written>) -> Step {
        if self.stop_by.is_some_and(|by| by <= now) {
            return Step::Leave;
        }
        let is_stalled = written.is_some_and(|written| now >= self.deadline(now, written));
        if is_stalled { Step::Kill } else { Step::Wait }
    }

    /// When the watchdog counts as stalled, unless it writes again.
    fn deadline(&self, now: Time, Written { at, record }: Written) -> Time {
        let base_timeout = WRITE_INTERVAL + self.lease / SLACK_DIVISOR;
        let timeout = base_timeout.saturating_mul(2_u32.saturating_pow(self.recent_stalls(now)));
        if at < self.started {
            // The watchdog may only be slow to start, and a replacement would be as slow.
            return record.until.max(self.started + timeout.saturating_mul(START_FACTOR));
        }
        // A replacement that starts later than this may not renew the lease in time.
        let last_chance = record.until - base_timeout;
        if at + base_timeout >= record.free_at {
            at + timeout
        } else if at + base_timeout > last_chance {
            // Earlier stalls must not use up the time for the demotion and the fence.
            record.until.max(at + base_timeout).min(at + timeout)
        } else if record.is_promoted {
            last_chance.min(at + timeout)
        } else {
            // A replacement would kill the running promotion or demotion, which may still succeed.
            last_chance
        }
    }

    fn recent_stalls(&self, now: Time) -> u32 {
        if now.since(self.started) < self.lease * STALL_MEMORY_LEASES { self.stalls } else { 0 }
    }
}

/// Decides when the watchdog of a dead `headcount lead`, which still has the lock, counts as
/// stalled.
#[derive(Debug)]
pub struct OrphanWatch {
    lease: Duration,
    command_timeout: Duration,
    /// The time and the record of the last call.
    last_look: Option<(Time, Option<Written>)>,
    /// For how long the record has not changed while this process ran.
    unchanged_for: Duration,
}

impl OrphanWatch {
    pub fn new(lease: Duration, command_timeout: Duration) -> OrphanWatch {
        OrphanWatch { lease, command_timeout, last_look: None, unchanged_for: Duration::ZERO }
    }

    /// True when the watchdog has stalled, and again after each further stall timeout. `written` is
    /// its record.
    pub fn is_overdue(&mut self, now: Time, written: Option<Written>) -> bool {
        let Some((looked_at, earlier)) = self.last_look.replace((now, written)) else {
            return false;
        };
        if written != earlier {
            self.note_progress();
            return false;
        }
        // A stall of the whole host does not count against the watchdog.
        self.unchanged_for += now.since(looked_at).min(WRITE_INTERVAL);
        let timeout = WRITE_INTERVAL + self.lease / SLACK_DIVISOR;
        let patience = match written {
            // A kill would end the running demotion, which may still succeed.
            Some(Written { record, .. }) if !record.is_promoted && now + timeout < record.until => {
                return false;
            }
            Some(_) => timeout,
            // A follower's watchdog saves no record, and exits after its last hook. `--cleanup`
            // waits a whole lease.
            None => self.command_timeout + self.lease / 2,
        };
        let is_overdue = self.unchanged_for >= patience;
        if is_overdue {
            self.unchanged_for = patience.saturating_sub(timeout);
        }
        is_overdue
    }

    /// The watchdog has shown that it runs.
    pub fn note_progress(&mut self) {
        self.unchanged_for = Duration::ZERO;
    }

    /// Continues the wait of a predecessor. [`Watch`] judges the same record, and so may have
    /// replaced that predecessor.
    pub fn resume(&mut self, now: Time, written: Option<Written>) {
        self.last_look = Some((now, written));
        self.unchanged_for = written.map_or(Duration::ZERO, |written| now.since(written.at));
    }
}
