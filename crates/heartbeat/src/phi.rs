//! Phi accrual failure detector: how unlikely is it that a silent sender is still alive?

use std::f64::consts::SQRT_2;
use std::time::Duration;

use headcount_state::Time;

/// Settings of [`Phi`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PhiSettings {
    /// The interval assumed until two heartbeats have arrived.
    pub expected: Duration,
    /// Number of intervals remembered, 2 to 10,000. The weighted average has the same mean age as a
    /// window of this size. A larger number makes fewer mistakes; a smaller one follows changes
    /// faster.
    pub samples: u16,
    /// Smallest standard deviation assumed, so that a very steady sender is not suspected for a
    /// small delay.
    pub deviation_floor: Duration,
    /// Silence tolerated on top of the mean interval, for pauses of the sender or a few lost
    /// heartbeats. Not part of the paper.
    pub pause: Duration,
}

impl PhiSettings {
    /// Settings for heartbeats at this interval: 1,000 samples, a deviation of at least a tenth of
    /// the interval, and no pause.
    pub fn every(interval: Duration) -> PhiSettings {
        PhiSettings {
            expected: interval,
            samples: 1_000,
            deviation_floor: interval / 10,
            pause: Duration::ZERO,
        }
    }
}

/// Phi accrual failure detector (Hayashibara, Défago, Yared and Katayama, SRDS 2004). The suspicion
/// grows while a sender is silent. Takes constant time and 32 bytes per sender.
///
/// `phi = -log10(P(the next heartbeat is still to come))`, if intervals are normally distributed.
/// Under that assumption one suspicion in ten is a mistake at phi 1, and one in a thousand at phi
/// 3. Real intervals have a heavier tail. `docs/measurements/heartbeats.md` has measured error
///    rates.
///
/// The paper keeps a window of intervals; 1,000 of them would take 4 to 8 kB per sender. This type
/// keeps their exponentially weighted mean and variance instead (West, CACM 22, 1979; Finch 2009).
/// Until `samples` intervals have been seen, these are the plain mean and variance. Two more
/// differences from the paper are intended:
///
/// - An interval counts as at most the mean plus eight deviations. So one outage does not blind the
///   detector for the next thousand heartbeats, and a permanently slower sender is still learned.
/// - A deviation measured from few intervals is unreliable. So four assumed intervals are added,
///   each a quarter of the mean away from it. Their weight shrinks as real intervals arrive.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Phi {
    last: Time,
    mean_us: f32,
    /// Variance of the intervals, in microseconds squared.
    variance: f32,
    floor_us: f32,
    pause_us: f32,
    /// Number of heartbeats seen, at most `samples + 1`.
    heartbeats: u16,
    samples: u16,
}

/// Number of assumed intervals that are added to the measured ones.
const PRIOR_INTERVALS: f64 = 4.0;

/// Distance of the assumed intervals from the mean, as a fraction of the mean.
const PRIOR_DISTANCE: f64 = 0.25;

/// An interval counts as at most this many deviations above the mean.
const CLIP_DEVIATIONS: f64 = 8.0;

impl Phi {
    /// The largest phi returned: a probability of 1 in 10^100.
    pub const MAX: f32 = 100.0;

    /// Creates a detector that has seen no heartbeat.
    pub fn new(settings: PhiSettings) -> Phi {
        Phi {
            last: Time::ZERO,
            mean_us: micros(settings.expected).max(1.0) as f32,
            variance: 0.0,
            floor_us: micros(settings.deviation_floor).max(1.0) as f32,
            pause_us: micros(settings.pause) as f32,
            heartbeats: 0,
            samples: settings.samples.clamp(2, 10_000),
        }
    }

    /// Records a heartbeat that arrived at `now`. It is ignored if it is not later than the
    /// previous one.
    pub fn record(&mut self, now: Time) {
        if self.heartbeats == 0 {
            self.last = now;
            self.heartbeats = 1;
            return;
        }
        if now <= self.last {
            return;
        }
        let mut off = micros_between(self.last, now) - f64::from(self.mean_us);
        let most = CLIP_DEVIATIONS * CLIP_DEVIATIONS * self.variance_us();
        if off > 0.0 && off * off > most {
            off = most.sqrt();
        }
        let seen = f64::from(self.heartbeats);
        let weight = (1.0 / seen).max(2.0 / (f64::from(self.samples) + 1.0));
        self.variance = ((1.0 - weight) * (f64::from(self.variance) + weight * off * off)) as f32;
        self.mean_us = (f64::from(self.mean_us) + weight * off) as f32;
        self.last = now;
        self.heartbeats = (self.heartbeats + 1).min(self.samples + 1);
    }

    /// The suspicion at `now`: 0 to [`Phi::MAX`], never falling while the silence lasts. 0 before
    /// the first heartbeat.
    pub fn phi(&self, now: Time) -> f32 {
        if self.heartbeats == 0 {
            return 0.0;
        }
        let late = micros_between(self.last, now) - self.tolerated_us();
        phi_at(late / self.variance_us().sqrt()) as f32
    }

    /// The time at which phi reaches `level` if no heartbeat arrives; `None` before the first
    /// heartbeat. `level` is clamped to 0 to [`Phi::MAX`].
    pub fn reaches(&self, level: f32) -> Option<Time> {
        self.reaches_at(deviations(level))
    }

    /// Whether the silence at `now` exceeds the mean and the pause by at least `deviations`
    /// standard deviations. At 3 deviations phi is 2.9. Much cheaper than [`Phi::phi`]. False
    /// before the first heartbeat.
    pub fn is_beyond(&self, now: Time, deviations: f64) -> bool {
        let silence = self.tolerated_us() + deviations * self.variance_us().sqrt();
        self.heartbeats > 0 && self.last <= now && silence <= micros_between(self.last, now)
    }

    /// The time at which the silence exceeds the mean and the pause by `deviations` standard
    /// deviations.
    pub(crate) fn reaches_at(&self, deviations: f64) -> Option<Time> {
        let silence = self.tolerated_us() + deviations * self.variance_us().sqrt();
        let silence = Duration::from_micros(silence.ceil().max(0.0) as u64);
        (self.heartbeats > 0).then(|| self.last + silence)
    }

    /// Whether [`Phi::reaches_at`] is before `at`, but cheaper. `deviations` must not be negative.
    pub(crate) fn reaches_before(&self, deviations: f64, at: Time) -> bool {
        let room = micros_between(self.last, at) - self.tolerated_us();
        room > 0.0 && deviations * deviations * self.variance_us() < room * room
    }

    /// The number of standard deviations above the mean at which phi reaches `level`. It is the
    /// same for all senders. Cache it, because the search takes some microseconds.
    pub fn deviations(level: f32) -> f64 {
        deviations(level)
    }

    /// Arrival time of the latest heartbeat; `None` before the first.
    pub fn last(&self) -> Option<Time> {
        (self.heartbeats > 0).then_some(self.last)
    }

    /// The recent mean interval; the expected interval until two heartbeats have arrived.
    pub fn mean(&self) -> Duration {
        Duration::from_micros(self.mean_us as u64)
    }

    /// The standard deviation used for phi, with the assumed intervals and the minimum applied.
    pub fn deviation(&self) -> Duration {
        Duration::from_micros(self.variance_us().sqrt() as u64)
    }

    /// Number of intervals behind the estimate, up to [`PhiSettings::samples`].
    pub fn intervals(&self) -> u16 {
        self.heartbeats.saturating_sub(1)
    }

    fn tolerated_us(&self) -> f64 {
        f64::from(self.mean_us) + f64::from(self.pause_us)
    }

    /// The variance used for phi, in microseconds squared.
    fn variance_us(&self) -> f64 {
        let seen = f64::from(self.intervals());
        let distance = PRIOR_DISTANCE * f64::from(self.mean_us);
        let sum = seen * f64::from(self.variance) + PRIOR_INTERVALS * distance * distance;
        let floor = f64::from(self.floor_us);
        (sum / (seen + PRIOR_INTERVALS)).max(floor * floor)
    }
}

/// Phi of a silence that exceeds the mean by `deviations` standard deviations.
fn phi_at(deviations: f64) -> f64 {
    // libm gives the same results on every machine; the platform's functions do not.
    let later = libm::erfc(deviations / SQRT_2) / 2.0;
    let most = f64::from(Phi::MAX);
    if later <= 0.0 { most } else { (-libm::log10(later)).clamp(0.0, most) }
}

/// The inverse of [`phi_at`], by bisection.
pub(crate) fn deviations(level: f32) -> f64 {
    let level = f64::from(if level.is_nan() { 0.0 } else { level });
    // Phi is 0 at the lower end and [`Phi::MAX`] at the upper end.
    let (mut low, mut high) = (-9.0, 25.0);
    for _ in 0..60 {
        let middle = (low + high) / 2.0;
        if phi_at(middle) < level { low = middle } else { high = middle }
    }
    high
}

pub(crate) fn micros(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1e6
}

/// Microseconds from `earlier` to `later`; 0 if `later` is before `earlier`.
pub(crate) fn micros_between(earlier: Time, later: Time) -> f64 {
    later.as_micros().saturating_sub(earlier.as_micros()) as f64
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn phi_after(settings: PhiSettings, intervals_ms: impl IntoIterator<Item = u64>) -> Phi {
        let mut phi = Phi::new(settings);
        let mut now = Time::from_millis(5_000);
        phi.record(now);
        for interval in intervals_ms {
            now += Duration::from_millis(interval);
            phi.record(now);
        }
        phi
    }

    fn phi_at_silence(phi: &Phi, ms: u64) -> f32 {
        phi.phi(phi.last().unwrap() + Duration::from_millis(ms))
    }

    /// A sender with alternating intervals of 900 and 1,100 ms, so the mean is 1 s and the
    /// deviation 0.1 s. The four assumed intervals add 4 times 0.25 squared. For 1,000 intervals
    /// that gives sqrt((1000 * 0.01 + 0.25) / 1004) = 0.10104.
    fn steady_sender() -> Phi {
        let settings = PhiSettings { samples: 10_000, ..PhiSettings::every(SECOND) };
        phi_after(settings, (0..1_000).map(|i| if i % 2 == 0 { 900 } else { 1_100 }))
    }

    #[test]
    fn phi_matches_tables_of_the_normal_distribution() {
        // 1 - Φ(z) of 1, 2, 3, 4 and 5: 0.158655, 0.0227501, 0.00134990, 3.16712e-5, 2.86652e-7.
        for (z, phi) in
            [(1.0, 0.79955), (2.0, 1.64302), (3.0, 2.86970), (4.0, 4.49933), (5.0, 6.54265)]
        {
            assert!((phi_at(z) - phi).abs() < 2e-5, "{z}: {}", phi_at(z));
            assert!((deviations(phi as f32) - z).abs() < 1e-4, "{phi}");
        }
        // Half of all intervals exceed the mean, and 1 - 0.158655 of them exceed the mean minus one
        // deviation.
        assert!((phi_at(0.0) - 2f64.log10()).abs() < 1e-9);
        assert!((phi_at(-1.0) - 0.07503).abs() < 2e-5);
    }

    #[test]
    fn mean_and_deviation_match_the_recorded_intervals() {
        let phi = steady_sender();
        assert_eq!(phi.intervals(), 1_000);
        assert!(phi.mean().as_micros().abs_diff(1_000_000) < 50, "{:?}", phi.mean());
        assert!(phi.deviation().as_micros().abs_diff(101_040) < 50, "{:?}", phi.deviation());
        // One deviation above the mean, and two.
        assert!(
            (phi_at_silence(&phi, 1_101) - 0.7995).abs() < 0.002,
            "{}",
            phi_at_silence(&phi, 1_101)
        );
        assert!(
            (phi_at_silence(&phi, 1_202) - 1.6430).abs() < 0.003,
            "{}",
            phi_at_silence(&phi, 1_202)
        );
    }

    #[test]
    fn is_beyond_turns_true_exactly_at_reaches_at() {
        for (phi, deviations) in
            [(steady_sender(), 3.0), (steady_sender(), 0.0), (steady_sender(), 1.7)]
        {
            let at = phi.reaches_at(deviations).unwrap();
            assert!(phi.is_beyond(at, deviations));
            assert!(!phi.is_beyond(at - Duration::from_micros(1), deviations));
            assert!(!phi.is_beyond(Time::ZERO, deviations));
        }
        assert!(!Phi::new(PhiSettings::every(SECOND)).is_beyond(Time::MAX, 0.0));
    }

    #[test]
    fn there_is_no_suspicion_before_the_first_heartbeat() {
        let phi = Phi::new(PhiSettings::every(SECOND));
        assert_eq!((phi.phi(Time::MAX), phi.reaches(1.0), phi.last()), (0.0, None, None));
    }

    #[test]
    fn after_one_heartbeat_the_expected_interval_is_assumed() {
        let phi = phi_after(PhiSettings::every(SECOND), []);
        assert_eq!((phi.mean(), phi.deviation()), (SECOND, SECOND / 4));
        assert!(
            (phi_at_silence(&phi, 1_500) - 1.64302).abs() < 1e-4,
            "two deviations of a quarter"
        );
    }

    #[test]
    fn a_pause_is_tolerated_on_top_of_the_mean() {
        let pause = Duration::from_millis(500);
        let phi = phi_after(PhiSettings { pause, ..PhiSettings::every(SECOND) }, []);
        assert!((phi_at_silence(&phi, 1_500) - 2f32.log10()).abs() < 1e-4);
        let at = phi.reaches(1.64302).unwrap().as_millis();
        assert!(at.abs_diff(5_000 + 2_000) <= 1, "{at}");
    }

    #[test]
    fn few_steady_intervals_are_trusted_less_than_many() {
        let deviation = |count| {
            phi_after(PhiSettings::every(SECOND), std::iter::repeat_n(1_000, count)).deviation()
        };
        assert!((deviation(12).as_secs_f64() - 0.125).abs() < 1e-5, "{:?}", deviation(12));
        assert_eq!(deviation(900), SECOND / 10, "the floor");
    }

    #[test]
    fn an_outage_hardly_changes_the_estimate_but_a_slower_sender_is_learned() {
        let steady = || std::iter::repeat_n(1_000, 500);
        let settings = PhiSettings::every(SECOND);
        let before = phi_after(settings, steady());
        let outage = phi_after(settings, steady().chain([600_000]));
        let (before, phi_at_silence) = (before.reaches_at(5.0), outage.reaches_at(5.0));
        let silence = |at: Option<Time>, last: Time| at.unwrap().since(last).as_secs_f64();
        let (short, long) = (
            silence(before, Time::from_millis(505_000)),
            silence(phi_at_silence, Time::from_millis(1_105_000)),
        );
        assert!(long < short * 1.2, "{short} {long}");
        let slower = phi_after(settings, steady().chain(std::iter::repeat_n(3_000, 1_000)));
        assert!(slower.mean().as_millis().abs_diff(3_000) < 450, "{:?}", slower.mean());
    }

    #[test]
    fn a_detector_takes_32_bytes() {
        assert_eq!(size_of::<Phi>(), 32);
    }

    proptest! {
        #[test]
        fn phi_is_finite_never_falls_and_is_reached_at_the_predicted_time(
            times in prop::collection::vec(any::<u64>(), 0..30),
            near in prop::collection::vec(0..3_000_000u64, 0..60),
            (expected, floor, samples) in (any::<u32>(), any::<u32>(), any::<u16>()),
            pause in any::<u32>(),
            later in any::<u64>(),
            level in 0.0..120.0f32,
        ) {
            let expected = Duration::from_micros(expected.into());
            let deviation_floor = Duration::from_micros(floor.into());
            let pause = Duration::from_micros(pause.into());
            let mut phi = Phi::new(PhiSettings { expected, samples, deviation_floor, pause });
            let mut now = 0u64;
            let near = near.into_iter().map(|step| { now += step; now }).collect::<Vec<u64>>();
            for time in near.into_iter().chain(times) {
                phi.record(Time::from_micros(time));
                let mut before = 0.0;
                let mut silences = [0, 1, 1_000, 1_000_000, later / 2, later];
                silences.sort_unstable();
                for silence in silences {
                    let at = phi.last().unwrap() + Duration::from_micros(silence);
                    let suspicion = phi.phi(at);
                    prop_assert!((0.0..=Phi::MAX).contains(&suspicion), "{suspicion}");
                    prop_assert!(suspicion >= before);
                    before = suspicion;
                }
                let at = phi.reaches(level).unwrap();
                let (wanted, reached) = (level.min(Phi::MAX), phi.phi(at));
                prop_assert!(reached >= wanted * 0.9999 || at == Time::MAX, "{reached} {wanted}");
                let z = deviations(level.max(0.5));
                let by = phi.reaches_at(z).unwrap();
                let margin = Duration::from_micros(1 + by.as_micros() / 1_000_000);
                prop_assert!(phi.reaches_before(z, by + margin) || by + margin == Time::MAX);
                prop_assert!(!phi.reaches_before(z, by - margin));
                let just_before = phi.phi(at - Duration::from_micros(2));
                prop_assert!(just_before <= wanted * 1.0001 || at <= phi.last().unwrap());
            }
        }
    }
}
