//! Checks the status rules of a scenario: how observers show members at some moment.

use std::collections::{BTreeMap, BTreeSet};

use headcount_state::{MemberId, Status, Time};
use headcount_swim::Member;

use crate::checkers::wording::moment;
use crate::checkers::{Finding, NodeId, Violations, text};
use crate::scenario::{Shown, StatusRule};

#[derive(Clone, Copy, Debug)]
pub(crate) struct ShownMember {
    status: Status,
    serving: bool,
    recovering: bool,
    unreachable: bool,
    partial: bool,
}

impl ShownMember {
    pub(crate) fn of(member: &Member) -> ShownMember {
        ShownMember {
            status: member.status(),
            serving: member.is_serving(),
            recovering: member.is_recovering(),
            unreachable: member.is_unreachable(),
            partial: !member.unreachable_from().is_empty(),
        }
    }

    /// The status, and the condition that a rule asks about.
    fn describe(self, expected: Shown) -> String {
        let condition = match expected {
            Shown::Serving => " and not serving",
            Shown::Recovering => " and not recovering",
            Shown::Unreachable => " and reachable",
            Shown::Partial => " and reachable from all members",
            _ => "",
        };
        format!("{}{}", self.status.as_str(), if self.status.is_live() { condition } else { "" })
    }
}

#[derive(Clone, Debug, Default)]
struct Found {
    pairs: u64,
    wrong: Violations,
}

#[derive(Debug, Default)]
pub(crate) struct StatusRules {
    found: BTreeMap<usize, Found>,
}

impl StatusRules {
    /// Adds how `observer` shows these members at `at`. The pair is the number of the rule and the
    /// rule.
    pub(crate) fn sampled(
        &mut self,
        at: Time,
        (number, rule): (usize, &StatusRule),
        observer: usize,
        shown: impl Fn(MemberId) -> Option<ShownMember>,
        about: &BTreeSet<MemberId>,
    ) {
        let found = self.found.entry(number).or_default();
        for member in about {
            found.pairs += 1;
            let seen = shown(*member);
            if !matches(rule.shown, seen) {
                found.wrong.add(|| {
                    let status = seen.map_or("absent".to_owned(), |it| it.describe(rule.shown));
                    let at = moment(at);
                    text!(NodeId(observer), " shows ", *member, " as {status} at {at}")
                });
            }
        }
    }

    pub(crate) fn finish(&self, rules: &[StatusRule]) -> Vec<Finding> {
        let judged = rules.iter().enumerate().map(|(number, rule)| {
            let shown = format!("{:?}", rule.shown).to_lowercase();
            let expected = format!("{} to be {shown}", rule.about.join(", "));
            let found = self.found.get(&number).cloned().unwrap_or_default();
            found.wrong.share_check(&format!("status_{shown}"), &expected, found.pairs, rule.share)
        });
        judged.collect()
    }
}

fn matches(expected: Shown, seen: Option<ShownMember>) -> bool {
    let status = seen.map(|seen| seen.status);
    let is = |what: fn(ShownMember) -> bool| seen.is_some_and(what);
    match expected {
        Shown::Serving => is(|seen| seen.serving),
        Shown::Recovering => is(|seen| seen.recovering),
        Shown::Unreachable => is(|seen| seen.unreachable),
        Shown::Partial => is(|seen| seen.partial),
        Shown::Alive => status == Some(Status::Alive),
        Shown::Suspect => status == Some(Status::Suspect),
        Shown::Failed => status == Some(Status::Failed),
        Shown::Left => status == Some(Status::Left),
        Shown::Absent => status.is_none(),
        Shown::Here => matches!(status, Some(Status::Alive | Status::Suspect)),
        Shown::Gone => !matches!(status, Some(Status::Alive | Status::Suspect)),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::ground_truth::fixture::{at, member};

    fn rule(shown: Shown, share: f64) -> StatusRule {
        let about = vec!["n1".to_owned()];
        StatusRule { at: Duration::from_secs(5), about, by: None, shown, share }
    }

    /// Ten observers. `failed` of them show the member as failed, the others as alive.
    fn check(rule: StatusRule, failed: usize) -> bool {
        let mut statuses = StatusRules::default();
        for observer in 0..10 {
            let status = if observer < failed { Status::Failed } else { Status::Alive };
            let about = BTreeSet::from([member(1)]);
            let seen = ShownMember {
                status,
                serving: false,
                recovering: status == Status::Alive,
                unreachable: observer == 0,
                partial: observer < 9,
            };
            statuses.sampled(at(5), (0, &rule), observer, |_| Some(seen), &about);
        }
        statuses.finish(&[rule])[0].pass
    }

    #[test]
    fn expected_statuses_pass() {
        assert!(check(rule(Shown::Failed, 1.0), 10));
        assert!(check(rule(Shown::Gone, 0.9), 9));
        assert!(check(rule(Shown::Here, 1.0), 0));
        assert!(check(rule(Shown::Recovering, 0.7), 3));
        assert!(check(rule(Shown::Unreachable, 0.1), 0));
        assert!(check(rule(Shown::Partial, 0.9), 0));
    }

    #[test]
    fn one_wrong_observer_too_many_fails() {
        assert!(!check(rule(Shown::Failed, 1.0), 9));
        assert!(!check(rule(Shown::Gone, 0.9), 8));
        assert!(!check(rule(Shown::Here, 1.0), 1));
        assert!(!check(rule(Shown::Absent, 1.0), 0));
        assert!(!check(rule(Shown::Recovering, 0.8), 3));
        assert!(!check(rule(Shown::Unreachable, 0.2), 0));
        assert!(!check(rule(Shown::Partial, 1.0), 0));
        assert!(!check(rule(Shown::Serving, 0.1), 0));
    }

    #[test]
    fn a_rule_without_observers_fails() {
        assert!(!StatusRules::default().finish(&[rule(Shown::Here, 1.0)])[0].pass);
    }
}
