//! Churn: nodes that join, leave, crash and restart, one after another.

use std::collections::BTreeSet;
use std::time::Duration;

use headcount_state::Time;

use super::{OngoingFault, Simulation, named};
use crate::scenario::ChurnFault;
use crate::util::random::{Random, derive, scale};

/// How long a leaving node waits for acknowledgements.
const LEAVE_DEADLINE: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct ChurnState {
    rng: Random,
    /// The nodes that the churn took down and has not restarted.
    down: BTreeSet<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Join,
    Leave,
    Crash,
    Restart,
}

impl Step {
    /// Maps 64 random bits to a step, by the weights.
    fn drawn(churn: &ChurnFault, bits: u64) -> Step {
        let steps = [
            (Step::Join, churn.join),
            (Step::Leave, churn.leave),
            (Step::Crash, churn.crash),
            (Step::Restart, churn.restart),
        ];
        let total: u64 = steps.iter().map(|(_, weight)| u64::from(*weight)).sum();
        let mut left = scale(bits, total);
        for (step, weight) in steps {
            match left.checked_sub(weight.into()) {
                Some(rest) => left = rest,
                None => return step,
            }
        }
        Step::Restart
    }
}

impl Simulation {
    pub(super) fn begin_churn(&mut self, fault: usize, churn: &ChurnFault) -> bool {
        let rng = Random::new(derive(self.world.seed, "churn", fault as u64), "churn");
        self.churn(fault, churn, ChurnState { rng, down: BTreeSet::new() })
    }

    /// One step. Returns whether it affected a node.
    pub(super) fn churn(
        &mut self,
        fault: usize,
        churn: &ChurnFault,
        mut state: ChurnState,
    ) -> bool {
        let (step, pick) = (state.rng.bits(), state.rng.bits());
        let affected =
            self.churn_step(fault, churn, &mut state.down, Step::drawn(churn, step), pick);
        self.fault_log.struck(fault, affected);
        let next = self.world.now + churn.interval;
        if next <= Time::ZERO + churn.until {
            self.continue_at(next, fault, OngoingFault::Churn(state));
        }
        affected.is_some()
    }

    fn churn_step(
        &mut self,
        fault: usize,
        churn: &ChurnFault,
        down: &mut BTreeSet<usize>,
        step: Step,
        bits: u64,
    ) -> Option<usize> {
        let candidates = match churn.nodes.is_empty() {
            true => (0..self.world.nodes.len()).collect(),
            false => named(&churn.nodes, &self.labels()),
        };
        let is_up = |node: &usize| self.world.nodes[*node].is_member();
        let up: Vec<usize> = candidates.into_iter().filter(is_up).collect();
        // Another fault may have restarted them.
        down.retain(|node| !is_up(node));

        let pick = |from: &[usize]| from.get(scale(bits, from.len() as u64) as usize).copied();
        let step = match step {
            Step::Leave | Step::Crash if down.len() >= churn.most_down => Step::Restart,
            step => step,
        };
        let were_down: Vec<usize> = down.iter().copied().collect();
        let node = match step {
            Step::Join => return Some(self.add_and_start()),
            Step::Restart if !were_down.is_empty() => pick(&were_down)?,
            _ => pick(&up)?,
        };

        let states = self.states_of(&[node]);
        let affected = match step {
            Step::Leave => self.begin_leave(node, LEAVE_DEADLINE),
            Step::Crash => self.kill(node, false),
            _ => {
                self.restart(node);
                true
            }
        };
        match step {
            Step::Restart => down.remove(&node),
            _ => down.insert(node),
        };
        self.count_states(fault, &states[0]);
        affected.then_some(node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_follow_their_weights() {
        let secs = Duration::from_secs;
        let churn = ChurnFault {
            join: 0,
            leave: 1,
            crash: 2,
            restart: 5,
            ..ChurnFault::new(secs(1), secs(2), secs(1))
        };
        let mut rng = Random::new(1, "test");
        let drawn: Vec<Step> = (0..8_000).map(|_| Step::drawn(&churn, rng.bits())).collect();
        let share = |step| drawn.iter().filter(|drawn| **drawn == step).count();
        assert_eq!(share(Step::Join), 0);
        assert!((900..1_100).contains(&share(Step::Leave)), "{}", share(Step::Leave));
        assert!((1_900..2_100).contains(&share(Step::Crash)), "{}", share(Step::Crash));
        assert!((4_850..5_150).contains(&share(Step::Restart)), "{}", share(Step::Restart));
    }
}
