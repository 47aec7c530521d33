//! An upper bound on when an earlier Raft leader last renewed a lease.
//!
//! A Raft leader renews a lease only after a majority has confirmed its leadership. Its successor
//! is elected by a majority too, so at least one voter belongs to both. Each vote therefore says
//! how long ago the voter last heard from a Raft leader. The successor counts all leases from the
//! latest of these times.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use headcount_state::Time;
use tokio::time::Instant;

use crate::state::LeaderId;

/// Tracks a voter's last contact with a Raft leader.
#[derive(Debug)]
pub(crate) struct Contact {
    started: Instant,
    last: Mutex<Last>,
}

#[derive(Debug, Default)]
struct Last {
    /// When this voter last heard from a Raft leader, or acted as one. Initially the start of the
    /// voter, because there may have been contact just before a restart.
    heard: Time,
    /// The last term in which this voter received a vote, and the latest `heard` among those who
    /// voted for it.
    election: Option<(LeaderId, Time)>,
}

impl Contact {
    pub(crate) fn new() -> Contact {
        Contact { started: Instant::now(), last: Mutex::default() }
    }

    /// This clock stops while the host is suspended, which can only make a lease expire later.
    pub(crate) fn now(&self) -> Time {
        Time::ZERO + self.started.elapsed()
    }

    /// Call this before handling `AppendEntries`, and before this voter confirms its own Raft
    /// leadership.
    pub(crate) fn record_contact(&self) {
        let now = self.now();
        self.last().heard = now;
    }

    pub(crate) fn heard(&self) -> Time {
        self.last().heard
    }

    /// The time since this voter last heard from a Raft leader. Call this after it has voted.
    pub(crate) fn silence(&self) -> Duration {
        self.now().since(self.heard())
    }

    /// Records a vote for this voter. `heard` is when this voter or the vote's sender last heard
    /// from a Raft leader.
    pub(crate) fn record_vote(&self, leader: LeaderId, heard: Time) {
        let mut last = self.last();
        if last.election.is_some_and(|(term, _)| term > leader) {
            // A late vote of an earlier election.
            return;
        }
        let earlier = last.election.filter(|(term, _)| *term == leader);
        last.election = Some((leader, earlier.map_or(heard, |(_, at)| at.max(heard))));
    }

    /// No earlier Raft leader has renewed a lease after this time. An overestimate is safe: leases
    /// only expire later.
    pub(crate) fn last_renewal(&self, leader: LeaderId) -> Time {
        let election = self.last().election.filter(|(term, _)| *term == leader);
        // A single voter elects itself without a vote.
        election.map_or_else(|| self.now(), |(_, heard)| heard)
    }

    fn last(&self) -> MutexGuard<'_, Last> {
        self.last.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
