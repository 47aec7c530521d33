//! The runs of `--fitness`.

use headcount_lead::Fitness;
use headcount_state::Time;

use super::{CHECK_DIVISOR, Service};
use crate::action::Action;

#[derive(Debug)]
pub(super) struct FitnessRuns {
    /// The fitness for the next lease request of a candidate, which consumes it.
    pub(super) value: Option<Fitness>,
    /// The fitness that the other candidates know.
    announced: Fitness,
    /// `announced` was measured while the claim waited.
    is_refreshed: bool,
    /// `--fitness` does not run before this time.
    pub(super) due_at: Time,
    /// The last `--fitness` printed an acceptable number, or only failed while a claim waited. True
    /// before its first run.
    pub(super) is_fit: bool,
}

impl FitnessRuns {
    pub(super) fn new(now: Time) -> FitnessRuns {
        let announced = Fitness::default();
        FitnessRuns { value: None, announced, is_refreshed: false, due_at: now, is_fit: true }
    }

    pub(super) fn claimed(&mut self, fitness: Fitness) {
        (self.announced, self.is_refreshed) = (fitness, false);
    }

    /// Lets a number from the wait serve the next claim. A candidate that waited for its hook
    /// instead could miss the release of the lease.
    pub(super) fn reuse(&mut self) {
        if self.is_refreshed {
            self.value = Some(self.announced);
        }
    }
}

impl Service {
    pub(super) fn fitness_finished(
        &mut self,
        now: Time,
        result: Result<String, String>,
    ) -> Result<(), String> {
        // A hook that asks the primary fails just when the waiting claim is needed.
        self.fitness.is_fit &= self.lease.is_claim_in_flight;
        (self.fitness.value, self.fitness.is_refreshed) = (None, false);
        self.fitness.due_at = now + self.rules.lease / CHECK_DIVISOR;
        let text = result?;
        let text = text.trim();
        let fitness: Fitness = text.parse().map_err(|_| format!("printed no number: {text:?}"))?;
        if let Some(least) = self.rules.min_fitness.filter(|least| fitness < *least) {
            self.fitness.is_fit = false;
            return Err(format!(
                "printed {fitness}, so the service does not compete: --min-fitness is {least}"
            ));
        }
        (self.fitness.is_fit, self.fitness.is_refreshed) = (true, self.lease.is_claim_in_flight);
        if !self.fitness.is_refreshed {
            self.fitness.value = Some(fitness);
        } else if std::mem::replace(&mut self.fitness.announced, fitness) != fitness {
            self.actions.push_back(Action::Announce(fitness));
        }
        Ok(())
    }
}
