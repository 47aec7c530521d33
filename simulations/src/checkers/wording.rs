//! Measured values in the texts of checks. Limits from a scenario are shown exactly instead.

use std::time::Duration;

use headcount_state::Time;

use crate::util::duration::show;

/// A number with three significant digits. The digits before the point all stay.
pub(super) fn three_digits(value: f64) -> f64 {
    if value.abs() >= 100.0 {
        return value.round();
    }
    format!("{value:.2e}").parse().unwrap_or(value)
}

/// A duration with at most three significant digits: `250ms`, `4.55s`.
pub(super) fn rounded(duration: Duration) -> String {
    if duration.is_zero() {
        return "0s".to_owned();
    }
    let seconds = duration.as_secs_f64();
    let units = [("us", 1e-6), ("ms", 1e-3), ("s", 1.0), ("min", 60.0), ("h", 3_600.0)];
    let fitting = units.into_iter().find(|(_, length)| seconds / length < 999.5);
    let (unit, length) = fitting.unwrap_or(("d", 86_400.0));
    format!("{}{unit}", three_digits(seconds / length))
}

/// A duration that has missed `limit`. Rounding must not make the two look equal.
pub(super) fn missed(took: Duration, limit: Duration) -> String {
    let shown = rounded(took);
    if shown != rounded(limit) {
        return shown;
    }
    let side = if took > limit { "over" } else { "under" };
    format!("just {side} {}", show(limit))
}

/// A time of the run, to a tenth of a second: `50s`, `25.2s`.
pub(crate) fn moment(at: Time) -> String {
    format!("{}s", (at.as_secs_f64() * 10.0).round() / 10.0)
}

/// `1 fault`, `2 faults`.
pub(crate) fn plural(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_has_at_most_three_significant_digits() {
        for (micros, shown) in [
            (0, "0s"),
            (250, "250us"),
            (101_220, "101ms"),
            (999_700, "1s"),
            (4_545_016, "4.55s"),
            (19_993_031, "20s"),
            (123_456_789, "123s"),
            (1_234_000_000, "20.6min"),
            (2_592_000_000_000, "720h"),
        ] {
            assert_eq!(rounded(Duration::from_micros(micros)), shown);
        }
    }

    #[test]
    fn a_missed_limit_never_looks_met() {
        let limit = Duration::from_secs(2);
        let shown = [1_999, 2_001, 2_010].map(|ms| missed(Duration::from_millis(ms), limit));
        assert_eq!(shown, ["just under 2s", "just over 2s", "2.01s"]);
    }

    #[test]
    fn a_time_of_the_run_has_at_most_one_decimal() {
        let shown = [0, 25_211, 50_000, 1_234_560].map(|ms| moment(Time::from_millis(ms)));
        assert_eq!(shown, ["0s", "25.2s", "50s", "1234.6s"]);
    }
}
