#[cfg(feature = "testing")]
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use headcount_state::Time;
use tokio::time::Instant;

/// The engine's time when the node starts: ten years. A time cannot be negative, and members send
/// claims that are older than this process.
pub(crate) const START: Time = Time::from_millis(10 * 365 * 24 * 60 * 60 * 1_000);

/// Work that is due once a period may run this much earlier or later, so that it shares a wake-up
/// with a ping.
pub(crate) fn period_tolerance(period: Duration) -> Duration {
    period / 8
}

/// The clock of the engine. It never goes back, and counts the time in which the host was
/// suspended.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    origin: Instant,
    /// The total at the origin.
    suspended: Duration,
}

impl Clock {
    pub(crate) fn start() -> Clock {
        Clock { origin: Instant::now(), suspended: suspended() }
    }

    pub(crate) fn now(&self) -> Time {
        self.at(Instant::now())
    }

    pub(crate) fn uptime(&self) -> Duration {
        self.origin.elapsed()
    }

    pub(crate) fn at(&self, instant: Instant) -> Time {
        self.time_at_origin(suspended()) + instant.saturating_duration_since(self.origin)
    }

    /// Converts an engine time to an instant. The result changes only if the host is suspended.
    pub(crate) fn instant(&self, time: Time) -> Instant {
        self.origin + time.since(self.time_at_origin(suspended()))
    }

    /// Each suspension moves all times, as if the node had started earlier.
    fn time_at_origin(&self, suspended: Duration) -> Time {
        START + suspended.saturating_sub(self.suspended)
    }
}

/// How long this host was suspended since it booted. Never falls.
fn suspended() -> Duration {
    static KNOWN: Total = Total(AtomicU64::new(0));
    // The coarse clock is cheaper, and only ever behind. So it can rule out a suspension.
    KNOWN
        .if_current(clock_difference(true))
        .unwrap_or_else(|| KNOWN.update(clock_difference(false)))
}

/// The time by which the boot clock, which includes suspensions, is ahead of the monotonic clock.
#[cfg(target_os = "linux")]
fn clock_difference(is_coarse: bool) -> Duration {
    use rustix::time::{ClockId, clock_gettime};

    let monotonic = if is_coarse { ClockId::MonotonicCoarse } else { ClockId::Monotonic };
    // A pause between the two readings makes the difference smaller, never larger.
    let [boot, monotonic] = [ClockId::Boottime, monotonic].map(clock_gettime);
    let read = |time| Duration::try_from(time).unwrap_or_default();
    read(boot).saturating_sub(read(monotonic))
}

/// On other systems the monotonic clock is all there is.
#[cfg(not(target_os = "linux"))]
fn clock_difference(_is_coarse: bool) -> Duration {
    Duration::ZERO
}

/// A total in microseconds that is read with some noise. Grows only by more than a second at once.
#[derive(Debug)]
struct Total(AtomicU64);

impl Total {
    const NOISE_US: u64 = 1_000_000;

    /// The total, unless this reading would change it.
    fn if_current(&self, read: Duration) -> Option<Duration> {
        let known = Duration::from_micros(self.0.load(Ordering::Relaxed));
        (read <= known + Duration::from_micros(Total::NOISE_US)).then_some(known)
    }

    fn update(&self, read: Duration) -> Duration {
        let read = u64::try_from(read.as_micros()).unwrap_or(u64::MAX);
        let known = self.0.load(Ordering::Relaxed);
        let total = match read > known.saturating_add(Total::NOISE_US) {
            true => self.0.fetch_max(read, Ordering::Relaxed).max(read),
            false => known,
        };
        Duration::from_micros(total)
    }
}

/// The wall clock of a node's host.
#[derive(Clone, Debug)]
pub(crate) enum WallClock {
    System,
    /// Runs with tokio's clock, and shows this Unix time in milliseconds at this instant.
    #[cfg(feature = "testing")]
    Virtual(Arc<AtomicU64>, Instant),
}

impl WallClock {
    pub(crate) fn unix_ms(&self) -> u64 {
        match self {
            WallClock::System => {
                // Zero unless a test has paused tokio's clock. Then all nodes share its virtual
                // time, whenever they started.
                let skipped =
                    Instant::now().into_std().saturating_duration_since(std::time::Instant::now());
                unix_millis().saturating_add(skipped.as_millis() as u64)
            }
            #[cfg(feature = "testing")]
            WallClock::Virtual(origin_ms, origin) => {
                let elapsed_ms = origin.elapsed().as_millis() as u64;
                origin_ms.load(Ordering::Relaxed).saturating_add(elapsed_ms)
            }
        }
    }
}

/// Notices when the wall clock moves against the engine's clock.
#[derive(Debug, Default)]
pub(crate) struct WallSteps {
    /// The Unix time at the engine's time zero, as of the last step.
    origin_ms: i64,
}

impl WallSteps {
    /// Smaller changes add up until they count.
    pub(crate) const NOISE_MS: u64 = 1_000;

    /// Returns the Unix time in milliseconds, if the wall clock has stepped since this last
    /// returned one.
    pub(crate) fn take(&mut self, wall: &WallClock, clock: Clock) -> Option<u64> {
        self.take_at(wall.unix_ms(), clock.now().since(Time::ZERO))
    }

    fn take_at(&mut self, unix_ms: u64, elapsed: Duration) -> Option<u64> {
        let origin_ms = unix_ms.wrapping_sub(elapsed.as_millis() as u64).cast_signed();
        if origin_ms.abs_diff(self.origin_ms) < WallSteps::NOISE_MS {
            return None;
        }
        self.origin_ms = origin_ms;
        Some(unix_ms)
    }
}

/// Unix time in milliseconds. Generations start from it.
pub(crate) fn unix_millis() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn conversion_between_time_and_instant_does_not_change_as_the_clock_advances() {
        let clock = Clock::start();
        for time in [START, START + Duration::from_micros(1_500), Time::MAX] {
            let before = clock.instant(time);
            tokio::time::advance(Duration::from_millis(2)).await;
            assert_eq!(clock.instant(time), before);
            assert_eq!(clock.at(before), time);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_claim_that_is_older_than_the_process_keeps_its_age() {
        let clock = Clock::start();
        let age = Duration::from_secs(300 * 24 * 60 * 60);
        let since = clock.now() - age;
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(clock.now().since(since), age + Duration::from_secs(1));
    }

    #[test]
    fn steps_and_drift_of_the_wall_clock_are_noticed_once() {
        let mut steps = WallSteps { origin_ms: 5_000_000 };
        let readings =
            [(5_001_000, 1), (5_002_600, 2), (5_004_200, 3), (1_405_200, 4), (1_406_200, 5)];
        let taken =
            readings.map(|(unix_ms, secs)| steps.take_at(unix_ms, Duration::from_secs(secs)));
        assert_eq!(taken, [None, None, Some(5_004_200), Some(1_405_200), None]);
    }

    #[test]
    fn only_a_system_suspend_after_the_start_advances_the_clock() {
        let hour = Duration::from_secs(3_600);
        let clock = Clock { suspended: hour, ..Clock::start() };
        assert_eq!(clock.time_at_origin(hour), START);
        assert_eq!(clock.time_at_origin(hour * 3), START + hour * 2);
    }

    #[test]
    fn the_time_suspended_grows_by_suspensions_and_not_by_noise() {
        let ms = Duration::from_millis;
        let total = Total(AtomicU64::new(0));
        let read = [5, 0, 60_000, 60_900, 59_999, 62_000].map(|read| total.update(ms(read)));
        assert_eq!(read, [0, 0, 60_000, 60_000, 60_000, 62_000].map(ms));
        assert_eq!(
            [63_000, 63_001].map(|read| total.if_current(ms(read))),
            [Some(ms(62_000)), None]
        );
    }
}
