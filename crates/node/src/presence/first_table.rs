//! Whether a node has the member list of the first host that it has met.
//!
//! The first datagram to a restarted process names only its sender. A node that took this for its
//! cluster would take the sharded keys of all other members.

use std::time::Duration;

use headcount_state::Time;
use headcount_swim::Engine;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FirstTable {
    NoHost,
    Awaited {
        since: Time,
    },
    /// Also after the timeout.
    Arrived,
}

impl FirstTable {
    /// Returns true if the wait begins.
    pub(super) fn follow(&mut self, now: Time, engine: &Engine, timeout: Duration) -> bool {
        let since = match *self {
            FirstTable::Arrived => return false,
            FirstTable::Awaited { since } => since,
            FirstTable::NoHost => now,
        };
        let was_awaited = self.is_awaited();
        *self = if !engine.is_other_host_live() {
            FirstTable::NoHost
        } else if engine.has_view_of_other_host() || now.since(since) >= timeout {
            FirstTable::Arrived
        } else {
            FirstTable::Awaited { since }
        };
        self.is_awaited() && !was_awaited
    }

    pub(super) fn is_awaited(self) -> bool {
        matches!(self, FirstTable::Awaited { .. })
    }
}
