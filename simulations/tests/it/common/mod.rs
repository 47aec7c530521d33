//! Helpers for tests of whole clusters.

#![allow(dead_code, reason = "no test program needs all of them")]

use std::time::Duration;

use headcount_sim::{EventKind, ObservedEvent, Scenario, Simulation};

pub(crate) const SEC: Duration = Duration::from_secs(1);

/// A simulation with seed 1.
pub(crate) fn simulate(scenario: &Scenario) -> Simulation {
    Simulation::new(scenario, 1).unwrap_or_else(|error| panic!("{error}"))
}

/// Number of live members in the table of a node.
pub(crate) fn live(simulation: &Simulation, node: usize) -> usize {
    simulation.engine(node).map_or(0, |engine| engine.table().live_len())
}

/// All events of this kind at `observer`.
pub(crate) fn events(
    simulation: &Simulation,
    observer: usize,
    kind: EventKind,
) -> Vec<ObservedEvent> {
    let matches = |event: &&ObservedEvent| event.observer == observer && event.kind == kind;
    simulation.events().filter(matches).copied().collect()
}

/// Whether this tier runs a shipped scenario with this many seeds. The README's tests run only the
/// small scenarios, and CI runs all.
pub(crate) fn is_in_tier(scenario: &Scenario, seeds: usize) -> bool {
    let node_seconds = (scenario.nodes * seeds) as u64 * scenario.duration.as_secs();
    cfg!(feature = "system-tests") || node_seconds <= 2_000
}
