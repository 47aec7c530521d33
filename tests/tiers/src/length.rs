//! The three variables that set the length and the seeds of a test. CONTRIBUTING.md describes them.

use std::ops::Range;

const THOROUGH: &str = "HEADCOUNT_THOROUGH";
const RUNS: &str = "HEADCOUNT_TEST_RUNS";
const SEED: &str = "HEADCOUNT_TEST_SEED";

/// Whether tests use their long runs and large sizes, as in `.ci/release`.
pub fn thorough() -> bool {
    std::env::var_os(THOROUGH).is_some_and(|value| !value.is_empty() && value != "0")
}

/// How often a test repeats its work: `short` times, `long` times if [`thorough`], or
/// `HEADCOUNT_TEST_RUNS` times.
pub fn runs(short: u64, long: u64) -> u64 {
    number(RUNS).unwrap_or(if thorough() { long } else { short })
}

/// The seeds of a test: `short`, or up to `long_end` if [`thorough`]. `HEADCOUNT_TEST_SEED` selects
/// a single seed, and `HEADCOUNT_TEST_RUNS` the number of seeds.
pub fn seeds(short: Range<u64>, long_end: u64) -> Range<u64> {
    select(if thorough() { short.start..long_end } else { short }, number(SEED), number(RUNS))
}

fn select(default: Range<u64>, first: Option<u64>, count: Option<u64>) -> Range<u64> {
    if first.is_none() && count.is_none() {
        return default;
    }
    let (first, count) = (first.unwrap_or(default.start), count.unwrap_or(1));
    first..first.checked_add(count).expect("the last seed fits into 64 bits")
}

fn number(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok().filter(|text| !text.is_empty())?;
    Some(parse(variable, &text).unwrap_or_else(|problem| panic!("{problem}")))
}

fn parse(variable: &str, text: &str) -> Result<u64, String> {
    match text.parse() {
        Ok(0) if variable == RUNS => Err(format!("{RUNS}=0 would test nothing; use 1 or more")),
        Ok(number) => Ok(number),
        Err(_) => Err(format!("{variable}={text} is not a whole number, such as 7")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_alone_selects_one_run() {
        assert_eq!(select(1..4, None, None), 1..4);
        assert_eq!(select(1..4, Some(7), None), 7..8);
        assert_eq!(select(1..4, None, Some(10)), 1..11);
        assert_eq!(select(1..4, Some(7), Some(10)), 7..17);
    }

    #[test]
    fn a_wrong_number_is_refused() {
        assert_eq!(parse(SEED, "0"), Ok(0));
        assert_eq!(parse(RUNS, "20"), Ok(20));
        assert!(parse(RUNS, "0").is_err_and(|problem| problem.contains("would test nothing")));
        assert!(parse(SEED, "x").is_err_and(|problem| problem.contains("HEADCOUNT_TEST_SEED=x")));
    }
}
