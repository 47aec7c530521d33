//! Numbers with at most three significant digits.

use std::time::Duration;

use headcount_state::Time;

/// `250 ms`, `4.34 s`, `120 s`, `20.6 min`.
pub(super) fn duration(duration: Duration) -> String {
    let seconds = duration.as_secs_f64();
    let (value, unit) = match seconds {
        _ if duration.is_zero() => (0.0, "s"),
        ..0.9995 => (seconds * 1e3, "ms"),
        ..999.5 => (seconds, "s"),
        ..59_970.0 => (seconds / 60.0, "min"),
        ..3_598_200.0 => (seconds / 3_600.0, "h"),
        _ => (seconds / 86_400.0, "days"),
    };
    format!("{} {unit}", rounded(value))
}

/// The time since the start of the run.
pub(super) fn time(at: Time) -> String {
    duration(at.since(Time::ZERO))
}

/// `25 %` for 0.25.
pub(super) fn percent(fraction: f64) -> String {
    format!("{} %", rounded(fraction * 100.0))
}

fn rounded(value: f64) -> f64 {
    format!("{value:.2e}").parse().unwrap_or(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_has_at_most_three_significant_digits() {
        let micros = [0, 565, 250_000, 999_700, 4_344_787, 19_993_031, 120_000_000, 1_234_000_000];
        assert_eq!(
            micros.map(Duration::from_micros).map(duration),
            ["0 s", "0.565 ms", "250 ms", "1 s", "4.34 s", "20 s", "120 s", "20.6 min"]
        );
    }
}
