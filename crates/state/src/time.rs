//! Instants of the protocol engine, relative to an origin that its driver chooses.

use std::fmt;
use std::ops::{Add, AddAssign, Sub};
use std::time::Duration;

/// A timestamp on a node's monotonic clock, in microseconds since the clock's zero point
/// (`Time::ZERO`).
///
/// Protocol code never reads a clock: `now` is always an argument. On a real node, the zero point
/// is ten years before the node started, so that earlier events can have timestamps too. In the
/// simulator, the zero point is the start of the scenario. The range is 584,000 years. Arithmetic
/// saturates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Time(u64);

impl Time {
    /// The origin of the clock, from which all instants are measured.
    pub const ZERO: Time = Time(0);
    /// The largest possible time. Use it to mean "no deadline".
    pub const MAX: Time = Time(u64::MAX);

    /// Creates a timestamp from a number of microseconds since the monotonic clock's zero point
    /// (`Time::ZERO`).
    pub const fn from_micros(micros: u64) -> Time {
        Time(micros)
    }

    /// Creates a timestamp from a number of milliseconds since the monotonic clock's zero point
    /// (`Time::ZERO`).
    pub const fn from_millis(millis: u64) -> Time {
        Time(millis.saturating_mul(1_000))
    }

    /// Microseconds since the monotonic clock's zero point (`Time::ZERO`).
    pub const fn as_micros(self) -> u64 {
        self.0
    }

    /// Milliseconds since the monotonic clock's zero point (`Time::ZERO`), rounded down.
    pub const fn as_millis(self) -> u64 {
        self.0 / 1_000
    }

    /// Seconds since the monotonic clock's zero point (`Time::ZERO`).
    pub fn as_secs_f64(self) -> f64 {
        self.0 as f64 / 1e6
    }

    /// The time elapsed from the given timestamp to `self`. Zero if the given timestamp is after
    /// `self`.
    pub fn since(self, earlier: Time) -> Duration {
        Duration::from_micros(self.0.saturating_sub(earlier.0))
    }
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

impl Add<Duration> for Time {
    type Output = Time;
    fn add(self, rhs: Duration) -> Time {
        Time(self.0.saturating_add(micros(rhs)))
    }
}

impl AddAssign<Duration> for Time {
    fn add_assign(&mut self, rhs: Duration) {
        *self = *self + rhs;
    }
}

impl Sub<Duration> for Time {
    type Output = Time;
    fn sub(self, rhs: Duration) -> Time {
        Time(self.0.saturating_sub(micros(rhs)))
    }
}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:06}s", self.0 / 1_000_000, self.0 % 1_000_000)
    }
}

/// A duration in its largest unit of which there are at least two: `90 s`, `5 min`, `730 days`.
pub fn rough_duration(duration: Duration) -> String {
    match duration.as_secs() {
        secs @ ..120 => format!("{secs} s"),
        secs @ 120..7_200 => format!("{} min", secs / 60),
        secs @ 7_200..172_800 => format!("{} h", secs / 3_600),
        secs => format!("{} days", secs / 86_400),
    }
}
