//! Compares the time of an event that may not have happened.

use headcount_state::Time;

/// Unlike `<` on an `Option`, each method says what holds without the event.
pub(crate) trait OptionalTime {
    /// False for `None`.
    fn is_after(&self, time: Time) -> bool;

    /// False for `None`.
    fn is_at_or_after(&self, time: Time) -> bool;

    /// True for `None`.
    fn is_none_or_before(&self, time: Time) -> bool;
}

impl OptionalTime for Option<Time> {
    fn is_after(&self, time: Time) -> bool {
        self.is_some_and(|at| at > time)
    }

    fn is_at_or_after(&self, time: Time) -> bool {
        self.is_some_and(|at| at >= time)
    }

    fn is_none_or_before(&self, time: Time) -> bool {
        self.is_none_or(|at| at < time)
    }
}
