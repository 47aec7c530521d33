//! Measures how the keys of members spread, beside the targets. Each [`KeysMeasurement`] is one row
//! of the table that `headcount-lab keys` prints.
//!
//! Keys have 24 bytes, and values have 100 bytes.
//!
//! - `idle`: 100 nodes hold 100 keys each.
//! - `change`: single keys change in a cluster of 1,000 nodes.
//! - `map`: single entries change in a shared map with 1,000 entries of 1 KB, in a cluster of 100
//!   nodes.
//! - `newcomer`: a node joins 100 nodes that hold 10 MB in total. Bandwidth is unlimited.
//! - `cut` and `load` take several minutes each, and `load` needs 7 GB of memory.

mod change;
mod cut;
mod idle;
mod load;
mod newcomer;

use std::time::Duration;

use serde::Serialize;

use crate::checkers::Metrics;
use crate::experiments::common::simulate;
use crate::scenario::{Scenario, ScenarioError, Start, WriteFault};
use crate::simulation::Simulation;

/// The length of each key, and of its value.
const KEY_BYTES: usize = 24;
const VALUE_BYTES: usize = 100;

/// What is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeysMeasurement {
    /// The traffic of members that have keys and do nothing.
    Idle,
    /// Single changes in a calm cluster.
    Change,
    /// Single changes of a large shared map.
    Map,
    /// A node joins a cluster that has many keys.
    Newcomer,
    /// Keys change while the cluster is cut into halves.
    Cut,
    /// Members fail while others write all the time.
    Load,
}

/// A result beside its target.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct KeysFigure {
    /// What it is, with its unit.
    pub name: &'static str,
    /// `None`: the run ended before it was known.
    pub value: Option<f64>,
    /// The value should be at most this.
    pub target: Option<f64>,
}

impl KeysFigure {
    fn new(name: &'static str, value: impl Into<Option<f64>>) -> KeysFigure {
        KeysFigure { name, value: value.into(), target: None }
    }

    fn at_most(self, target: f64) -> KeysFigure {
        KeysFigure { target: Some(target), ..self }
    }
}

impl KeysMeasurement {
    /// All rows, in the order of the table.
    pub const ALL: [KeysMeasurement; 6] = [
        KeysMeasurement::Idle,
        KeysMeasurement::Change,
        KeysMeasurement::Map,
        KeysMeasurement::Newcomer,
        KeysMeasurement::Cut,
        KeysMeasurement::Load,
    ];

    /// Its name in lower case.
    pub const fn as_str(self) -> &'static str {
        match self {
            KeysMeasurement::Idle => "idle",
            KeysMeasurement::Change => "change",
            KeysMeasurement::Map => "map",
            KeysMeasurement::Newcomer => "newcomer",
            KeysMeasurement::Cut => "cut",
            KeysMeasurement::Load => "load",
        }
    }

    /// Runs the measurement. Every random number follows from `seed`.
    ///
    /// # Errors
    /// [`ScenarioError`] if the settings are invalid.
    pub fn run(self, seed: u64) -> Result<Vec<KeysFigure>, ScenarioError> {
        match self {
            KeysMeasurement::Idle => idle::measure(100, seed),
            KeysMeasurement::Change => change::measure(1_000, seed),
            KeysMeasurement::Map => change::measure_map(100, seed),
            KeysMeasurement::Newcomer => newcomer::measure(100, 10_000_000, seed),
            KeysMeasurement::Cut => cut::measure(1_000, seed),
            KeysMeasurement::Load => load::measure(50, seed),
        }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_clusters_meet_the_targets() {
        let rows = [
            idle::measure(10, 1),
            change::measure(10, 1),
            change::measure_map(10, 1),
            newcomer::measure(10, 100_000, 1),
            cut::measure(20, 1),
        ];
        for figure in rows.into_iter().flat_map(Result::unwrap) {
            let meets = |value| figure.target.is_none_or(|target| value <= target);
            assert!(figure.value.is_some_and(meets), "{figure:?}");
        }
    }
}
