//! Failure detector with a short and a long window, which estimates when the next heartbeat
//! arrives.

use std::time::Duration;

use headcount_state::Time;

use crate::phi::{micros, micros_between};

/// Settings of [`TwoWindow`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TwoWindowSettings {
    /// The interval assumed until two heartbeats have arrived.
    pub expected: Duration,
    /// Length of the short window in heartbeats, 1 to 10,000. With 1, the next heartbeat is
    /// expected one interval after the last.
    pub short: u16,
    /// Length of the long window in heartbeats, 2 to 10,000 and at least `short`. If both are
    /// equal, this is the estimator of Chen, Toueg and Aguilera.
    pub long: u16,
}

impl TwoWindowSettings {
    /// Settings for heartbeats at this interval: windows of 1 and 1,000, as in the paper.
    pub fn every(interval: Duration) -> TwoWindowSettings {
        TwoWindowSettings { expected: interval, short: 1, long: 1_000 }
    }
}

/// Estimates when a sender's next heartbeat arrives: the later one of a short and a long window's
/// estimates. Takes constant time and 32 bytes per sender.
///
/// The estimate is that of Chen, Toueg and Aguilera (IEEE Transactions on Computers 51, 2002,
/// section 5.2), with two windows as in 2W-FD (Tomsic, Sens, Garcia, Arantes and Sopena, IPDPS
/// 2015). The long window averages jitter away. The short one follows when the network slows down.
/// The sender is suspected a constant margin after the estimate: [`TwoWindow::deadline`].
///
/// The papers assume a known interval and numbered heartbeats. This type needs neither. It learns
/// the interval, and takes a gap of about n intervals for n - 1 lost heartbeats.
///
/// Instead of storing windows, it fits a line through the arrival times by least squares. Beyond
/// the length of the window, older arrivals are gradually forgotten (Morrison, Introduction to
/// Sequential Smoothing and Prediction, 1969). That takes three numbers, not thousands. If more
/// than a quarter of the gaps are not one interval long, the sender's interval has changed, and the
/// fit starts anew.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct TwoWindow {
    last: Time,
    /// Expected wait from `last` to the next heartbeat, by the short window.
    short_us: f32,
    /// The same by the long window.
    long_us: f32,
    interval_us: f32,
    /// Number of heartbeats in the fit, up to `long`.
    heartbeats: u16,
    short: u16,
    long: u16,
    /// Score of recent gaps that were not one interval long; see [`IRREGULAR_MAX`].
    irregular: u8,
}

/// At this score the sender's interval has changed. A gap that is not one interval long adds 3, and
/// one that is takes 1 off. So up to a quarter of the heartbeats may be lost forever.
const IRREGULAR_MAX: u8 = 16;

impl TwoWindow {
    /// Creates a detector that has seen no heartbeat.
    pub fn new(settings: TwoWindowSettings) -> TwoWindow {
        let short = settings.short.clamp(1, 10_000);
        TwoWindow {
            last: Time::ZERO,
            short_us: 0.0,
            long_us: 0.0,
            interval_us: micros(settings.expected).max(1.0) as f32,
            heartbeats: 0,
            short,
            long: settings.long.clamp(short.max(2), 10_000),
            irregular: 0,
        }
    }

    /// Records a heartbeat that arrived at `now`. It is ignored if it is not later than the
    /// previous one.
    pub fn record(&mut self, now: Time) {
        if self.heartbeats == 0 {
            self.restart(now, self.interval_us);
            return;
        }
        if now <= self.last {
            return;
        }

        let gap = micros_between(self.last, now);
        let (short_us, long_us) = (f64::from(self.short_us), f64::from(self.long_us));
        let mut interval = f64::from(self.interval_us);
        // `steps` is how many heartbeats after the last one this is. 0 means that it was taken for
        // lost before. Usually it is the next one, which is checked first because that needs no
        // division.
        let is_next = (gap - long_us).abs() < interval / 2.0;
        let steps_min = u64::from(self.heartbeats == 1);
        let steps_of = |late: f64| ((late / interval + 1.5) as u64).max(steps_min) as f64;
        let steps = if is_next { 1.0 } else { steps_of(gap - long_us) };

        self.irregular =
            if is_next { self.irregular.saturating_sub(1) } else { self.irregular + 3 };
        if self.irregular >= IRREGULAR_MAX {
            self.restart(now, gap as f32);
            return;
        }

        let skipped = (steps - 1.0) * interval;
        let heartbeats = (self.heartbeats + 1).min(self.long);
        let mut long = long_us - gap;
        if steps >= 1.0 {
            let (end_weight, slope_weight) = weights(heartbeats);
            let late = gap - long_us - skipped;
            let change = if is_next { slope_weight * late } else { slope_weight * late / steps };
            interval = (interval + change).max(1.0);
            long = interval - (1.0 - end_weight) * late;
            self.heartbeats = heartbeats;
        }
        let end_weight = if self.short == 1 { 1.0 } else { weights(heartbeats.min(self.short)).0 };
        let short = interval - (1.0 - end_weight) * (gap - short_us - skipped);

        (self.short_us, self.long_us) = (short as f32, long as f32);
        self.interval_us = interval as f32;
        self.last = now;
    }

    /// The expected arrival of the next heartbeat; `None` before the first.
    pub fn expected(&self) -> Option<Time> {
        let wait = Duration::from_micros(self.short_us.max(self.long_us).max(0.0) as u64);
        (self.heartbeats > 0).then(|| self.last + wait)
    }

    /// The time from which the sender is suspected if no heartbeat arrives: the expected arrival
    /// plus `margin`. The papers call it the freshness point. `None` before the first heartbeat.
    pub fn deadline(&self, margin: Duration) -> Option<Time> {
        self.expected().map(|expected| expected + margin)
    }

    /// Whether [`TwoWindow::deadline`] is before `at`, but cheaper.
    pub(crate) fn deadline_before(&self, margin_us: u64, at: Time) -> bool {
        let wait = self.short_us.max(self.long_us).max(0.0) as u64;
        self.last.as_micros().saturating_add(wait).saturating_add(margin_us) < at.as_micros()
    }

    /// Share of the margin used up at `now`: 0 until the expected arrival, 1 at the deadline, and
    /// growing from then on, up to 1,000. 0 before the first heartbeat.
    pub fn level(&self, now: Time, margin: Duration) -> f32 {
        let Some(expected) = self.expected() else { return 0.0 };
        let late = micros_between(expected, now);
        let margin = micros(margin).max(1.0);
        (late / margin).min(1_000.0) as f32
    }

    /// Arrival time of the latest heartbeat; `None` before the first.
    pub fn last(&self) -> Option<Time> {
        (self.heartbeats > 0).then_some(self.last)
    }

    /// The sender's estimated interval.
    pub fn interval(&self) -> Duration {
        Duration::from_micros(self.interval_us as u64)
    }

    fn restart(&mut self, now: Time, interval_us: f32) {
        self.last = now;
        self.heartbeats = 1;
        self.irregular = 0;
        (self.interval_us, self.short_us, self.long_us) = (interval_us, interval_us, interval_us);
    }
}

/// Weights of the latest of `heartbeats` points in a least-squares line: how much it moves the end
/// of the line, and how much its slope. A single point determines the end.
fn weights(heartbeats: u16) -> (f64, f64) {
    let heartbeats = f64::from(heartbeats);
    let share = 1.0 / (heartbeats * (heartbeats + 1.0));
    ((2.0 * (2.0 * heartbeats - 1.0) * share).min(1.0), (6.0 * share).min(1.0))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn detector_after(
        settings: TwoWindowSettings,
        times_ms: impl IntoIterator<Item = u64>,
    ) -> TwoWindow {
        let mut windows = TwoWindow::new(settings);
        times_ms.into_iter().for_each(|time| windows.record(Time::from_millis(time)));
        windows
    }

    fn expected_ms(windows: &TwoWindow) -> f64 {
        windows.expected().unwrap().as_micros() as f64 / 1e3
    }

    #[test]
    fn there_is_no_estimate_before_the_first_heartbeat() {
        let windows = TwoWindow::new(TwoWindowSettings::every(SECOND));
        assert_eq!((windows.expected(), windows.deadline(SECOND)), (None, None));
        assert_eq!((windows.last(), windows.level(Time::MAX, SECOND)), (None, 0.0));
    }

    #[test]
    fn after_one_heartbeat_the_next_is_expected_an_interval_later() {
        let windows = detector_after(TwoWindowSettings::every(SECOND), [5_000]);
        assert_eq!(windows.deadline(SECOND / 2), Some(Time::from_millis(6_500)));
        let level = |ms| windows.level(Time::from_millis(ms), SECOND / 2);
        assert_eq!([5_000, 6_000, 6_250, 6_500, 7_000].map(level), [0.0, 0.0, 0.5, 1.0, 2.0]);
    }

    /// Heartbeats at 0, 1,000 and 2,090 ms. The least-squares line through them has the slope 1,045
    /// and its middle at (1, 1,030), so it is at 3,120 for heartbeat 3.
    #[test]
    fn the_long_window_fits_a_least_squares_line() {
        let three = [0, 1_000, 2_090];
        let both_long = TwoWindowSettings { short: 1_000, ..TwoWindowSettings::every(SECOND) };
        let windows = detector_after(both_long, three);
        assert!((expected_ms(&windows) - 3_120.0).abs() < 0.5, "{}", expected_ms(&windows));
        assert!(windows.interval().as_micros().abs_diff(1_045_000) < 10);
        // The last heartbeat is 45 ms later than the line, and the short window follows it at once.
        let windows = detector_after(TwoWindowSettings::every(SECOND), three);
        assert!((expected_ms(&windows) - 3_135.0).abs() < 0.5, "{}", expected_ms(&windows));
    }

    #[test]
    fn a_late_heartbeat_moves_the_short_window_but_hardly_the_long_one() {
        let steady = (0..500).map(|i| i * 1_000);
        let windows =
            detector_after(TwoWindowSettings::every(SECOND), steady.clone().chain([500_300]));
        assert!((expected_ms(&windows) - 501_300.0).abs() < 2.0, "{}", expected_ms(&windows));
        let chen = TwoWindowSettings { short: 1_000, ..TwoWindowSettings::every(SECOND) };
        let windows = detector_after(chen, steady.chain([500_300]));
        assert!((expected_ms(&windows) - 501_000.0).abs() < 5.0, "{}", expected_ms(&windows));
        // After an early heartbeat the long window's estimate is the later one.
        let early = (0..500).map(|i| i * 1_000).chain([499_700]);
        let windows = detector_after(TwoWindowSettings::every(SECOND), early);
        assert!((expected_ms(&windows) - 501_000.0).abs() < 5.0, "{}", expected_ms(&windows));
    }

    #[test]
    fn lost_heartbeats_do_not_change_the_fit() {
        // One heartbeat in five is lost, and once a hundred in a row.
        let kept = (0..2_000u64).filter(|i| i % 5 != 3 && !(900..1_000).contains(i));
        let windows = detector_after(TwoWindowSettings::every(SECOND), kept.map(|i| i * 1_000));
        assert!((expected_ms(&windows) - 2_000_000.0).abs() < 1.0, "{}", expected_ms(&windows));
        assert!(windows.interval().as_micros().abs_diff(1_000_000) < 5);
    }

    #[test]
    fn a_very_late_heartbeat_does_not_change_the_fit() {
        let settings = TwoWindowSettings { short: 1_000, ..TwoWindowSettings::every(SECOND) };
        let times = (0..100).map(|i| i * 1_000).chain([100_800, 101_000]);
        let windows = detector_after(settings, times);
        assert!((expected_ms(&windows) - 102_000.0).abs() < 10.0, "{}", expected_ms(&windows));
    }

    #[test]
    fn a_changed_interval_is_learned_quickly() {
        for (interval, within) in [(2_000, 12), (5_000, 12), (1_500, 20), (500, 20), (100, 12)] {
            let mut windows =
                detector_after(TwoWindowSettings::every(SECOND), (0..300).map(|i| i * 1_000));
            let mut now = Time::from_millis(299_000);
            for _ in 0..within {
                now += Duration::from_millis(interval);
                windows.record(now);
            }
            let learned = windows.interval().as_millis() as u64;
            assert!(learned.abs_diff(interval) <= 1, "{interval}: {learned}");
            let next = windows.expected().unwrap().since(now).as_millis() as u64;
            assert!(next.abs_diff(interval) <= 1, "{interval}: {next}");
        }
    }

    #[test]
    fn the_initially_expected_interval_may_be_wrong() {
        for interval in [10, 400, 3_000, 60_000] {
            let times = (0..20).map(|i| i * interval);
            let windows = detector_after(TwoWindowSettings::every(SECOND), times);
            let next = expected_ms(&windows);
            assert!((next - 20.0 * interval as f64).abs() < 1.0, "{interval}: {next}");
        }
    }

    #[test]
    fn a_detector_takes_32_bytes() {
        assert_eq!(size_of::<TwoWindow>(), 32);
    }

    proptest! {
        /// The jitter is too small to be taken for a lost heartbeat.
        #[test]
        fn within_its_window_the_fit_is_least_squares(jitter in prop::collection::vec(0..200u64, 3..60)) {
            let arrivals: Vec<(f64, f64)> = jitter
                .iter()
                .enumerate()
                .map(|(i, late)| (i as f64, (i as u64 * 1_000 + late) as f64))
                .collect();
            let both_long = TwoWindowSettings { short: 1_000, ..TwoWindowSettings::every(SECOND) };
            let windows = detector_after(both_long, arrivals.iter().map(|(_, at)| *at as u64));
            let count = arrivals.len() as f64;
            let (x, y) = arrivals.iter().fold((0.0, 0.0), |(x, y), a| (x + a.0, y + a.1));
            let (x, y) = (x / count, y / count);
            let both: f64 = arrivals.iter().map(|a| (a.0 - x) * (a.1 - y)).sum();
            let square: f64 = arrivals.iter().map(|a| (a.0 - x) * (a.0 - x)).sum();
            let line = y + both / square * (count - x);
            prop_assert!((expected_ms(&windows) - line).abs() < 0.5, "{windows:?} {line}");
        }

        #[test]
        fn the_estimate_is_never_before_the_last_heartbeat(
            times in prop::collection::vec(any::<u64>(), 0..30),
            near in prop::collection::vec(0..3_000_000u64, 0..200),
            (expected, short, long) in (any::<u32>(), any::<u16>(), any::<u16>()),
            margin in any::<u32>(),
        ) {
            let expected = Duration::from_micros(expected.into());
            let margin = Duration::from_micros(margin.into());
            let mut windows = TwoWindow::new(TwoWindowSettings { expected, short, long });
            let mut now = 0u64;
            let near = near.into_iter().map(|step| { now += step; now }).collect::<Vec<u64>>();
            for time in near.into_iter().chain(times) {
                windows.record(Time::from_micros(time));
                let (last, next) = (windows.last().unwrap(), windows.expected().unwrap());
                prop_assert!(next >= last && windows.interval() > Duration::ZERO, "{windows:?}");
                let deadline = windows.deadline(margin).unwrap();
                let level = windows.level(deadline, margin);
                prop_assert!(margin.is_zero() || deadline == Time::MAX || (level - 1.0).abs() < 0.01);
                prop_assert!(windows.level(Time::MAX, margin).is_finite());
            }
        }
    }
}
