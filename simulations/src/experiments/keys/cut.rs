//! Keys change while the cluster is cut into halves.

use std::time::Duration;

use super::{KEY_BYTES, KeysFigure, VALUE_BYTES, cluster_with_keys, keys_sum, write};
use crate::experiments::common::{
    SECOND, all_equal, all_know, cluster_of, run_until, settling_time, view,
};
use crate::scenario::ScenarioError;

/// The keys of each member.
const KEYS: usize = 100;

/// One in `WRITER_EVERY` members changes `CHANGED` of its keys.
const WRITER_EVERY: usize = 10;
const CHANGED: usize = 30;

const APART: Duration = Duration::from_secs(600);

const STEP: Duration = Duration::from_millis(50);

pub(super) fn measure(nodes: usize, seed: u64) -> Result<Vec<KeysFigure>, ScenarioError> {
    let mut simulation = cluster_with_keys(cluster_of(nodes), KEYS, seed)?;
    simulation.run_for(settling_time(nodes));
    simulation.partition(&[&(0..nodes / 2).collect::<Vec<usize>>()]);
    simulation.run_for(APART / 2);
    for node in (0..nodes).step_by(WRITER_EVERY) {
        simulation.write_keys(node, &write(KEYS, CHANGED), 2);
    }
    simulation.run_for(APART / 2);

    simulation.heal();
    let before = simulation.world().checkers.keys.received_bytes();
    let views = run_until(&mut simulation, STEP, SECOND * 60, |simulation| {
        all_know(simulation, nodes) && all_equal(simulation, view)
    });
    let keys = run_until(&mut simulation, STEP, SECOND * 60, |simulation| {
        let first = keys_sum(simulation, 0);
        (1..nodes).all(|node| keys_sum(simulation, node) == first)
    });
    let after = simulation.world().checkers.keys.received_bytes();
    let received = || after.iter().zip(&before).map(|(after, before)| (after - before) as f64);
    // Each node lacks what the other half has changed.
    let changed = nodes / 2 / WRITER_EVERY * CHANGED * (KEY_BYTES + VALUE_BYTES);
    let mean = received().sum::<f64>() / nodes as f64 / changed as f64;
    let most = received().fold(0.0, f64::max) / changed as f64;
    Ok(vec![
        KeysFigure::new("views are equal after, s", views),
        KeysFigure::new("keys are equal after views, s", keys.filter(|_| views.is_some()))
            .at_most(5.0),
        KeysFigure::new("received bytes by changed ones, mean", mean),
        KeysFigure::new("received bytes by changed ones, most", most).at_most(3.0),
    ])
}
