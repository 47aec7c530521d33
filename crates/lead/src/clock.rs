//! A clock that keeps running while the host is suspended, because leases expire during that time
//! too.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use headcount_state::Time;

/// The clock of a lease holder. It is tokio's clock, which voters and timers use and tests can
/// pause, plus the time for which the host was suspended. It never goes back.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    origin: tokio::time::Instant,
    suspended_at_origin: Duration,
}

impl Clock {
    pub(crate) fn start() -> Clock {
        Clock { origin: tokio::time::Instant::now(), suspended_at_origin: suspended() }
    }

    pub(crate) fn now(&self) -> Time {
        Time::ZERO + self.origin.elapsed() + suspended().saturating_sub(self.suspended_at_origin)
    }
}

/// How long the host was suspended, plus a constant. Never decreases.
fn suspended() -> Duration {
    /// Growth is ignored until it exceeds this, so that the jitter of reading two clocks does not
    /// advance a test's paused clock.
    const NOISE_US: u64 = 5_000;
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    static KNOWN_US: AtomicU64 = AtomicU64::new(0);

    // A delay between the two readings makes the difference smaller, never larger.
    let (start, with_suspensions) = (*START, time_since_boot());
    let read = (with_suspensions - start.elapsed()).as_micros();
    if read > KNOWN_US.load(Ordering::SeqCst).saturating_add(NOISE_US) {
        KNOWN_US.fetch_max(read, Ordering::SeqCst);
    }
    Duration::from_micros(KNOWN_US.load(Ordering::SeqCst))
}

#[cfg(unix)]
/// The time since boot, suspensions included.
pub fn time_since_boot() -> Time {
    use rustix::time::{ClockId, clock_gettime};

    #[cfg(target_os = "linux")]
    let clock = ClockId::Boottime;
    // On macOS, the monotonic clock keeps running during a suspension.
    #[cfg(not(target_os = "linux"))]
    let clock = ClockId::Monotonic;
    Time::ZERO + Duration::try_from(clock_gettime(clock)).unwrap_or_default()
}

/// The monotonic time since the first call. On this platform, it stands in for the time since boot.
#[cfg(not(unix))]
pub fn time_since_boot() -> Time {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    Time::ZERO + START.elapsed()
}
