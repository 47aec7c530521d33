use std::time::Duration;

use crate::poisson;
use crate::tally::Totals;

/// How reliable an estimate is, by its number of samples.
///
/// The levels reflect the width of the 95 % confidence interval. With fewer than five samples, the
/// upper bound is more than seven times the lower bound. With twenty samples, it is 2.5 times the
/// lower bound.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Confidence {
    /// No samples, so there is no estimate.
    None,
    /// 1 to 4 samples.
    Low,
    /// 5 to 19 samples.
    Medium,
    /// 20 samples or more.
    High,
}

impl Confidence {
    /// The confidence for this number of samples.
    pub const fn of(samples: u64) -> Confidence {
        match samples {
            0 => Confidence::None,
            1..=4 => Confidence::Low,
            5..=19 => Confidence::Medium,
            _ => Confidence::High,
        }
    }

    /// The name in lower case. The text is the same in all releases.
    pub const fn as_str(self) -> &'static str {
        match self {
            Confidence::None => "none",
            Confidence::Low => "low",
            Confidence::Medium => "medium",
            Confidence::High => "high",
        }
    }
}

/// Mean time between failures: observed uptime divided by observed failures.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Mtbf {
    /// The mean time between failures. `None` if no failure was observed, in which case only
    /// `at_least` is known.
    pub mean: Option<Duration>,
    /// Number of failures.
    pub samples: u64,
    /// Lower end of the 95 % confidence interval, if failures are independent and come at a steady
    /// rate. `None` if the member was never seen up.
    pub at_least: Option<Duration>,
    /// Upper end of the 95 % confidence interval. `None` if no failure was observed.
    pub at_most: Option<Duration>,
}

/// Mean time to recovery, over the outages that were observed from beginning to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mttr {
    /// The mean time to recovery. `None` if no outage was observed from beginning to end.
    pub mean: Option<Duration>,
    /// Number of outages.
    pub samples: u64,
    /// The longest outage.
    pub longest: Option<Duration>,
}

/// Failure rate: failures per observed time.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Frequency {
    /// Failures per day.
    pub per_day: f64,
    /// The exact 95 % confidence interval, if failures are independent and come at a steady rate.
    pub interval: (f64, f64),
}

const DAY_MS: f64 = 24.0 * 60.0 * 60.0 * 1_000.0;

impl Mtbf {
    /// How reliable this estimate is, judged by its number of samples.
    pub fn confidence(&self) -> Confidence {
        Confidence::of(self.samples)
    }
}

impl Mttr {
    /// How reliable this estimate is, judged by its number of samples.
    pub fn confidence(&self) -> Confidence {
        Confidence::of(self.samples)
    }
}

impl Totals {
    /// The observed time: uptime plus downtime.
    pub fn observed(&self) -> Duration {
        Duration::from_millis(self.up_ms.saturating_add(self.down_ms))
    }

    /// Mean time between failures.
    pub fn mtbf(&self) -> Mtbf {
        let up_ms = self.up_ms as f64;
        let samples = self.failures;
        let by = |failures: f64| (failures > 0.0).then(|| millis(up_ms / failures));
        let (low, high) = poisson::interval(samples);
        Mtbf {
            mean: self.up_ms.checked_div(samples).map(|_| millis(up_ms / samples as f64)),
            samples,
            at_least: by(high).filter(|_| self.up_ms > 0),
            at_most: by(low),
        }
    }

    /// Mean time to recovery.
    pub fn mttr(&self) -> Mttr {
        let mean = (self.repairs > 0).then(|| millis(self.repair_ms as f64 / self.repairs as f64));
        let longest = mean.map(|_| Duration::from_millis(self.longest_ms));
        Mttr { mean, samples: self.repairs, longest }
    }

    /// Uptime as a share of the observed time, 0 to 1; `None` if nothing was observed.
    pub fn availability(&self) -> Option<f64> {
        let all = self.up_ms.saturating_add(self.down_ms);
        (all > 0).then(|| self.up_ms as f64 / all as f64)
    }

    /// The failure rate; `None` if nothing was observed.
    pub fn frequency(&self) -> Option<Frequency> {
        let days = self.observed().as_millis() as f64 / DAY_MS;
        let (low, high) = poisson::interval(self.failures);
        (days > 0.0).then(|| Frequency {
            per_day: self.failures as f64 / days,
            interval: (low / days, high / days),
        })
    }
}

/// Rounds to the nearest millisecond.
fn millis(ms: f64) -> Duration {
    Duration::from_millis(ms.round() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn confidence_changes_at_five_and_at_twenty_samples() {
        let words = [0, 1, 4, 5, 19, 20].map(|n| Confidence::of(n).as_str());
        assert_eq!(words, ["none", "low", "low", "medium", "medium", "high"]);
    }

    #[test]
    fn without_a_failure_only_the_lower_bound_is_known() {
        let up_ms = 7 * 24 * 3_600_000;
        let mtbf = Totals { up_ms, ..Totals::default() }.mtbf();
        assert_eq!((mtbf.mean, mtbf.at_most, mtbf.samples), (None, None, 0));
        // Seven days divided by 3.6889. At that rate, 2.5 % of all weeks would have no failure.
        let days = mtbf.at_least.expect("a bound").as_secs_f64() / 86_400.0;
        assert!((days - 7.0 / 3.6889).abs() < 1e-3, "{days}");
        assert_eq!(Totals::default().mtbf().at_least, None);
    }

    #[test]
    fn two_failures_in_two_days_give_a_wide_interval() {
        let totals =
            Totals { failures: 2, up_ms: 43_200_000, down_ms: 129_600_000, ..Totals::default() };
        let frequency = totals.frequency().expect("two days");
        assert_eq!(frequency.per_day, 1.0);
        let (low, high) = frequency.interval;
        assert!((low - 0.1211).abs() < 1e-3 && (high - 3.6123).abs() < 1e-3, "{low} {high}");
        let mtbf = totals.mtbf();
        assert_eq!(mtbf.mean, Some(Duration::from_secs(6 * 3_600)));
        assert_eq!(totals.availability(), Some(0.25));
        let hours = |bound: Option<Duration>| bound.expect("a bound").as_secs_f64() / 3_600.0;
        assert!((hours(mtbf.at_least) - 12.0 / 7.2247).abs() < 1e-2, "{mtbf:?}");
        assert!((hours(mtbf.at_most) - 12.0 / 0.2422).abs() < 1e-2, "{mtbf:?}");
    }

    #[test]
    fn without_observed_time_there_are_no_estimates() {
        let none = Totals::default();
        assert_eq!((none.availability(), none.frequency()), (None, None));
        assert_eq!(none.mttr(), Mttr { mean: None, samples: 0, longest: None });
    }
}
