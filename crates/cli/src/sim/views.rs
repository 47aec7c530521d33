//! Reads the views of simulated nodes. Reading changes nothing in a run.

use std::collections::{BTreeMap, BTreeSet};

use headcount::Member;
use headcount_sim::Simulation;

use crate::assessment::{Convergence, Evidence, Seen, Views};

/// If the distinct tables outnumber both this limit and the sides of the network, the check does
/// not read them.
const TABLES_READ_MAX: usize = 16;

/// Whether the current views of all nodes agree. Cheap while many views differ.
pub(super) fn convergence(simulation: &Simulation) -> Convergence {
    let running = (0..simulation.len()).filter_map(|node| Some((node, simulation.engine(node)?)));
    let (sides, tables): (BTreeSet<usize>, BTreeSet<u64>) = running
        .map(|(node, engine)| (simulation.side(node), engine.table().summary().sync))
        .unzip();
    Convergence::of(match tables.len() {
        views if views > TABLES_READ_MAX.max(sides.len()) => {
            Evidence { views, ..Evidence::default() }
        }
        _ => of(simulation).evidence(),
    })
}

/// The views of all nodes now.
pub(super) fn of(simulation: &Simulation) -> Views {
    let mut views = Views::default();
    let mut names = BTreeSet::new();
    // Each different table is read once.
    let mut holders: BTreeMap<Result<Fingerprint, usize>, (usize, Vec<&str>)> = BTreeMap::new();
    let labels = (0..simulation.len()).filter_map(|node| Some((node, simulation.label(node)?)));
    let (running, stopped): (Vec<_>, Vec<_>) =
        labels.partition(|(node, _)| simulation.engine(*node).is_some());
    for (node, label) in running {
        // `n3#2` speaks for the member n3 unless the first process of that name runs too.
        let name = member_name(label);
        let name = if names.insert(name) { name } else { label };
        views.set_side(name, simulation.side(node));
        let table = fingerprint_with_reach(simulation, node).ok_or(node);
        holders.entry(table).or_insert((node, Vec::new())).1.push(name);
    }
    for (node, observers) in holders.into_values() {
        views.add_shared(observers, members(simulation, node).iter().map(Seen::from));
    }
    for (_, label) in stopped.into_iter().filter(|(_, label)| !names.contains(label)) {
        views.add_silent(label, "not running");
    }
    views
}

/// The name of the member that the node with this label runs.
pub(super) fn member_name(label: &str) -> &str {
    label.split_once('#').map_or(label, |(name, _)| name)
}

/// The members that a node lists. Empty if it does not run.
pub(super) fn members(simulation: &Simulation, node: usize) -> Vec<Member> {
    simulation.engine(node).into_iter().flat_map(|engine| engine.members()).collect()
}

/// The hashes of the live and of the dead records in a table.
pub(super) type Fingerprint = [u64; 2];

/// Equal fingerprints mean equal views. `None` if the node does not run, or while it verifies a
/// failure: it then shows that member as suspect, although its table does not.
pub(super) fn fingerprint(simulation: &Simulation, node: usize) -> Option<Fingerprint> {
    let engine = simulation.engine(node)?;
    let verifies = engine.occupancy().iter().any(|it| it.name == "verifications" && it.len > 0);
    let summary = engine.table().summary();
    (!verifies).then_some([summary.sync, summary.dead])
}

/// As [`fingerprint`], and also `None` if the node cannot reach some members, which its table does
/// not show.
pub(super) fn fingerprint_with_reach(simulation: &Simulation, node: usize) -> Option<Fingerprint> {
    let engine = simulation.engine(node)?;
    let reaches_all =
        !engine.is_isolated() && engine.table().own_attributes().unreachable.is_empty();
    fingerprint(simulation, node).filter(|_| reaches_all)
}
