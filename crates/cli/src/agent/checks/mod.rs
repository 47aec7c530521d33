//! Service checks: their settings, and how the results of single attempts become the state of a
//! check.

mod header;
mod probe;
mod target;

use std::num::NonZeroU32;
use std::time::Duration;

use crate::input;
pub(crate) use header::{Header, header};
pub(crate) use probe::{Error, probe};
pub(crate) use target::Target;

const DURATION_MIN: Duration = Duration::from_millis(10);
const DURATION_MAX: Duration = Duration::from_secs(3_600);

/// What to check, and how.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Settings {
    pub(crate) targets: Vec<Target>,
    pub(crate) headers: Vec<Header>,
    pub(crate) interval: Duration,
    pub(crate) timeout: Duration,
    pub(crate) success_threshold: u32,
    pub(crate) failure_threshold: u32,
}

/// The defaults of Kubernetes probes.
impl Default for Settings {
    fn default() -> Settings {
        Settings {
            targets: Vec::new(),
            headers: Vec::new(),
            interval: Duration::from_secs(10),
            timeout: Duration::from_secs(1),
            success_threshold: 1,
            failure_threshold: 3,
        }
    }
}

/// Parses an interval or a timeout.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    Some(input::duration(text)?)
        .filter(|duration| (DURATION_MIN..=DURATION_MAX).contains(duration))
        .ok_or_else(|| "is out of range; use 10ms to 1h".to_owned())
}

/// Parses a threshold.
pub(crate) fn threshold(text: &str) -> Result<NonZeroU32, String> {
    text.parse().map_err(|_| "is not a number of attempts; write 1 or more".to_owned())
}

/// The state of a check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum CheckState {
    /// No threshold has been reached yet.
    #[default]
    Pending,
    Passing,
    Failing,
}

impl CheckState {
    pub(crate) const ALL: [CheckState; 3] =
        [CheckState::Pending, CheckState::Passing, CheckState::Failing];

    pub(crate) fn as_str(self) -> &'static str {
        match self {
            CheckState::Pending => "pending",
            CheckState::Passing => "passing",
            CheckState::Failing => "failing",
        }
    }
}

/// The recent attempts of one check.
#[derive(Debug, Default)]
pub(crate) struct Attempts {
    pub(crate) state: CheckState,
    /// Why the last failed attempt failed, until the check passes.
    pub(crate) error: Option<String>,
    successes: u32,
    failures: u32,
    is_presumed_passing: bool,
    has_result: bool,
}

impl Attempts {
    /// A check that is presumed to pass keeps its member in service until its first attempt, and
    /// passes if that succeeds.
    pub(crate) fn new(is_presumed_passing: bool) -> Attempts {
        Attempts { is_presumed_passing, ..Attempts::default() }
    }

    /// The state that decides whether the member serves.
    pub(crate) fn effective_state(&self) -> CheckState {
        if self.is_presumed_passing { CheckState::Passing } else { self.state }
    }

    /// Counts one attempt. Returns whether the state or the effective state has changed.
    pub(crate) fn record(&mut self, result: Result<(), String>, settings: &Settings) -> bool {
        let before = self.state;
        self.has_result = true;
        let was_presumed = std::mem::take(&mut self.is_presumed_passing);
        match result {
            Ok(()) => {
                self.successes = self.successes.saturating_add(1);
                if was_presumed || self.successes >= settings.success_threshold {
                    self.state = CheckState::Passing;
                }
                // A pending check keeps its failures. Otherwise a flapping service would never be
                // reported.
                if self.state == CheckState::Passing {
                    (self.failures, self.error) = (0, None);
                }
            }
            Err(error) => {
                (self.successes, self.error) = (0, Some(error));
                self.failures = self.failures.saturating_add(1);
                if self.failures >= settings.failure_threshold {
                    self.state = CheckState::Failing;
                }
            }
        }
        was_presumed || self.state != before
    }

    /// Discards the successes so far, so that only new attempts can make the check pass.
    pub(crate) fn forget_successes(&mut self) {
        (self.successes, self.has_result) = (0, false);
        if self.effective_state() == CheckState::Passing {
            *self = Attempts::default();
        }
    }

    /// Whether an attempt has ended since the start, or since [`Attempts::forget_successes`].
    pub(crate) fn has_result(&self) -> bool {
        self.has_result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The state after each attempt, with thresholds of two successes and three failures. `|` ends
    /// a drain.
    fn states(results: &str) -> String {
        let settings = Settings { success_threshold: 2, ..Settings::default() };
        let mut attempts = Attempts::default();
        let state = |result| {
            if result == '|' {
                attempts.forget_successes();
            } else {
                attempts.record(if result == '+' { Ok(()) } else { Err(String::new()) }, &settings);
            }
            match attempts.state {
                CheckState::Pending => '?',
                CheckState::Passing => 'P',
                CheckState::Failing => 'F',
            }
        };
        results.chars().map(state).collect()
    }

    #[test]
    fn only_consecutive_results_reach_a_threshold() {
        assert_eq!(states("++--+---+-++-"), "?PPPPPPFFFFPP");
    }

    #[test]
    fn successes_before_the_end_of_a_drain_do_not_count() {
        assert_eq!(states("++|++"), "?P??P");
        assert_eq!(states("---+|++"), "??FFFFP");
    }

    #[test]
    fn a_check_that_never_passes_ends_up_failing() {
        assert_eq!(states("---"), "??F");
        assert_eq!(states("+-+-+-+"), "?????FF");
    }
}
