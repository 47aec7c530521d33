//! Reads a fraction: a number such as `0.02`, or a percentage such as `"2%"`.

use std::fmt;

use serde::Deserializer;
use serde::de::{Error, Unexpected, Visitor};

pub(crate) const EXPECTED: &str = "a number or a percentage";

pub(crate) fn deserialize<'de, D: Deserializer<'de>>(input: D) -> Result<f64, D::Error> {
    input.deserialize_any(Fraction)
}

struct Fraction;

impl Visitor<'_> for Fraction {
    type Value = f64;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(EXPECTED)
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<f64, E> {
        Ok(number)
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<f64, E> {
        Ok(number as f64)
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<f64, E> {
        Ok(number as f64)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<f64, E> {
        // A division would round a second time, so "0.7%" would differ from 0.007.
        let parse = |percent: &str| format!("{}e-2", percent.trim()).parse().ok();
        let fraction = text.strip_suffix('%').and_then(parse);
        fraction.ok_or_else(|| E::invalid_value(Unexpected::Str(text), &self))
    }
}
