//! Single changes in a calm cluster.

use super::{KeysFigure, cluster_with_keys, key_metrics, write};
use crate::experiments::common::{SECOND, cluster_of, settling_time};
use crate::scenario::{ScenarioError, WriteFault};
use crate::simulation::Simulation;
use crate::util::random::Random;

const CHANGES: u64 = 10;

/// The entries of the shared map, and the length of each.
const ENTRIES: usize = 1_000;
const ENTRY_BYTES: usize = 1_000;

pub(super) fn measure(nodes: usize, seed: u64) -> Result<Vec<KeysFigure>, ScenarioError> {
    let mut simulation = cluster_with_keys(cluster_of(nodes), 1, seed)?;
    simulation.run_for(settling_time(nodes));
    let copies = change(&mut simulation, &write(1, 1), seed);
    let metrics = key_metrics(&simulation);
    Ok(vec![
        KeysFigure::new("median delay, s", metrics["keys_delay_p50_s"]).at_most(0.5),
        KeysFigure::new("p99.9 of delays, s", metrics["keys_delay_p999_s"]).at_most(1.5),
        copies,
    ])
}

/// Single changes of a shared map.
pub(super) fn measure_map(nodes: usize, seed: u64) -> Result<Vec<KeysFigure>, ScenarioError> {
    let mut simulation = cluster_with_keys(cluster_of(nodes), 0, seed)?;
    let entry = WriteFault { bytes: ENTRY_BYTES, shared: true, ..write(ENTRIES, 1) };
    simulation.write_keys(0, &WriteFault { batch: ENTRIES, ..entry.clone() }, 1);
    simulation.run_for(settling_time(nodes));
    Ok(vec![change(&mut simulation, &entry, seed)])
}

/// Lets random nodes write, one after another. Returns how many copies of a change each node gets.
fn change(simulation: &mut Simulation, write: &WriteFault, seed: u64) -> KeysFigure {
    let nodes = simulation.len();
    let mut random = Random::new(seed, "keys change");
    let before = key_metrics(simulation)["keys_changes_sent"];
    for number in 2..2 + CHANGES {
        simulation.write_keys(random.below(nodes), write, number);
        simulation.run_for(SECOND * 5);
    }
    let copies = key_metrics(simulation)["keys_changes_sent"] - before;
    KeysFigure::new("copies a node", copies / (CHANGES * nodes as u64) as f64).at_most(5.0)
}
