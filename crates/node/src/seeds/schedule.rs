//! When a node asks a source of seeds.

use std::time::Duration;

/// Shorter intervals would keep a thread busy.
const INTERVAL_MIN: Duration = Duration::from_millis(10);

/// When a node calls [`Discovery::find`](crate::discovery::Discovery::find), and how long it
/// waits for the answer.
///
/// By default, the node calls at startup and then at its reconnect interval, every few seconds.
/// Each call may take 5 s, and [`Builder::start`](crate::Builder::start) waits for the first.
///
/// ```
/// use std::time::Duration;
/// use headcount::discovery::Schedule;
///
/// // For a slow API with a rate limit.
/// let schedule = Schedule::every(Duration::from_secs(5))
///     .with_backoff(Duration::from_secs(300))
///     .in_background(Duration::from_secs(60));
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
#[must_use]
pub struct Schedule {
    pub(super) interval: Option<Duration>,
    pub(super) interval_max: Duration,
    pub(super) background_timeout: Option<Duration>,
}

impl Schedule {
    /// Pauses for `interval` after each call. Each pause is up to a quarter shorter at random, so
    /// that nodes that start together do not keep calling together.
    pub fn every(interval: Duration) -> Schedule {
        Schedule { interval: Some(interval.max(INTERVAL_MIN)), ..Schedule::default() }
    }

    /// Doubles the pause after each call, up to `interval_max`. The pause returns to the first
    /// interval when the seeds change, and whenever the node has no peer.
    pub fn with_backoff(self, interval_max: Duration) -> Schedule {
        Schedule { interval_max, ..self }
    }

    /// Lets each call take up to `timeout`. The node starts without waiting for the first call. If it
    /// advertises the default route's address, it moves to the seeds' network before it joins.
    pub fn in_background(self, timeout: Duration) -> Schedule {
        Schedule { background_timeout: Some(timeout), ..self }
    }
}
