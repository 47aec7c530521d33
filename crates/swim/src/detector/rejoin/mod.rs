//! This node's own return after it was accused: whether it refutes at once, waits, or returns but
//! takes no work.
//!
//! ```text
//!   accused ─┬─ no ping reaches it (inbound.rs) ──────┬──> back-off (backoff.rs)
//!            ├─ failed for its link, which is lossy ──┘      │ until a ping arrives, the link
//!            │                                               │ is good, or the wait is over
//!            └─ anything else ──> refutes at once            v
//!                                      │                  rejoins
//!                                      v                     │
//!                        outages are counted (damping.rs) <──┘
//!                          └─ the fourth in ten minutes ──> takes no work for a while
//! ```
//! # Rules
//! - Only `backoff.rs` and `inbound.rs` begin a wait. `damping.rs` withholds work, but never the
//!   rejoin itself. Its count of outages lengthens the next back-off for a lossy link.
//! - `../observers/lost_ping.rs` can prolong a wait, because it decides which pings of a back-off
//!   count as answered. A late ack through a tunnel counts only where UDP is blocked.
//! - This part judges no other member. It borrows a [`Base`](super::base::Base), and cannot reach
//!   the rest of the detector. Its pings change the link records, which `../links/` uses too.
//! - It applies only to the detector `observers`. The head of each file has its rules, with their
//!   reasons and tests.
//! - `view/recovery.rs` and `reconnect/` have the rules for the return of other members.

mod backoff;
mod damping;
mod inbound;

use std::time::Duration;

use headcount_state::{Reason, Time};

use self::backoff::Backoff;
use self::damping::Damping;
use self::inbound::Inbound;
use crate::lifecycle::life_cycle_of;

/// What this node knows about its own outages.
#[derive(Debug)]
pub(super) struct Rejoin {
    backoff: Option<Backoff>,
    damping: Damping,
    inbound: Inbound,
}

life_cycle_of!(Rejoin: backoff);

impl Rejoin {
    pub(super) fn new(now: Time) -> Rejoin {
        Rejoin { backoff: None, damping: Damping::default(), inbound: Inbound::new(now) }
    }

    pub(super) fn begin_backoff(&mut self, now: Time, reason: Reason, wait: Duration) {
        self.backoff = Some(Backoff::new(now, reason, wait));
    }

    pub(super) fn end_backoff(&mut self) {
        self.backoff = None;
    }

    /// A ping of the back-off was answered, or was not.
    pub(super) fn record_ping(&mut self, now: Time, is_acked: bool) {
        if let Some(backoff) = &mut self.backoff {
            backoff.record(now, is_acked);
        }
    }

    /// Another member pinged this process at the address that the cluster knows.
    pub(super) fn reached(&mut self, now: Time) {
        self.inbound.reached(now);
    }

    /// This node hears others again.
    pub(super) fn hears_again(&mut self, now: Time) {
        self.inbound.hears_again(now);
    }

    /// Why this node waits, and until when.
    pub(super) fn backoff(&self) -> Option<(Reason, Time)> {
        self.backoff.as_ref().map(|backoff| (backoff.reason(), backoff.ends()))
    }

    pub(super) fn damped_until(&self) -> Option<Time> {
        self.damping.until()
    }

    pub(super) fn flaps_until(&self) -> Time {
        self.damping.flaps_until()
    }

    #[cfg(test)]
    pub(super) fn recent_outages(&self, now: Time) -> usize {
        self.damping.recent_outages(now)
    }

    pub(super) fn is_unreached(&self) -> bool {
        self.inbound.is_unreached()
    }

    pub(super) fn misses_pings(&self) -> bool {
        self.inbound.misses_pings()
    }
}
