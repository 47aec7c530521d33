//! Bounds the accepted connections whose peers have not shown a key yet.
//!
//! In a burst of calls such connections prove themselves within a round trip, so further ones wait
//! in the listener's backlog. Silent connections must not keep anybody out in that way. Once one
//! has been silent for too long, each new connection closes the oldest, until the flood is over.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::task::AbortHandle;
use tokio::time::Instant;

/// At most this many accepted connections wait for their first message.
pub(crate) const UNPROVEN_MAX: usize = 128;

#[derive(Debug)]
pub(crate) struct Unproven {
    /// The oldest first.
    connections: VecDeque<Entry>,
    /// The time for which a connection is not closed to make room, unless there is a flood.
    grace: Duration,
    flood_ends: Option<Instant>,
}

#[derive(Debug)]
struct Entry {
    accepted: Instant,
    place: Weak<()>,
    task: AbortHandle,
}

/// A connection counts as unproven until this is dropped.
#[derive(Debug)]
pub(crate) struct Place {
    _held: Arc<()>,
}

impl Unproven {
    /// `timeout` is the time that a peer has to prove itself.
    pub(crate) fn new(timeout: Duration) -> Unproven {
        Unproven { connections: VecDeque::new(), grace: timeout / 3, flood_ends: None }
    }

    /// The time before which no connection should be accepted, unless one proves itself or ends.
    pub(crate) fn full_until(&mut self) -> Option<Instant> {
        self.connections.retain(|entry| entry.place.strong_count() > 0);
        let oldest = self.connections.front().filter(|_| self.connections.len() >= UNPROVEN_MAX)?;
        let now = Instant::now();
        let until = oldest.accepted + self.grace;
        (now < until && self.flood_ends.is_none_or(|end| end <= now)).then_some(until)
    }

    /// Adds a connection, whose task `spawn` starts. Returns true if another one was closed for it.
    pub(crate) fn add(&mut self, spawn: impl FnOnce(Place) -> AbortHandle) -> bool {
        self.connections.retain(|entry| entry.place.strong_count() > 0);
        let now = Instant::now();
        let is_full = self.connections.len() >= UNPROVEN_MAX;
        if is_full && let Some(oldest) = self.connections.pop_front() {
            oldest.task.abort();
            self.flood_ends = Some(now + self.grace);
        }
        let held = Arc::new(());
        let place = Arc::downgrade(&held);
        self.connections.push_back(Entry {
            accepted: now,
            place,
            task: spawn(Place { _held: held }),
        });
        is_full
    }
}
