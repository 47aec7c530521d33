//! Durations as text: `"200ms"`, `"1.5s"`, `"10min"`, `"1m 30s"`.

use std::fmt;
use std::time::Duration;

use humantime::parse_duration;
use serde::de::{Error, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub(crate) const EXPECTED: &str = "a duration with its unit, in quotes, such as \"60s\"";

/// Units and their lengths in microseconds.
const UNITS: [(&str, f64); 6] =
    [("us", 1.0), ("ms", 1e3), ("s", 1e6), ("min", 6e7), ("h", 3.6e9), ("d", 8.64e10)];

/// The longest valid duration: 10,000 days.
const MOST_MICROS: f64 = 8.64e14;

/// Parses a number with a unit, or whatever the flags of the program take, and rounds it to
/// microseconds.
pub(crate) fn parse(text: &str) -> Result<Duration, String> {
    let lower_case = text.to_lowercase();
    if let (Ok(months), Ok(minutes)) = (parse_duration(text), parse_duration(&lower_case))
        && months != minutes
    {
        let months = text.replace('M', "months");
        return Err(format!("`{text}` is ambiguous; write {lower_case} for minutes, or {months}"));
    }
    let micros = micros_of_one_unit(text).or_else(|| micros_of_flag(text)).ok_or_else(|| {
        format!(
            "`{text}` is not a duration; write a number and a unit (us, ms, s, m, h, d), as in \"200ms\""
        )
    })?;
    if !(0.0..=MOST_MICROS).contains(&micros) {
        return Err(format!("`{text}` is out of range; use 0s to 10000d"));
    }
    Ok(Duration::from_micros(micros.round() as u64))
}

/// Unlike a flag, the number may have a sign, and any fraction.
fn micros_of_one_unit(text: &str) -> Option<f64> {
    let (number, unit) = text.split_at(text.find(|c: char| c.is_ascii_alphabetic())?);
    let (_, length) = UNITS.iter().find(|(name, _)| *name == unit)?;
    Some(number.trim_end().parse::<f64>().ok()? * length)
}

fn micros_of_flag(text: &str) -> Option<f64> {
    Some(parse_duration(&text.to_lowercase()).ok()?.as_nanos() as f64 / 1e3)
}

/// Formats a duration in the largest unit that keeps it a whole number. Many microseconds become a
/// decimal fraction.
pub(crate) fn show(duration: Duration) -> String {
    let micros = duration.as_micros();
    let whole = |(_, length): &&(&str, f64)| micros.is_multiple_of(*length as u128);
    match UNITS.iter().rev().find(whole) {
        Some(("us", _)) if micros > 1_000_000 => format!("{}s", micros as f64 / 1e6),
        Some(("us", _)) if micros > 10_000 => format!("{}ms", micros as f64 / 1e3),
        Some((unit, length)) if micros > 0 => format!("{}{unit}", micros / *length as u128),
        _ => "0s".to_owned(),
    }
}

pub(crate) fn deserialize<'de, D: Deserializer<'de>>(input: D) -> Result<Duration, D::Error> {
    input.deserialize_str(DurationText)
}

struct DurationText;

impl Visitor<'_> for DurationText {
    type Value = Duration;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(EXPECTED)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Duration, E> {
        parse(text).map_err(E::custom)
    }
}

pub(crate) fn serialize<S: Serializer>(duration: &Duration, output: S) -> Result<S::Ok, S::Error> {
    show(*duration).serialize(output)
}

/// For optional fields.
pub(crate) mod option {
    use super::*;

    pub(crate) fn serialize<S>(duration: &Option<Duration>, output: S) -> Result<S::Ok, S::Error>
    where
        S: Serializer,
    {
        duration.map(show).serialize(output)
    }

    pub(crate) fn deserialize<'de, D>(input: D) -> Result<Option<Duration>, D::Error>
    where
        D: Deserializer<'de>,
    {
        super::deserialize(input).map(Some)
    }
}

/// For signed durations in microseconds, as in `"-1h"`.
pub(crate) mod signed {
    use super::*;

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(input: D) -> Result<i64, D::Error> {
        let text = String::deserialize(input)?;
        let (size, sign) = text.strip_prefix('-').map_or((&text[..], 1), |size| (size, -1));
        // Never overflows: the longest duration is far below the limit.
        parse(size).map(|size| sign * size.as_micros() as i64).map_err(D::Error::custom)
    }

    pub(crate) fn serialize<S: Serializer>(micros: &i64, output: S) -> Result<S::Ok, S::Error> {
        let size = show(Duration::from_micros(micros.unsigned_abs()));
        let sign = if *micros < 0 { "-" } else { "" };
        format!("{sign}{size}").serialize(output)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_with_units_are_parsed_and_formatted() {
        for (text, micros, shown) in [
            ("200ms", 200_000, "200ms"),
            ("1.5s", 1_500_000, "1500ms"),
            ("90 s", 90_000_000, "90s"),
            ("60s", 60_000_000, "1min"),
            ("250us", 250, "250us"),
            ("101220us", 101_220, "101.22ms"),
            ("1101220us", 1_101_220, "1.10122s"),
            ("2d", 172_800_000_000, "2d"),
            ("2m", 120_000_000, "2min"),
            ("1m 30s", 90_000_000, "90s"),
            ("5S", 5_000_000, "5s"),
            (".5s", 500_000, "500ms"),
            ("0s", 0, "0s"),
        ] {
            let duration = parse(text).unwrap();
            assert_eq!(duration, Duration::from_micros(micros), "{text}");
            assert_eq!(show(duration), shown, "{text}");
        }
    }

    #[test]
    fn a_capital_m_alone_is_refused() {
        assert!(parse("30M").is_err_and(|error| error.contains("30m for minutes")));
        assert_eq!(parse("1H30M"), Ok(Duration::from_secs(5_400)));
    }

    #[test]
    fn invalid_durations_are_refused_with_advice() {
        for text in ["", "5", "ms", "5 moons", "99 years", "five s", "-1s", "1e99d", "NaNs", "5sm"]
        {
            let error = parse(text).unwrap_err();
            assert!(error.contains("write a number") || error.contains("use 0s"), "{error}");
        }
    }
}
