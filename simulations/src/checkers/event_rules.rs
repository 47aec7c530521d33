//! Checks the event rules of a scenario: how often observers report an event.

use std::collections::{BTreeMap, BTreeSet};

use headcount_state::MemberId;

use crate::checkers::Violations;
use crate::ground_truth::{GroundTruth, Process};
use crate::record::ObservedEvent;
use crate::report::Check;
use crate::scenario::{EventRule, members_of};

/// Counts the events of each process about each member, by rule.
#[derive(Debug)]
pub(crate) struct EventRules {
    rules: Vec<EventRule>,
    /// Number of initial nodes. Only these are observers.
    nodes: usize,
    counts: Vec<BTreeMap<(usize, Option<MemberId>), u64>>,
}

impl EventRules {
    pub(crate) fn new(rules: Vec<EventRule>, nodes: usize) -> EventRules {
        let counts = vec![BTreeMap::new(); rules.len()];
        EventRules { rules, nodes, counts }
    }

    pub(crate) fn observe(&mut self, event: &ObservedEvent) {
        for (rule, counts) in self.rules.iter().zip(&mut self.counts) {
            if rule.kind == event.kind {
                let subject = rule.about.as_ref().and(event.subject);
                *counts.entry((event.process, subject)).or_default() += 1;
            }
        }
    }

    pub(crate) fn finish(&self, truth: &GroundTruth, faulted: &[usize]) -> Vec<Check> {
        let rules = self.rules.iter().zip(&self.counts);
        rules.map(|(rule, counts)| self.check_rule(rule, counts, truth, faulted)).collect()
    }

    fn check_rule(
        &self,
        rule: &EventRule,
        counts: &BTreeMap<(usize, Option<MemberId>), u64>,
        truth: &GroundTruth,
        faulted: &[usize],
    ) -> Check {
        let most = rule.at_most.unwrap_or(u64::MAX);
        let subjects = rule.about.as_ref().map(|labels| subjects(labels, truth, faulted));
        let mut pairs = 0u64;
        let mut wrong = Violations::default();
        let mut started = BTreeSet::new();
        for (number, observer) in truth.processes().iter().enumerate() {
            let first = observer.node < self.nodes && started.insert(observer.node);
            if !first || observer.ended.is_some() {
                continue;
            }
            let about: Vec<Option<MemberId>> = match &subjects {
                None => vec![None],
                Some(all) => {
                    let others = all.iter().filter(|subject| **subject != observer.member);
                    others.map(|subject| Some(*subject)).collect()
                }
            };
            for subject in about {
                pairs += 1;
                let count = counts.get(&(number, subject)).copied().unwrap_or(0);
                if !(rule.at_least..=most).contains(&count) {
                    wrong.add(|| {
                        let about = subject.map_or(String::new(), |s| format!(" about {s}"));
                        format!("node {} reported {count}{about}", observer.node)
                    });
                }
            }
        }
        let name = format!("event_{:?}", rule.kind).to_lowercase();
        wrong.share_check(&name, &expected(rule), pairs, rule.share)
    }
}

fn expected(rule: &EventRule) -> String {
    let (bound, last) = match (rule.at_least, rule.at_most) {
        (least, None) => ("at least".to_owned(), least),
        (least, Some(most)) if least == most => ("exactly".to_owned(), most),
        (0, Some(most)) => ("at most".to_owned(), most),
        (least, Some(most)) => (format!("{least} to"), most),
    };
    let events = if last == 1 { "event" } else { "events" };
    let about = rule.about.as_ref().map(|labels| format!(" about {}", labels.join(", ")));
    format!("{bound} {last} {events}{} per node", about.unwrap_or_default())
}

fn subjects(labels: &[String], truth: &GroundTruth, faulted: &[usize]) -> BTreeSet<MemberId> {
    let chosen = |p: &&Process| faulted.contains(&p.node);
    let mut subjects = BTreeSet::new();
    for label in labels {
        match label.as_str() {
            "faulted" => {
                subjects.extend(truth.processes().iter().filter(chosen).map(|p| p.member));
            }
            label => subjects.extend(members_of(label)),
        }
    }
    subjects
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ground_truth::Ending;
    use crate::ground_truth::fixture::{at, cluster};
    use crate::record::EventKind;
    use crate::record::observed_event::fixture::event;

    fn rule(about: Option<&str>, at_least: u64, at_most: Option<u64>) -> EventRule {
        let about = about.map(|label| vec![label.to_owned()]);
        EventRule { kind: EventKind::Left, about, at_least, at_most, share: 1.0 }
    }

    fn check(rule: EventRule, seen: &[(usize, usize)]) -> Check {
        let mut truth = cluster(4);
        truth.ended(at(5), 3, Ending::Left);
        let mut events = EventRules::new(vec![rule], 4);
        for (observer, subject) in seen {
            events.observe(&event(6, *observer, EventKind::Left, *subject));
            events.observe(&event(6, *observer, EventKind::Failed, *subject));
        }
        events.finish(&truth, &[3]).remove(0)
    }

    #[test]
    fn every_observer_that_runs_to_the_end_must_report_the_event() {
        let once = || rule(Some("faulted"), 1, Some(1));
        assert!(check(once(), &[(0, 3), (1, 3), (2, 3)]).pass);
        let missing = check(once(), &[(0, 3), (1, 3), (3, 3)]);
        assert!(!missing.pass);
        assert!(missing.detail.contains("2 of 3"), "{}", missing.detail);
        assert!(!check(once(), &[(0, 3), (1, 3), (2, 3), (2, 3)]).pass);
        assert!(!check(rule(Some("n3"), 1, None), &[(0, 2), (1, 3), (2, 3)]).pass);
    }

    #[test]
    fn a_share_tolerates_a_few_wrong_observers() {
        let most = EventRule { share: 0.6, ..rule(Some("n3"), 1, None) };
        assert!(check(most.clone(), &[(0, 3), (1, 3)]).pass);
        assert!(!check(most, &[(0, 3)]).pass);
    }

    #[test]
    fn without_subjects_all_events_of_the_kind_count() {
        assert!(
            check(rule(None, 2, Some(2)), &[(0, 1), (0, 2), (1, 0), (1, 0), (2, 3), (2, 3)]).pass
        );
        assert!(!check(rule(None, 0, Some(0)), &[(2, 3)]).pass);
    }

    #[test]
    fn a_rule_without_observers_fails() {
        let mut truth = cluster(1);
        truth.ended(at(5), 0, Ending::Crashed);
        let events = EventRules::new(vec![rule(None, 0, None)], 1);
        assert!(!events.finish(&truth, &[]).remove(0).pass);
    }
}
