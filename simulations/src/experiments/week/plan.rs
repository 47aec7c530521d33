//! Plans what happens to each member.

use std::time::Duration;

use headcount_state::Time;

use super::{OBSERVER, Week};
use crate::util::random::{Random, derive};

/// No outage begins within this time of the start or the end of the run.
const QUIET: Duration = Duration::from_secs(600);

/// The shortest outage. Every detector must notice it.
const SHORTEST: Duration = Duration::from_secs(180);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PlannedAction {
    pub(super) at: Time,
    pub(super) node: usize,
    pub(super) act: Act,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Act {
    Crash { silent: bool },
    Start,
    Restart,
    Leave,
    Freeze,
    Thaw,
}

/// The whole plan, in order of time.
pub(super) fn steps(week: &Week) -> Vec<PlannedAction> {
    let mut steps: Vec<PlannedAction> =
        (1..=week.members).flat_map(|node| of_node(week, node)).collect();
    assert!(steps.iter().all(|step| step.node != OBSERVER));
    steps.sort_by_key(|step| (step.at, step.node));
    steps
}

fn of_node(week: &Week, node: usize) -> Vec<PlannedAction> {
    let mut rng = Random::new(derive(week.seed, "week", node as u64), "week");
    let end = Time::ZERO + week.span;
    let mut steps = Vec::new();
    let mut at = Time::ZERO;

    loop {
        // 0.25 to 1.75 times the mean.
        at += QUIET.max(week.mean_uptime.mul_f64(0.25 + 1.5 * rng.unit()));
        let kind = rng.below(20);
        // Three minutes to three hours; short ones are more frequent.
        let length = SHORTEST.mul_f64(f64::from(1_u32 << rng.below(6)) * (1.0 + rng.unit()));
        if at + QUIET > end {
            return steps;
        }

        let (act, length, then) = match kind {
            0..=9 => (Act::Crash { silent: false }, length, Act::Start),
            10..=13 => (Act::Crash { silent: true }, length, Act::Start),
            14 | 15 => (Act::Freeze, length, Act::Thaw),
            16 | 17 => (Act::Leave, length, Act::Start),
            _ => {
                steps.push(PlannedAction { at, node, act: Act::Restart });
                continue;
            }
        };

        steps.push(PlannedAction { at, node, act });
        at += length;
        // An outage that would end later lasts to the end.
        if at + QUIET > end {
            return steps;
        }
        steps.push(PlannedAction { at, node, act: then });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plans_are_repeatable_and_contain_every_action() {
        let week = Week::default();
        let all = steps(&week);
        assert_eq!(all, steps(&week));
        assert_ne!(all, steps(&Week { seed: 2, ..week }));
        assert!(all.is_sorted_by_key(|step| step.at));
        let count = |act| all.iter().filter(|step| step.act == act).count();
        let silent = |silent| count(Act::Crash { silent });
        let counts = [silent(false), silent(true), count(Act::Restart), count(Act::Leave)];
        assert!(counts.iter().all(|count| *count > 30), "{counts:?}");
        assert!(count(Act::Freeze) > 30);
        let ended = count(Act::Start) + count(Act::Thaw);
        let begun = silent(false) + silent(true) + count(Act::Leave) + count(Act::Freeze);
        assert!((1..week.members).contains(&(begun - ended)), "some last to the end");
    }
}
