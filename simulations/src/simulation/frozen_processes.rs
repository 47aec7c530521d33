//! Processes that freeze, and how they read their backlog afterwards.
//!
//! ```text
//!             freeze                thaw                    backlog empty
//!   running ─────────> frozen ───────────────> reading ──────────────────> running
//!                        ^                        │
//!                        └──────── freeze ────────┘
//! ```
//! Messages for a process that is frozen or still reading join its backlog. It reads them one by
//! one; each takes `drain`.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use headcount_state::Time;
use headcount_swim::Transmit;

use crate::scenario::FrozenTimers;
use crate::simulation::action::Action;

/// The state of a process that is frozen, or still reads its backlog.
#[derive(Debug)]
pub(crate) struct Freeze {
    timers: FrozenTimers,
    drain: Duration,
    frozen: bool,
    /// The numbers of the faults that keep it frozen.
    pub(crate) faults: BTreeSet<usize>,
    backlog: VecDeque<Action>,
    /// Datagrams that it could not send.
    unsent: Vec<Transmit>,
    /// When it reads the next message. Other queued reads are ignored.
    next_read: Option<Time>,
}

impl Freeze {
    /// Freezes a process, which may still have the backlog of the freeze `before`.
    pub(crate) fn new(timers: FrozenTimers, drain: Duration, before: Option<Freeze>) -> Freeze {
        let backlog = before.map(|before| before.backlog).unwrap_or_default();
        Freeze {
            timers,
            drain,
            frozen: true,
            faults: BTreeSet::new(),
            backlog,
            unsent: Vec::new(),
            next_read: None,
        }
    }

    pub(crate) fn stops_timers(&self) -> bool {
        self.timers == FrozenTimers::Stopped
    }

    /// Whether the process is frozen, and can send nothing.
    pub(crate) fn is_frozen(&self) -> bool {
        self.frozen
    }

    pub(crate) fn hold_back(&mut self, transmit: Transmit) {
        self.unsent.push(transmit);
    }

    /// Returns `action` if the freeze does not delay it. Messages join the backlog.
    pub(crate) fn defer(&mut self, action: Action) -> Option<Action> {
        if matches!(action, Action::Wake(_)) {
            return (!self.stops_timers()).then_some(action);
        }
        self.backlog.push_back(action);
        None
    }

    /// The process begins to read. Returns the datagrams that it held back.
    pub(crate) fn thaw(&mut self, now: Time) -> Vec<Transmit> {
        self.frozen = false;
        self.next_read = Some(now);
        std::mem::take(&mut self.unsent)
    }

    pub(crate) fn reads_at(&self, now: Time) -> bool {
        self.next_read == Some(now)
    }

    /// The next message of the backlog, and when the one after it is read.
    pub(crate) fn read(&mut self, now: Time) -> Option<(Action, Time)> {
        let action = self.backlog.pop_front()?;
        Some((action, *self.next_read.insert(now + self.drain)))
    }
}
