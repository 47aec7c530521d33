//! Checks the event rules of a scenario: how often observers report an event.

use std::collections::{BTreeMap, BTreeSet};

use headcount_state::MemberId;

use crate::checkers::{Finding, NodeId, Violations, text};
use crate::ground_truth::{GroundTruth, Process};
use crate::record::{EventKind, ObservedEvent};
use crate::scenario::{EventRule, members_of};

/// Counts the events of each process about each member, by rule.
#[derive(Debug)]
pub(crate) struct EventRules {
    rules: Vec<EventRule>,
    /// Number of initial nodes. A rule applies to their first processes, if those run to the end.
    nodes: usize,
    /// Whether `at_most` applies to the other processes too.
    counts_all: bool,
    counts: Vec<BTreeMap<(usize, Option<MemberId>), u64>>,
}

impl EventRules {
    pub(crate) fn new(rules: Vec<EventRule>, nodes: usize, counts_all: bool) -> EventRules {
        let counts = vec![BTreeMap::new(); rules.len()];
        EventRules { rules, nodes, counts_all, counts }
    }

    pub(crate) fn observe(&mut self, event: &ObservedEvent) {
        for (rule, counts) in self.rules.iter().zip(&mut self.counts) {
            if [event.kind, event.kind.group()].contains(&rule.kind) {
                let subject = rule.about.as_ref().and(event.subject);
                *counts.entry((event.process, subject)).or_default() += 1;
            }
        }
    }

    pub(crate) fn finish(&self, truth: &GroundTruth, faulted: &[usize]) -> Vec<Finding> {
        let rules = self.rules.iter().zip(&self.counts);
        rules.map(|(rule, counts)| self.check_rule(rule, counts, truth, faulted)).collect()
    }

    fn check_rule(
        &self,
        rule: &EventRule,
        counts: &BTreeMap<(usize, Option<MemberId>), u64>,
        truth: &GroundTruth,
        faulted: &[usize],
    ) -> Finding {
        let most = rule.at_most.unwrap_or(u64::MAX);
        let subjects = rule.about.as_ref().map(|labels| subjects(labels, truth, faulted));
        let mut pairs = 0u64;
        let mut wrong = Violations::default();
        let mut uncounted = 0;
        let mut uncounted_nodes = BTreeSet::new();
        let mut started = BTreeSet::new();

        for (number, observer) in truth.processes().iter().enumerate() {
            let first = observer.node < self.nodes && started.insert(observer.node);
            let runs_throughout = first && observer.ended.is_none();
            let about: Vec<Option<MemberId>> = match &subjects {
                None => vec![None],
                Some(all) => {
                    let others = all.iter().filter(|subject| **subject != observer.member);
                    others.map(|subject| Some(*subject)).collect()
                }
            };

            for subject in about {
                let count = counts.get(&(number, subject)).copied().unwrap_or(0);
                if !runs_throughout && !self.counts_all {
                    uncounted += count;
                    uncounted_nodes.extend((count > 0).then_some(observer.node));
                    continue;
                }
                let is_wrong = count > most || (runs_throughout && count < rule.at_least);
                // A process that is exempt from `at_least` does not help to meet it.
                pairs += u64::from(runs_throughout || is_wrong || rule.at_least == 0);
                if is_wrong {
                    wrong.add(|| {
                        let about = subject.map(|id| text!(" about ", id)).unwrap_or_default();
                        text!(NodeId(observer.node), " reported {count}", about)
                    });
                }
            }
        }

        let name = check_name(rule.kind);
        let mut check = wrong.share_check(&name, &expected(rule), pairs, rule.share);
        if pairs == 0 {
            check.detail += match rule.at_least {
                0 => "\nif every node restarts or ends, set expect.count_all_processes = true",
                _ => "\n`at_least` applies only to nodes that run from the start to the end",
            };
        }

        if uncounted > 0 {
            check.detail += format!(
                "\nnot counted: {uncounted} on {} of the nodes that join later, restart or end; \
                 expect.count_all_processes = true applies `at_most` to them too",
                uncounted_nodes.len()
            );
        }
        if rule.about.is_some() && counts.keys().any(|(_, subject)| subject.is_none()) {
            check.detail +=
                "\nnot counted: events that are about no member; remove `about` to count them";
        }
        check
    }
}

/// Scripts and `shrink --check` select a check by this name. Up to `NotReached`, it has no
/// underscore between the words of a kind.
fn check_name(kind: EventKind) -> String {
    let mut name = "event".to_owned();
    for (at, letter) in format!("{kind:?}").char_indices() {
        if at == 0 || (letter.is_uppercase() && kind > EventKind::NotReached) {
            name.push('_');
        }
        name.push(letter.to_ascii_lowercase());
    }
    name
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
    use crate::record::observed_event::fixture::event;

    fn rule(about: Option<&str>, at_least: u64, at_most: Option<u64>) -> EventRule {
        let about = about.map(|label| vec![label.to_owned()]);
        EventRule { kind: EventKind::Left, about, at_least, at_most, share: 1.0 }
    }

    fn check(rule: EventRule, seen: &[(usize, usize)]) -> Finding {
        let mut truth = cluster(4);
        truth.ended(at(5), 3, Ending::Left);
        let mut events = EventRules::new(vec![rule], 4, false);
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
        assert!(missing.detail.unnamed().contains("2 of 3"), "{}", missing.detail.unnamed());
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
    fn a_rule_for_a_group_counts_each_of_its_kinds() {
        use EventKind::{BackingOff, Left, NameTaken, Other, Seed, SeedFailed, SeedJoined};
        for (kind, count) in [(Seed, 2), (SeedFailed, 1), (Other, 2), (BackingOff, 1)] {
            let rule = EventRule { kind, ..rule(None, count, Some(count)) };
            let mut events = EventRules::new(vec![rule], 1, false);
            for seen in [SeedJoined, SeedFailed, NameTaken, BackingOff, Left] {
                events.observe(&event(1, 0, seen, 0));
            }
            assert!(events.finish(&cluster(1), &[])[0].pass, "{kind:?}");
        }
    }

    #[test]
    fn a_rule_without_observers_fails() {
        let mut truth = cluster(1);
        truth.ended(at(5), 0, Ending::Crashed);
        let events = EventRules::new(vec![rule(None, 0, None)], 1, false);
        assert!(!events.finish(&truth, &[]).remove(0).pass);
    }
}
