//! Checks that no dead member is announced as live.
//!
//! There are two violations. An observer reports a life as live after it reported the end of that
//! life. Or an observer reports a join of a process that died longer ago than its claims can
//! spread. A leave ends a life for good; so does forgetting a dead member. A larger incarnation or
//! generation may refute a failure. A process that was frozen reads old claims late and in order,
//! so refuted suspicions of dead members do not count.

use std::collections::BTreeMap;
use std::time::Duration;

use headcount_state::{Life, Time};

use crate::checkers::harm::Harms;
use crate::checkers::wording::plural;
use crate::checkers::{Finding, Metrics, NodeId, Violations, text};
use crate::ground_truth::GroundTruth;
use crate::record::{EventKind, ObservedEvent};
use crate::util::pair_map::PairMap;

/// The latest end of a member that a process has reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Ended {
    life: Life,
    /// The largest incarnation that ended.
    incarnation: u32,
    /// The member has not come back since.
    dead: bool,
}

#[derive(Debug)]
pub(crate) struct Announcements {
    patience: Duration,
    ended_lives: PairMap<Ended>,
    /// When each node last reported that it was isolated.
    isolated: BTreeMap<usize, Time>,
    violations: Violations,
    excused: u64,
    /// How often a member came back in the generation in which it was declared failed.
    within_generation: u64,
}

impl Announcements {
    pub(crate) fn new(patience: Duration) -> Announcements {
        Announcements {
            patience,
            ended_lives: PairMap::default(),
            isolated: BTreeMap::new(),
            violations: Violations::default(),
            excused: 0,
            within_generation: 0,
        }
    }

    pub(crate) fn observe(&mut self, truth: &GroundTruth, harms: &Harms, event: &ObservedEvent) {
        let ObservedEvent { at, observer, process, kind, .. } = *event;
        if kind == EventKind::Isolated {
            self.isolated.insert(observer, at);
        }

        let Some(subject) = event.subject else { return };
        if kind == EventKind::Forgotten {
            let mut entry = self.ended_lives.of(process, subject);
            // A live member may be forgotten, too: by a process that starts over after a long
            // isolation.
            if let Some(Ended { life, dead: true, .. }) = entry.get() {
                entry.set(Ended { life, incarnation: u32::MAX, dead: true });
            }
        }

        let Some(life) = event.life else { return };
        let incarnation = if kind == EventKind::Left { u32::MAX } else { event.incarnation };
        match kind {
            EventKind::Failed | EventKind::Left => {
                let mut entry = self.ended_lives.of(process, subject);
                let ended = Ended { life, incarnation, dead: true };
                entry.set(entry.get().map_or(ended, |before| before.max(ended)));
            }
            EventKind::Joined
            | EventKind::Refuted
            | EventKind::Recovered
            | EventKind::Restarted => {
                let mut entry = self.ended_lives.of(process, subject);
                let last_ended = entry.get();
                if let Some(ended) = last_ended {
                    entry.set(Ended { dead: false, ..ended });
                }

                let same = last_ended.is_some_and(|ended| ended.life == life);
                self.within_generation += u64::from(same && kind == EventKind::Recovered);
                if last_ended.is_some_and(|it| (life, incarnation) <= (it.life, it.incarnation)) {
                    self.violations.add(|| {
                        text!(
                            "at {at}, ",
                            NodeId(observer),
                            " reports a process of ",
                            subject,
                            " that had ended"
                        )
                    });
                }

                let process = truth.only_process(life.instance);
                let ended = process.and_then(|process| truth.process(process)?.ended);
                if let Some((ended, _)) = ended
                    && at.since(ended) > self.patience
                    && kind != EventKind::Refuted
                {
                    if self.may_have_waited(truth, harms, (ended, at - self.patience)) {
                        self.excused += 1;
                        return;
                    }
                    self.violations.add(|| {
                        text!(
                            "at {at}, ",
                            NodeId(observer),
                            " reports ",
                            subject,
                            ", which died at {ended}"
                        )
                    });
                }
            }
            _ => {}
        }
    }

    /// Whether an outdated claim may have waited during all of `from..=to` in a node that was
    /// harmed or cut off.
    fn may_have_waited(
        &self,
        truth: &GroundTruth,
        harms: &Harms,
        (from, to): (Time, Time),
    ) -> bool {
        // An isolated node declares nobody failed, and even a mild fault can keep it isolated.
        let is_behind = |node| {
            self.isolated.get(&node).is_some_and(|at| *at >= from)
                || harms.may_miss_news(truth, node, (from, to))
        };
        harms.blackouts().any(|(begins, ends)| begins <= from && ends >= to)
            || truth.partitioned_throughout(from, to)
            || truth.troubled_throughout(from, to).any(is_behind)
    }

    pub(crate) fn finish(&self, metrics: &mut Metrics) -> Finding {
        let returns = self.within_generation as f64;
        metrics.insert("recovered_within_generation".to_owned(), returns);
        let fine = match self.excused {
            0 => "no dead member was reported as live".to_owned(),
            excused => format!(
                "{} of a dead member as live; a fault had delayed the news",
                plural(excused, "report")
            ),
        };
        self.violations.check("no_dead_announced", "no dead member to be reported as live", &fine)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkers::harm::fixture as harms;
    use crate::ground_truth::Cause;
    use crate::ground_truth::Ending;
    use crate::ground_truth::fixture::{at, cluster};
    use crate::record::observed_event::fixture::event;

    fn passes(truth: &GroundTruth, events: &[ObservedEvent]) -> bool {
        let mut checker = Announcements::new(Duration::from_secs(30));
        events.iter().for_each(|s| checker.observe(truth, &harms(), s));
        checker.finish(&mut Metrics::new()).pass
    }

    #[test]
    fn an_ended_life_must_not_come_back() {
        let failed = event(10, 0, EventKind::Failed, 1);
        for kind in
            [EventKind::Joined, EventKind::Refuted, EventKind::Recovered, EventKind::Restarted]
        {
            let back = event(12, 0, kind, 1);
            assert!(!passes(&cluster(2), &[failed, back]), "{kind:?}");
            let next = Life { generation: 101, ..back.life.unwrap() };
            let refuted = ObservedEvent { life: Some(next), ..back };
            assert!(passes(&cluster(2), &[failed, refuted]), "{kind:?}");
        }
    }

    #[test]
    fn a_failure_may_be_refuted_but_a_leave_and_a_forgotten_death_may_not() {
        let larger = ObservedEvent { incarnation: 1, ..event(12, 0, EventKind::Recovered, 1) };
        let failed = event(10, 0, EventKind::Failed, 1);
        assert!(passes(&cluster(2), &[failed, larger]));
        assert!(!passes(&cluster(2), &[event(10, 0, EventKind::Left, 1), larger]));
        let forgotten = ObservedEvent { life: None, ..event(11, 0, EventKind::Forgotten, 1) };
        assert!(!passes(&cluster(2), &[failed, forgotten, larger]));
        let again = ObservedEvent { at: at(14), kind: EventKind::Joined, ..larger };
        let forgotten = ObservedEvent { at: at(13), ..forgotten };
        assert!(passes(&cluster(2), &[failed, larger, forgotten, again]), "it was alive");
    }

    #[test]
    fn a_return_within_the_failed_generation_is_counted() {
        let failed = event(10, 0, EventKind::Failed, 1);
        let larger = ObservedEvent { incarnation: 1, ..event(12, 0, EventKind::Recovered, 1) };
        let next = larger.life.map(|life| Life { generation: 101, ..life });
        for (back, expected) in [(larger, 1.0), (ObservedEvent { life: next, ..larger }, 0.0)] {
            let mut checker = Announcements::new(Duration::from_secs(30));
            [failed, back].iter().for_each(|s| checker.observe(&cluster(2), &harms(), s));
            let mut metrics = Metrics::new();
            checker.finish(&mut metrics);
            assert_eq!(metrics["recovered_within_generation"], expected);
        }
    }

    #[test]
    fn each_process_is_judged_by_its_own_reports() {
        let failed = event(10, 0, EventKind::Failed, 1);
        assert!(passes(&cluster(3), &[failed, event(12, 2, EventKind::Joined, 1)]));
        let reborn = ObservedEvent { process: 7, ..event(12, 0, EventKind::Joined, 1) };
        assert!(passes(&cluster(3), &[failed, reborn]));
    }

    #[test]
    fn a_process_that_died_long_ago_must_not_join() {
        let mut truth = cluster(3);
        truth.ended(at(5), 1, Ending::Crashed);
        assert!(passes(&truth, &[event(34, 0, EventKind::Joined, 1)]));
        assert!(!passes(&truth, &[event(36, 0, EventKind::Joined, 1)]));
        for (fault, is_harmful) in [(0, false), (1, true)] {
            truth.trouble_begins(at(1), Cause::Fault(fault), &[2]);
            assert_eq!(passes(&truth, &[event(36, 0, EventKind::Joined, 1)]), is_harmful);
        }
    }

    #[test]
    fn a_late_refutation_by_a_dead_member_may_end_a_suspicion() {
        let mut truth = cluster(3);
        truth.ended(at(5), 1, Ending::Crashed);
        let refuted = ObservedEvent { incarnation: 1, ..event(60, 0, EventKind::Refuted, 1) };
        assert!(passes(&truth, &[event(60, 0, EventKind::Suspected, 1), refuted]));
        assert!(!passes(&truth, &[event(50, 0, EventKind::Left, 1), refuted]));
    }
}
