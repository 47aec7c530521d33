//! The runs of `--fitness`.

use headcount_lead::Fitness;
use headcount_state::Time;

use super::{CHECK_DIVISOR, Service};

#[derive(Debug)]
pub(super) struct FitnessRuns {
    /// The fitness for the next lease request of a candidate, which consumes it.
    pub(super) value: Option<Fitness>,
    /// `--fitness` does not run before this time.
    pub(super) due_at: Time,
    /// The last `--fitness` printed an acceptable number. True before its first run.
    pub(super) is_fit: bool,
}

impl Service {
    pub(super) fn fitness_finished(
        &mut self,
        now: Time,
        result: Result<String, String>,
    ) -> Result<(), String> {
        (self.fitness.value, self.fitness.is_fit) = (None, false);
        self.fitness.due_at = now + self.rules.lease / CHECK_DIVISOR;
        let text = result?;
        let text = text.trim();
        let fitness: Fitness = text.parse().map_err(|_| format!("printed no number: {text:?}"))?;
        if let Some(least) = self.rules.min_fitness.filter(|least| fitness < *least) {
            return Err(format!(
                "printed {fitness}, so the service does not compete: --min-fitness is {least}"
            ));
        }
        (self.fitness.value, self.fitness.is_fit) = (Some(fitness), true);
        Ok(())
    }
}
