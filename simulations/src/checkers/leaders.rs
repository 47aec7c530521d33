//! Checks leader election: a group never has two leaders, fencing tokens never decrease, and a
//! leader is elected soon after the faults end.

use std::time::Duration;

use headcount_lead::Token;
use headcount_state::Time;

use crate::checkers::wording::rounded;
use crate::checkers::{Finding, Metrics, Violations};
use crate::scenario::Scenario;

/// The time allowed for a Raft election. A group must have a leader again after two leases plus
/// this time.
const ELECTION: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct Leaders {
    /// For how long a group may be without a leader.
    vacancy_max: Duration,
    /// When the last fault ends.
    calm: Time,
    /// Since when the group has had no leader although an election was possible.
    vacant: Option<Time>,
    last: Option<Token>,
    changes: u64,
    /// Whether an election was possible at any time after the faults.
    was_due: bool,
    two: Violations,
    older: Violations,
    absent: Violations,
}

impl Leaders {
    pub(crate) fn new(scenario: &Scenario) -> Leaders {
        let ends = scenario.faults.iter().map(|fault| fault.until().unwrap_or(fault.at()));
        let calm = ends.max().unwrap_or_default();
        Leaders {
            vacancy_max: scenario.lease.unwrap_or_default() * 2 + ELECTION,
            calm: Time::ZERO + calm.max(scenario.started()),
            vacant: None,
            last: None,
            changes: 0,
            was_due: false,
            two: Violations::default(),
            older: Violations::default(),
            absent: Violations::default(),
        }
    }

    /// Records that the node in `own` acquired or renewed the lease. `other` is another node that
    /// leads at this moment.
    pub(crate) fn leads(&mut self, now: Time, own: (usize, Token), other: Option<(usize, Token)>) {
        let (node, token) = own;
        if let Some((other, its)) = other {
            self.two
                .add(|| format!("at {now}, n{node} leads with token {token}, n{other} with {its}"));
        }
        if let Some(last) = self.last.filter(|last| *last > token) {
            self.older.add(|| format!("at {now}, n{node} leads with token {token} after {last}"));
        }
        self.changes += u64::from(self.last != Some(token));
        self.last = self.last.max(Some(token));
    }

    /// Adds a sample: whether the group has a leader, and whether it could elect one.
    pub(crate) fn sampled(&mut self, now: Time, is_led: bool, can_lead: bool) {
        self.was_due |= (is_led || can_lead) && now >= self.calm;
        if is_led || !can_lead || now < self.calm {
            self.vacant = None;
        } else if now.since(*self.vacant.get_or_insert(now)) > self.vacancy_max {
            self.vacant = Some(now);
            self.absent
                .add(|| format!("at {now}, nobody had led for {}", rounded(self.vacancy_max)));
        }
    }

    pub(crate) fn finish(&self, metrics: &mut Metrics) -> [Finding; 3] {
        metrics.insert("leader_changes".to_owned(), self.changes as f64);
        [
            self.two
                .check("one_leader", "at most one leader", "no two members led at once")
                .skipped_if(self.changes == 0, "nobody ever led"),
            self.older
                .check(
                    "tokens_grow",
                    "each leader to have a larger token",
                    "each leader had a larger token",
                )
                .skipped_if(self.changes == 0, "nobody ever led"),
            self.absent
                .check(
                    "leader_found",
                    "a leader soon after the faults",
                    "a group without a leader soon had one",
                )
                .skipped_if(!self.was_due, "nobody could lead after the faults"),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ground_truth::fixture::at;

    /// The failed checks after node 0 has led with the token 2, and after a further history.
    fn failed_checks(history: impl FnOnce(&mut Leaders)) -> Vec<String> {
        let scenario = "name = 'x'\nnodes = 3\nduration = '60s'\nlease = '3s'";
        let mut leaders = Leaders::new(&Scenario::from_toml(scenario).unwrap());
        leaders.leads(at(1), (0, Token(2)), None);
        history(&mut leaders);
        let checks = leaders.finish(&mut Metrics::new());
        checks.into_iter().filter(|check| !check.pass).map(|check| check.name).collect()
    }

    #[test]
    fn a_token_that_goes_back_is_noticed() {
        assert!(failed_checks(|it| it.leads(at(9), (1, Token(3)), None)).is_empty());
        assert_eq!(failed_checks(|it| it.leads(at(9), (1, Token(1)), None)), ["tokens_grow"]);
    }

    #[test]
    fn a_group_that_stays_without_a_leader_is_noticed() {
        let vacant_until =
            |end| failed_checks(|it| (10..=end).for_each(|secs| it.sampled(at(secs), false, true)));
        assert!(vacant_until(21).is_empty());
        assert_eq!(vacant_until(22), ["leader_found"]);
    }
}
