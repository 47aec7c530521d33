//! Reports lasting congestion as a problem.

use std::time::Duration;

use headcount_state::Time;

use crate::diagnosis::{ProblemKind, ProblemReporter};

/// Congestion is a problem once messages have been withheld for this many periods, and ends after
/// as many without.
const LASTING_PERIODS: u32 = 30;

/// Follows the engine's count of withheld messages.
#[derive(Debug)]
pub(super) struct CongestionWatch {
    reporter: ProblemReporter,
    withheld: u64,
    /// When the count first and last rose during the current congestion.
    span: Option<(Time, Time)>,
}

impl CongestionWatch {
    pub(super) fn new(reporter: ProblemReporter) -> CongestionWatch {
        CongestionWatch { reporter, withheld: 0, span: None }
    }

    pub(super) fn report(&mut self, now: Time, period: Duration, withheld: u64) {
        let lasting = period * LASTING_PERIODS;
        self.span.take_if(|(_, last)| now.since(*last) >= lasting);
        if std::mem::replace(&mut self.withheld, withheld) < withheld {
            self.span = Some((self.span.map_or(now, |(first, _)| first), now));
        }
        let is_lasting = self.span.is_some_and(|(first, last)| last.since(first) >= lasting);
        self.reporter.set(is_lasting.then(|| {
            ProblemKind::Congested.public("packets to some members are delayed and lost, as in a full queue, so this node sends them fewer messages",
                "give the link more bandwidth, prioritize the gossip port, or raise the detection time",
            )
        }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::diagnosis::ReportedProblems;

    #[test]
    fn only_lasting_congestion_is_a_problem_and_it_ends_by_itself() {
        for (congested_s, expected) in [(20, 0..0), (60, 31..90)] {
            let problems = ReportedProblems::default();
            let mut watch = CongestionWatch::new(problems.reporter());
            for second in 0..120 {
                let now = Time::from_millis(second * 1_000);
                watch.report(now, Duration::from_secs(1), second.min(congested_s));
                assert_eq!(!problems.list().is_empty(), expected.contains(&second), "{second}");
            }
        }
    }
}
