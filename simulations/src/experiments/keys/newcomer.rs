//! A node joins a cluster that has many keys.

use std::time::Duration;

use super::{KEY_BYTES, KeysFigure, VALUE_BYTES, cluster_with_keys, keys_sum};
use crate::checkers::Packets;
use crate::experiments::common::{SECOND, TrafficMeter, cluster_of, run_until, settling_time};
use crate::scenario::ScenarioError;

const STEP: Duration = Duration::from_millis(1);

pub(super) fn measure(
    nodes: usize,
    bytes: usize,
    seed: u64,
) -> Result<Vec<KeysFigure>, ScenarioError> {
    let keys = bytes / nodes / (KEY_BYTES + VALUE_BYTES);
    let mut simulation = cluster_with_keys(cluster_of(nodes), keys, seed)?;
    simulation.run_for(settling_time(nodes));
    let all = keys_sum(&simulation, 0);
    let sending = TrafficMeter::begin(&simulation);
    let newcomer = simulation.add_and_start();
    let took = run_until(&mut simulation, STEP, SECOND * 60, |simulation| {
        keys_sum(simulation, newcomer) == all
    });
    let sent = sending.sent(&simulation);
    let most = sent.nodes[..newcomer].iter().map(Packets::wire_bytes).max();
    Ok(vec![
        KeysFigure::new("has all keys after, s", took).at_most(2.0),
        KeysFigure::new("most MB from one member", most.map(|bytes| bytes as f64 / 1e6))
            .at_most(1.5),
    ])
}
