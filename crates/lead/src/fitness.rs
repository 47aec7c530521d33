//! A candidate's priority in leader election.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

const BILLION: f64 = 1e9;

/// A candidate's priority: the highest is preferred as the next leader. Integers are exact, and
/// other numbers keep up to nine decimals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "Number", into = "Number")]
pub struct Fitness {
    whole: i64,
    billionths: u32,
}

/// The text is not a number, or is too large for 64 bits.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a number")]
pub struct NotANumber(String);

/// A number in JSON.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Number {
    Whole(i64),
    Decimal(#[serde(deserialize_with = "decimal")] f64),
}

/// With serde_json's feature `arbitrary_precision`, only serde_json's own type can read a decimal
/// in an untagged enum.
fn decimal<'de, D: serde::Deserializer<'de>>(input: D) -> Result<f64, D::Error> {
    let number = serde_json::Number::deserialize(input)?;
    number.as_f64().ok_or_else(|| serde::de::Error::custom(NotANumber(number.to_string())))
}

impl Fitness {
    /// The value, rounded down.
    pub fn whole(self) -> i64 {
        self.whole
    }

    fn from_decimal(number: f64) -> Option<Fitness> {
        let whole = number.floor();
        // Also rejects infinity and NaN.
        if !(whole >= i64::MIN as f64 && whole < i64::MAX as f64) {
            return None;
        }
        let billionths = ((number - whole) * BILLION).round();
        let carry = i64::from(billionths >= BILLION);
        Some(Fitness { whole: whole as i64 + carry, billionths: (billionths % BILLION) as u32 })
    }
}

impl From<i64> for Fitness {
    fn from(whole: i64) -> Fitness {
        Fitness { whole, billionths: 0 }
    }
}

impl FromStr for Fitness {
    type Err = NotANumber;

    fn from_str(text: &str) -> Result<Fitness, NotANumber> {
        let decimal = || text.parse().ok().and_then(Fitness::from_decimal);
        let whole = text.parse().ok().map(|whole: i64| whole.into());
        whole.or_else(decimal).ok_or_else(|| NotANumber(text.to_owned()))
    }
}

impl fmt::Display for Fitness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match Number::from(*self) {
            Number::Whole(whole) => whole.fmt(f),
            Number::Decimal(number) => number.fmt(f),
        }
    }
}

impl From<Fitness> for Number {
    fn from(Fitness { whole, billionths }: Fitness) -> Number {
        match billionths {
            0 => Number::Whole(whole),
            _ => {
                // Parsing rounds only once, while -1.0 + 0.9 is not -0.1.
                let scaled = i128::from(whole) * BILLION as i128 + i128::from(billionths);
                Number::Decimal(format!("{scaled}e-9").parse().unwrap_or(whole as f64))
            }
        }
    }
}

impl TryFrom<Number> for Fitness {
    type Error = NotANumber;

    fn try_from(number: Number) -> Result<Fitness, NotANumber> {
        match number {
            Number::Whole(whole) => Ok(whole.into()),
            Number::Decimal(number) => {
                Fitness::from_decimal(number).ok_or_else(|| NotANumber(number.to_string()))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fitness(text: &str) -> Fitness {
        text.parse().expect(text)
    }

    #[test]
    fn candidates_are_ordered_by_number() {
        let rising = ["-1e3", "-1.5", "-1", "-0.25", "0", "0.5", "1", "99", "99.5", "1e+06"];
        assert!(rising.is_sorted_by(|a, b| fitness(a) < fitness(b)));
        assert!(fitness("9007199254740993") > fitness("9007199254740992"), "whole ones are exact");
    }

    #[test]
    fn an_invalid_number_is_refused() {
        for text in ["", "99,5", "lag: 3", "nan", "inf", "1e30"] {
            assert_eq!(text.parse::<Fitness>(), Err(NotANumber(text.to_owned())));
        }
    }

    #[test]
    fn a_whole_number_is_displayed_without_a_decimal_point() {
        for text in ["7", "-3", "99.5", "-0.25"] {
            assert_eq!(fitness(text).to_string(), text);
        }
    }

    #[test]
    fn a_decimal_is_written_as_it_was_read() {
        for thousandths in (-3_000..3_000).chain(1_798_000_000_000..1_798_000_001_000_i64) {
            let text = (thousandths as f64 / 1e3).to_string();
            assert_eq!(fitness(&text).to_string(), text);
        }
        assert_eq!(["0.9999999999", "-1e-30"].map(fitness), [1, 0].map(Fitness::from));
    }
}
