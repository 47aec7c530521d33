//! Tests how fast the keys of members spread in small clusters, and at what cost.

mod change;
mod cut;
mod idle;
mod newcomer;

use std::time::Duration;

use crate::checkers::Metrics;
use crate::experiments::common::simulate;
use crate::scenario::{Scenario, ScenarioError, Start, WriteFault};
use crate::simulation::Simulation;

/// The length of each key, and of its value.
const KEY_BYTES: usize = 24;
const VALUE_BYTES: usize = 100;

/// A result beside its target.
struct KeysFigure {
    /// What it is, with its unit.
    name: &'static str,
    /// `None`: the run ended before it was known.
    value: Option<f64>,
    /// The value should be at most this.
    target: Option<f64>,
}

impl KeysFigure {
    fn new(name: &'static str, value: impl Into<Option<f64>>) -> KeysFigure {
        KeysFigure { name, value: value.into(), target: None }
    }

    fn at_most(self, target: f64) -> KeysFigure {
        KeysFigure { target: Some(target), ..self }
    }
}

/// A cluster whose members know each other and this many keys of each.
fn cluster_with_keys(
    scenario: Scenario,
    keys: usize,
    seed: u64,
) -> Result<Simulation, ScenarioError> {
    let known = Start { known: true, ..Start::default() };
    let mut simulation = simulate(&scenario.start(known), seed)?;
    simulation.use_keys();
    simulation.run_for(Duration::ZERO);
    for node in 0..simulation.len() {
        for number in 1..=keys as u64 {
            simulation.write_keys(node, &write(keys, 1), number);
        }
    }
    simulation.share_keys();
    Ok(simulation)
}

/// A write that changes `batch` of a node's keys.
fn write(keys: usize, batch: usize) -> WriteFault {
    WriteFault { keys, batch, bytes: VALUE_BYTES, ..WriteFault::default() }
}

/// The figures of the checker so far.
fn key_metrics(simulation: &Simulation) -> Metrics {
    let mut metrics = Metrics::new();
    simulation.world().checkers.keys.finish(simulation.now(), &mut metrics);
    metrics
}

/// A hash of all keys that a node holds.
fn keys_sum(simulation: &Simulation, node: usize) -> Option<u32> {
    Some(simulation.world().nodes[node].running.as_ref()?.store.as_ref()?.sum())
}

#[test]
fn small_clusters_meet_the_targets() {
    let rows = [
        idle::measure(10, 1),
        change::measure(10, 1),
        change::measure_map(10, 1),
        newcomer::measure(10, 100_000, 1),
        cut::measure(20, 1),
    ];
    for KeysFigure { name, value, target } in rows.into_iter().flat_map(Result::unwrap) {
        let meets = |value| target.is_none_or(|target| value <= target);
        assert!(value.is_some_and(meets), "{name}: {value:?}, at most {target:?}");
    }
}
