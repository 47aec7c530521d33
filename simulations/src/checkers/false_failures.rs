//! Checks that no member is declared failed that runs and is reachable.
//!
//! A failure is false if the named process still runs, no fault has recently affected its node, and
//! no partition has recently separated it from the observer. So a failure of a member on the
//! observer's own side is false even while a partition heals. A failure for a bad link is not: a
//! partition that comes and goes makes the links across it bad, and most members may be there. Nor is
//! that of the only other member that an impaired node knows: it cannot tell whose fault it is.

use std::time::Duration;

use headcount_state::Reason;

use crate::checkers::{Metrics, Violations};
use crate::ground_truth::GroundTruth;
use crate::record::{EventKind, ObservedEvent};
use crate::report::Check;

#[derive(Debug)]
pub(crate) struct FalseFailures {
    /// For this long after it ended, a fault still excuses failures.
    trust: Duration,
    required: bool,
    violations: Violations,
    false_proofs: Violations,
    /// Those at healthy observers: FP- of the Lifeguard paper, section V.
    at_healthy: u64,
    suspected: u64,
    failed: u64,
}

impl FalseFailures {
    pub(crate) fn new(trust: Duration, required: bool) -> FalseFailures {
        let (violations, false_proofs) = Default::default();
        FalseFailures {
            trust,
            required,
            violations,
            false_proofs,
            at_healthy: 0,
            suspected: 0,
            failed: 0,
        }
    }

    pub(crate) fn observe(&mut self, truth: &GroundTruth, event: &ObservedEvent) {
        let ObservedEvent { at, observer, kind, reason, .. } = *event;
        self.suspected += u64::from(kind == EventKind::Suspected);
        if kind != EventKind::Failed || !event.by_member {
            return;
        }
        self.failed += 1;
        let since = at - self.trust;
        let process = event.life.and_then(|life| truth.instance(life.instance));
        let excused = process.is_some_and(|subject| {
            (event.alone && truth.troubled(observer, since, at))
                || subject.ended.is_some()
                || truth.troubled(subject.node, since, at)
                || truth.apart(observer, subject.node, since, at)
                || (reason == Some(Reason::Link) && truth.had_partition(since, at))
        });
        if excused {
            return;
        }
        self.at_healthy += u64::from(!truth.troubled(observer, since, at));
        self.violations.add(|| match process {
            Some(subject) => {
                format!("{at}: node {observer} reports that node {} failed; it runs", subject.node)
            }
            None => {
                format!("{at}: node {observer} reports a failure of a process that never existed")
            }
        });
    }

    /// A will proved this failure. No pause, loss or partition excuses that for a process that runs.
    pub(crate) fn proven(&mut self, truth: &GroundTruth, event: &ObservedEvent) {
        let ObservedEvent { at, observer, life, .. } = *event;
        let process = life.and_then(|life| truth.process(truth.only_process(life.instance)?));
        if let Some(node) = process.filter(|it| it.ended.is_none()).map(|it| it.node)
            && !truth.had_closed_ports(node, at - self.trust)
        {
            self.false_proofs.add(|| {
                format!("{at}: node {observer} has a crash proof for node {node}, which runs")
            });
        }
    }

    pub(crate) fn check_proofs(&self) -> Check {
        self.false_proofs
            .check("no_false_proofs", "no crash was proven for a process with open ports")
    }

    pub(crate) fn finish(&self, metrics: &mut Metrics) -> Option<Check> {
        for (name, count) in [
            ("suspected_events", self.suspected),
            ("failed_events", self.failed),
            ("false_failures", self.violations.count()),
            ("false_failures_at_healthy", self.at_healthy),
        ] {
            metrics.insert(name.to_owned(), count as f64);
        }
        let fine = format!("{} failures, none of them false", self.failed);
        self.required.then(|| self.violations.check("no_false_failures", &fine))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ground_truth::Ending;
    use crate::ground_truth::fixture::{at, cluster};
    use crate::network::Sides;
    use crate::record::observed_event::fixture::event;

    fn check(truth: &GroundTruth, events: &[ObservedEvent]) -> (bool, u64) {
        let mut checker = FalseFailures::new(Duration::from_secs(10), true);
        events.iter().for_each(|s| checker.observe(truth, s));
        (checker.finish(&mut Metrics::new()).unwrap().pass, checker.at_healthy)
    }

    #[test]
    fn a_failure_of_a_running_member_is_false() {
        let planted = event(20, 0, EventKind::Failed, 1);
        assert_eq!(check(&cluster(3), &[planted]), (false, 1));
        assert_eq!(check(&cluster(3), &[event(20, 0, EventKind::Suspected, 1)]), (true, 0));
    }

    #[test]
    fn a_failure_of_a_dead_member_is_true() {
        let mut truth = cluster(3);
        truth.ended(at(15), 1, Ending::Crashed);
        assert_eq!(check(&truth, &[event(20, 0, EventKind::Failed, 1)]), (true, 0));
    }

    #[test]
    fn a_partition_excuses_failures_across_it_and_for_a_while_after() {
        let mut truth = cluster(4);
        truth.separated(at(10), Some(Sides::new(&[vec![0, 1]])));
        truth.separated(at(20), None);
        assert!(check(&truth, &[event(15, 0, EventKind::Failed, 2)]).0);
        assert!(check(&truth, &[event(29, 0, EventKind::Failed, 2)]).0);
        assert!(!check(&truth, &[event(31, 0, EventKind::Failed, 2)]).0);
        let own_side = event(21, 0, EventKind::Failed, 1);
        assert_eq!(check(&truth, &[own_side]), (false, 1));
        assert!(check(&truth, &[ObservedEvent { reason: Some(Reason::Link), ..own_side }]).0);
    }

    #[test]
    fn false_failures_at_impaired_observers_are_counted_apart() {
        let mut truth = cluster(3);
        truth.trouble_begins(at(10), 1, &[0]);
        assert_eq!(check(&truth, &[event(12, 0, EventKind::Failed, 1)]), (false, 0));
        assert!(check(&truth, &[event(12, 1, EventKind::Failed, 0)]).0);
        let only_other = ObservedEvent { alone: true, ..event(12, 0, EventKind::Failed, 1) };
        assert!(check(&truth, &[only_other]).0);
    }

    #[test]
    fn a_failure_of_a_process_that_never_existed_is_false() {
        assert!(!check(&cluster(3), &[event(20, 0, EventKind::Failed, 99)]).0);
    }
}
