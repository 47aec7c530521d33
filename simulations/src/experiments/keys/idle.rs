//! The traffic of a cluster whose keys do not change.

use super::{KeysFigure, cluster_with_keys};
use crate::experiments::common::{SECOND, TrafficMeter, cluster_of, settling_time};
use crate::scenario::ScenarioError;

const KEYS: usize = 100;

pub(super) fn measure(nodes: usize, seed: u64) -> Result<Vec<KeysFigure>, ScenarioError> {
    let mut rates = [0.0; 2];
    for (rate, keys) in rates.iter_mut().zip([0, KEYS]) {
        let mut simulation = cluster_with_keys(cluster_of(nodes), keys, seed)?;
        simulation.run_for(settling_time(nodes));
        let sending = TrafficMeter::begin(&simulation);
        simulation.run_for(SECOND * 300);
        *rate = sending.sent(&simulation).bytes_per_node_s();
    }
    let [without, with] = rates;
    Ok(vec![
        KeysFigure::new("bytes a node and second without keys", without),
        KeysFigure::new("more bytes a node and second with keys", with - without).at_most(15.0),
    ])
}
