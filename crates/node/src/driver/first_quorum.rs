//! Holds back the warning about a minority while a cluster starts: a voter has no vote during its
//! first detection time.

use headcount_health::{Basis, QuorumVerdict};
use headcount_state::Time;
use headcount_swim::{Engine, Event};

/// The voters that this node hears have a vote after one detection time. They get this many.
const DETECTION_TIMES: u32 = 2;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum FirstQuorum {
    /// This node has heard no voter yet.
    #[default]
    Unheard,
    /// It has heard a voter, and warns of a minority at this time.
    Awaited(Time),
    /// Each change is logged as it is.
    Over,
}

impl FirstQuorum {
    /// Follows an event. Returns whether the event only says that the voters have no vote yet.
    pub(crate) fn excuses(&mut self, event: &Event, engine: &Engine, now: Time) -> bool {
        let Event::QuorumChanged { verdict, quorum } = event else { return false };
        if *verdict == QuorumVerdict::Majority
            || quorum.excess > 0
            || quorum.basis == Basis::Learned
        {
            *self = FirstQuorum::Over;
        } else if let FirstQuorum::Unheard = self {
            *self = FirstQuorum::Awaited(now + engine.config().detection_time * DETECTION_TIMES);
        }
        matches!(self, FirstQuorum::Awaited(_))
    }

    /// The event to log, once, if no majority has come in time.
    pub(crate) fn take_overdue(&mut self, engine: &Engine, now: Time) -> Option<Event> {
        matches!(*self, FirstQuorum::Awaited(until) if until <= now).then(|| {
            *self = FirstQuorum::Over;
            let quorum = engine.quorum(now);
            Event::QuorumChanged { verdict: quorum.verdict(now), quorum }
        })
    }
}

#[cfg(test)]
mod tests {
    use headcount_health::QuorumCount;

    use super::*;
    use crate::driver::publisher::tests::engine;

    #[test]
    fn only_a_minority_before_the_first_majority_is_excused_and_only_for_two_detection_times() {
        let (engine, at) = (engine(), Time::from_millis);
        let event =
            |verdict| Event::QuorumChanged { verdict, quorum: QuorumCount::lost(Basis::Voters, 3) };
        let [minority, majority] = [QuorumVerdict::Minority, QuorumVerdict::Majority].map(event);
        let mut healthy = FirstQuorum::default();
        assert_eq!(
            [&minority, &majority, &minority].map(|it| healthy.excuses(it, &engine, at(0))),
            [true, false, false]
        );
        assert_eq!(healthy.take_overdue(&engine, at(99_000)), None);
        let mut lacking = FirstQuorum::default();
        assert!(lacking.excuses(&minority, &engine, at(1_000)));
        assert_eq!(
            [10_999, 11_000, 12_000].map(|ms| lacking.take_overdue(&engine, at(ms)).is_some()),
            [false, true, false]
        );
    }

    #[test]
    fn neither_a_learned_quorum_nor_an_excess_of_members_is_excused() {
        let learned = QuorumCount::lost(Basis::Learned, 3);
        let mut too_many = QuorumCount::lost(Basis::Voters, 3);
        too_many.excess = 1;
        for quorum in [learned, too_many] {
            let event = Event::QuorumChanged { verdict: QuorumVerdict::Minority, quorum };
            assert!(!FirstQuorum::default().excuses(&event, &engine(), Time::ZERO));
        }
    }
}
