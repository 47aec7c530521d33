//! One node joins a settled cluster.

use std::time::Duration;

use super::Measured;
use crate::experiments::common::{
    SECOND, TrafficMeter, cluster_of, engines, run_until, settled_cluster, settling_time,
};
use crate::experiments::measures::{Measures, reached};
use crate::scenario::Fault;
use crate::util::sorted;

const STEP: Duration = Duration::from_millis(5);

const LONGEST_WAIT: Duration = Duration::from_secs(120);

pub(super) fn measure(size: usize, seed: u64) -> Measured {
    let at = settling_time(size);
    let scenario = cluster_of(size - 1).fault(Fault::Join { at, count: 1 });
    // Stop right before it joins.
    let mut simulation = settled_cluster(scenario, at - Duration::from_micros(1), seed)?;

    let newcomer = size - 1;
    let sending = TrafficMeter::begin(&simulation);
    let mut knows_all = None;
    let mut known_by = vec![None; size];
    let begun = simulation.now();

    let known = run_until(&mut simulation, STEP, LONGEST_WAIT, |simulation| {
        let passed = simulation.now().since(begun).as_secs_f64();
        let mut all = true;
        for (engine, known) in engines(simulation).zip(&mut known_by) {
            let knows = engine.table().live_len() == size;
            all &= knows;
            if knows && known.is_none() {
                *known = Some(passed);
            }
        }
        knows_all = known_by[newcomer];
        all
    });

    let delays = sorted(known_by[..newcomer].iter().flatten().copied());
    simulation.run_for(SECOND);
    let sent = sending.sent(&simulation);

    let mut measures = Measures::default();
    measures.add("newcomer_knows_all_s", knows_all);
    measures.add("known_by_50_s", reached(&delays, 0.5, newcomer));
    measures.add("known_by_99_s", reached(&delays, 0.99, newcomer));
    measures.add("known_by_all_s", known);
    measures.add("newcomer_bytes", sent.nodes[newcomer].wire_bytes() as f64);
    measures.add("max_node_bytes", sent.bytes().last().copied());
    Ok((measures, simulation.now().as_secs_f64()))
}
