//! Numbers, times and lists in words.

use std::time::{Duration, UNIX_EPOCH};

const UNITS: [(&str, u64); 4] = [("d", 86_400), ("h", 3_600), ("min", 60), ("s", 1)];

/// An age in its largest unit: `12 min`.
pub(crate) fn age(seconds: f64) -> String {
    if seconds < 1.0 {
        return "<1 s".to_owned();
    }
    let seconds = seconds as u64;
    // Two days are clearer than 47 hours, and 90 minutes are clearer than one hour.
    let unit = UNITS.iter().find(|(_, length)| seconds >= 2 * length).unwrap_or(&("s", 1));
    format!("{} {}", seconds / unit.1, unit.0)
}

/// A time span in its two largest units: `6 h 40 min`.
pub(crate) fn span(seconds: f64) -> String {
    if seconds < 10.0 {
        return format!("{seconds:.1} s");
    }
    let mut left = seconds.round() as u64;
    let mut parts = Vec::new();
    for (unit, length) in UNITS {
        if left >= length || !parts.is_empty() {
            parts.push((left / length, unit));
            left %= length;
        }
    }
    let parts = parts.into_iter().take(2).filter(|(count, _)| *count > 0);
    parts.map(|(count, unit)| format!("{count} {unit}")).collect::<Vec<_>>().join(" ")
}

/// A time in UTC.
pub(crate) fn moment(at_ms: u64) -> String {
    // RFC 3339 ends with the year 9999.
    let at = UNIX_EPOCH + Duration::from_millis(at_ms.min(253_402_300_799_000));
    humantime::format_rfc3339_seconds(at).to_string()
}

/// `1 member`, `2 members`.
pub(crate) fn plural(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// `a, b and c`.
pub(crate) fn list(names: &[String]) -> String {
    match names {
        [] => String::new(),
        [name] => name.clone(),
        [names @ .., last] => format!("{} and {last}", names.join(", ")),
    }
}

/// Names, and how many are left out: `a, b and 3 more`.
pub(crate) fn list_some(names: &[String], all: usize) -> String {
    match all.saturating_sub(names.len()) {
        0 => list(names),
        more if names.is_empty() => more.to_string(),
        more => format!("{} and {more} more", names.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_age_has_one_unit_and_a_span_two() {
        let shown = [0.9, 119.0, 720.0, 7_300.0, 259_200.0].map(age);
        assert_eq!(shown, ["<1 s", "119 s", "12 min", "2 h", "3 d"]);
        let shown = [0.25, 59.6, 61.0, 3_600.0, 90_061.0, 864_000.0].map(span);
        assert_eq!(shown, ["0.2 s", "1 min", "1 min 1 s", "1 h", "1 d 1 h", "10 d"]);
    }

    #[test]
    fn a_list_says_how_many_are_left_out() {
        let names = ["a", "b", "c"].map(str::to_owned);
        assert_eq!([list(&names[..1]), list(&names)], ["a", "a, b and c"]);
        assert_eq!(
            [list_some(&names, 3), list_some(&names, 5)],
            ["a, b and c", "a, b, c and 2 more"]
        );
    }
}
