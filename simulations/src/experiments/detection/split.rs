//! Measures how soon views are right after a partition begins, and after it heals.

use std::time::Duration;

use headcount_state::Time;

use super::Sample;
use super::sample::Aggregate;
use crate::simulation::Simulation;

/// Time between two samples of the views.
const STEP: Duration = Duration::from_millis(50);

/// A time in which the network was partitioned, or whole.
#[derive(Debug)]
struct Phase {
    parted: bool,
    /// Seconds until the views of each side were equal and right.
    right_s: Option<f64>,
    false_positives: u64,
}

#[derive(Debug)]
pub(super) struct Split(Vec<Phase>);

/// Runs until `ends`, and measures each phase.
pub(super) fn watch(simulation: &mut Simulation, ends: Time) -> Split {
    let is_parted = |simulation: &Simulation| simulation.world().network.sides().is_some();
    let accused = |simulation: &Simulation| {
        simulation.hooks().detection_counter.as_ref().map_or(0, |counter| counter.false_positives())
    };
    let mut phases = Vec::new();
    while simulation.now() < ends {
        let begun = simulation.now();
        let parted = is_parted(simulation);
        let before = accused(simulation);
        let mut right_s = None;
        while simulation.now() < ends && is_parted(simulation) == parted {
            simulation.run_for(STEP.min(ends.since(simulation.now())));
            if right_s.is_none() && is_parted(simulation) == parted && simulation.sample_views() {
                right_s = Some(simulation.now().since(begun).as_secs_f64());
            }
        }
        let false_positives = accused(simulation) - before;
        phases.push(Phase { parted, right_s, false_positives });
    }
    Split(phases)
}

impl Split {
    pub(super) fn fill_sample(&self, sample: &mut Sample) {
        let of = |parted| self.0.iter().filter(move |phase| phase.parted == parted);
        let right = |parted| of(parted).map(|phase| phase.right_s).collect();
        let healing: u64 = of(false).map(|phase| phase.false_positives).sum();
        sample.add_measures("settled_s", Aggregate::Mean, right(true));
        sample.add_measures("equal_views_s", Aggregate::Mean, right(false));
        sample.add_measures("equal_views_most_s", Aggregate::Most, right(false));
        sample.add_measure("healing_fp_per_run", Aggregate::Mean, healing as f64);
    }
}
