//! The age of the Raft log.
//!
//! If all voters lose their logs, a leader may still hold a lease that the old log granted. So a
//! new log grants a group's first lease only after one lease duration has passed.

use std::time::Duration;

use headcount_state::Time;

/// The key under which the age is stored.
pub(crate) const AGE_KEY: &str = "age";

/// A lower bound on the age of the log: the time that this voter has run with it, across restarts.
#[derive(Debug)]
pub(crate) struct Age {
    /// When this process first had a log, and the age of the log at that time.
    counted: Option<(Time, Duration)>,
    saved: Duration,
}

impl Age {
    /// `saved` is the age that the last process saved. The first release saved none, and its logs
    /// count as old.
    pub(crate) fn new(saved: Option<Duration>) -> Age {
        Age { counted: None, saved: saved.unwrap_or(Duration::MAX) }
    }

    /// Whether the log has no age yet, in this process or on disk.
    pub(crate) fn is_new(&self) -> bool {
        self.counted.is_none() && self.saved.is_zero()
    }

    pub(crate) fn at(&self, now: Time) -> Duration {
        self.counted.map_or(Duration::ZERO, |(from, age)| age.saturating_add(now.since(from)))
    }

    /// Call this while there is a log. Returns the age if it must be saved: whenever it has
    /// doubled.
    pub(crate) fn advance(&mut self, now: Time) -> Option<Duration> {
        self.counted.get_or_insert((now, self.saved));
        let age = self.at(now);
        let is_due = age >= self.saved.saturating_mul(2).max(Duration::from_secs(1));
        if is_due && age > self.saved {
            self.saved = age;
            return Some(age);
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn the_age_of_a_log_accumulates_across_restarts() {
        let (mut first, mut saved) = (Age::new(Some(Duration::ZERO)), Duration::ZERO);
        assert_eq!(first.at(Time::from_millis(9_000)), Duration::ZERO, "there is no log yet");
        let saves = (9..=109).filter_map(|s| first.advance(Time::from_millis(s * 1_000)));
        assert_eq!(saves.inspect(|age| saved = *age).count(), 7);
        let mut second = Age::new(Some(saved));
        assert_eq!(second.advance(Time::ZERO), None);
        assert_eq!(second.at(Time::from_millis(1_000)), SECOND * 65);
    }

    #[test]
    fn a_log_without_a_stored_age_has_the_maximum_age() {
        let mut age = Age::new(None);
        assert_eq!(age.advance(Time::ZERO), None);
        assert_eq!(age.at(Time::ZERO), Duration::MAX);
    }
}
