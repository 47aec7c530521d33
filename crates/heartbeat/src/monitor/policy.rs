//! Policies that decide when a silent sender is suspect and when it has failed.

use std::time::Duration;

use headcount_state::Time;

use super::MonitorError;
use crate::phi::{Phi, PhiSettings, deviations};
use crate::two_window::{TwoWindow, TwoWindowSettings};

/// How a [`HeartbeatMonitor`](super::HeartbeatMonitor) judges silence.
/// `docs/measurements/heartbeats.md` has measured detection times and error rates by threshold.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum HeartbeatPolicy {
    /// Fixed timeouts. For senders with a known interval on a known network.
    Fixed {
        /// Silence after which a sender is suspect.
        suspect: Duration,
        /// Silence after which it has failed; at least `suspect`.
        fail: Duration,
    },
    /// Thresholds of phi ([`Phi`]). For senders that differ, or whose intervals change: irregular
    /// senders get more time than steady ones.
    Phi {
        /// Settings of the detector.
        settings: PhiSettings,
        /// Phi at which a sender is suspect, above 0 and at most [`Phi::MAX`].
        suspect: f32,
        /// Phi at which it has failed; at least `suspect`.
        fail: f32,
    },
    /// Margins after the expected arrival of the next heartbeat ([`TwoWindow`]). For regular
    /// senders on a network that is sometimes slow.
    TwoWindow {
        /// Settings of the detector.
        settings: TwoWindowSettings,
        /// Margin after which a sender is suspect, above zero.
        suspect: Duration,
        /// Margin after which it has failed; at least `suspect`.
        fail: Duration,
    },
}

impl HeartbeatPolicy {
    /// For heartbeats at this interval. A sender is suspect after three intervals of silence and
    /// failed after five.
    pub fn fixed(interval: Duration) -> HeartbeatPolicy {
        HeartbeatPolicy::Fixed { suspect: interval * 3, fail: interval * 5 }
    }

    /// For heartbeats that start at this interval. Two lost heartbeats are tolerated. A sender is
    /// suspect at phi 3 and failed at 12.
    pub fn phi(interval: Duration) -> HeartbeatPolicy {
        let settings = PhiSettings { pause: interval * 2, ..PhiSettings::every(interval) };
        HeartbeatPolicy::Phi { settings, suspect: 3.0, fail: 12.0 }
    }

    /// For heartbeats that start at this interval. A sender is suspect two intervals after the
    /// expected arrival and failed after four.
    pub fn two_window(interval: Duration) -> HeartbeatPolicy {
        let settings = TwoWindowSettings::every(interval);
        HeartbeatPolicy::TwoWindow { settings, suspect: interval * 2, fail: interval * 4 }
    }

    /// Checks the thresholds and precomputes them.
    pub(super) fn compile(self) -> Result<Thresholds, MonitorError> {
        let ordered = match self {
            HeartbeatPolicy::Fixed { suspect, fail }
            | HeartbeatPolicy::TwoWindow { suspect, fail, .. } => {
                Duration::ZERO < suspect && suspect <= fail
            }
            HeartbeatPolicy::Phi { suspect, fail, .. } => {
                0.0 < suspect && suspect <= fail && fail <= Phi::MAX
            }
        };
        if !ordered {
            return Err(MonitorError::Thresholds);
        }
        Ok(match self {
            HeartbeatPolicy::Fixed { suspect, fail } => Thresholds::Fixed { suspect, fail },
            HeartbeatPolicy::Phi { settings, suspect, fail } => {
                Thresholds::Phi { settings, suspect: deviations(suspect), fail: deviations(fail) }
            }
            HeartbeatPolicy::TwoWindow { settings, suspect, fail } => {
                let suspect_us = u64::try_from(suspect.as_micros()).unwrap_or(u64::MAX);
                Thresholds::TwoWindow { settings, suspect, suspect_us, fail }
            }
        })
    }
}

/// A checked policy with precomputed thresholds.
#[derive(Clone, Copy, Debug)]
pub(super) enum Thresholds {
    Fixed {
        suspect: Duration,
        fail: Duration,
    },
    /// Thresholds in deviations from the mean.
    Phi {
        settings: PhiSettings,
        suspect: f64,
        fail: f64,
    },
    TwoWindow {
        settings: TwoWindowSettings,
        suspect: Duration,
        suspect_us: u64,
        fail: Duration,
    },
}

/// Arrival statistics of one sender.
#[derive(Clone, Copy, Debug)]
pub(super) enum Arrivals {
    /// Arrival time of the latest heartbeat.
    Fixed(Time),
    Phi(Phi),
    TwoWindow(TwoWindow),
}

impl Thresholds {
    /// Statistics of a sender whose first heartbeat arrived at `now`.
    pub(super) fn begin(&self, now: Time) -> Arrivals {
        let mut arrivals = match self {
            Thresholds::Fixed { .. } => Arrivals::Fixed(now),
            Thresholds::Phi { settings, .. } => Arrivals::Phi(Phi::new(*settings)),
            Thresholds::TwoWindow { settings, .. } => {
                Arrivals::TwoWindow(TwoWindow::new(*settings))
            }
        };
        arrivals.record(now);
        arrivals
    }

    pub(super) fn suspect_at(&self, arrivals: &Arrivals) -> Time {
        match (self, arrivals) {
            (Thresholds::Fixed { suspect, .. }, Arrivals::Fixed(last)) => *last + *suspect,
            (Thresholds::Phi { suspect, .. }, Arrivals::Phi(phi)) => {
                unwrap_or_never(phi.reaches_at(*suspect))
            }
            (Thresholds::TwoWindow { suspect, .. }, Arrivals::TwoWindow(windows)) => {
                unwrap_or_never(windows.deadline(*suspect))
            }
            _ => Time::MAX,
        }
    }

    /// Whether the sender becomes suspect before `at` if it stays silent.
    pub(super) fn suspects_before(&self, arrivals: &Arrivals, at: Time) -> bool {
        match (self, arrivals) {
            (Thresholds::Phi { suspect, .. }, Arrivals::Phi(phi)) if *suspect >= 0.0 => {
                phi.reaches_before(*suspect, at)
            }
            (Thresholds::TwoWindow { suspect_us, .. }, Arrivals::TwoWindow(windows)) => {
                windows.deadline_before(*suspect_us, at)
            }
            _ => self.suspect_at(arrivals) < at,
        }
    }

    pub(super) fn fail_at(&self, arrivals: &Arrivals) -> Time {
        match (self, arrivals) {
            (Thresholds::Fixed { fail, .. }, Arrivals::Fixed(last)) => *last + *fail,
            (Thresholds::Phi { fail, .. }, Arrivals::Phi(phi)) => {
                unwrap_or_never(phi.reaches_at(*fail))
            }
            (Thresholds::TwoWindow { fail, .. }, Arrivals::TwoWindow(windows)) => {
                unwrap_or_never(windows.deadline(*fail))
            }
            _ => Time::MAX,
        }
    }

    pub(super) fn level(&self, arrivals: &Arrivals, now: Time) -> f32 {
        match (self, arrivals) {
            (Thresholds::Fixed { suspect, .. }, Arrivals::Fixed(last)) => {
                let share = now.since(*last).as_secs_f64() / suspect.as_secs_f64();
                share.min(1_000.0) as f32
            }
            (_, Arrivals::Phi(phi)) => phi.phi(now),
            (Thresholds::TwoWindow { suspect, .. }, Arrivals::TwoWindow(windows)) => {
                windows.level(now, *suspect)
            }
            _ => 0.0,
        }
    }
}

impl Arrivals {
    pub(super) fn record(&mut self, now: Time) {
        match self {
            Arrivals::Fixed(last) => *last = now.max(*last),
            Arrivals::Phi(phi) => phi.record(now),
            Arrivals::TwoWindow(windows) => windows.record(now),
        }
    }

    /// Arrival time of the latest heartbeat.
    pub(super) fn last(&self) -> Time {
        match self {
            Arrivals::Fixed(last) => *last,
            Arrivals::Phi(phi) => phi.last().unwrap_or_default(),
            Arrivals::TwoWindow(windows) => windows.last().unwrap_or_default(),
        }
    }
}

fn unwrap_or_never(at: Option<Time>) -> Time {
    at.unwrap_or(Time::MAX)
}
