//! Two halves heal after a partition that outlasted all tombstones.

use std::time::Duration;

use super::Measured;
use crate::experiments::common::{
    TrafficMeter, all_equal, all_know, cluster_of, run_until, settled_cluster, settling_time, sync,
    view,
};
use crate::experiments::measures::Measures;

/// Length of the partition. Tombstones are kept for five minutes.
const APART: Duration = Duration::from_secs(600);

const STEP: Duration = Duration::from_millis(100);

const LONGEST_WAIT: Duration = Duration::from_secs(600);

pub(super) fn measure(size: usize, seed: u64) -> Measured {
    let mut simulation = settled_cluster(cluster_of(size), settling_time(size), seed)?;
    let half: Vec<usize> = (0..size / 2).collect();
    let apart = TrafficMeter::begin(&simulation);
    simulation.partition(&[&half]);
    simulation.run_for(APART);
    let apart = apart.sent(&simulation);
    let parted = (0..size).filter_map(|node| {
        let own_side = if node < size / 2 { size / 2 } else { size - size / 2 };
        Some(simulation.engine(node)?.table().live_len() == own_side)
    });
    let parted = parted.filter(|right| *right).count() as f64 / size as f64;

    simulation.heal();
    let healed = simulation.now();
    let sending = TrafficMeter::begin(&simulation);
    let views = run_until(&mut simulation, STEP, LONGEST_WAIT, |simulation| {
        all_know(simulation, size) && all_equal(simulation, view)
    });
    let sent = sending.sent(&simulation);
    let tables =
        run_until(&mut simulation, STEP, LONGEST_WAIT, |simulation| all_equal(simulation, sync));
    let tables = tables.map(|_| simulation.now().since(healed).as_secs_f64());
    let false_failures = simulation.report().metrics.get("false_failures").copied();
    let mut measures = Measures::default();
    measures.add("split_views_share", parted);
    measures.add("equal_views_s", views);
    measures.add("equal_tables_s", tables);
    measures.add("false_failures", false_failures);
    measures.add("healing_bytes_per_node", sent.bytes_per_node());
    measures.add("healing_max_node_bytes", sent.bytes().last().copied());
    measures.add("apart_bytes_per_node_s", apart.bytes_per_node_s());
    Ok((measures, simulation.now().as_secs_f64()))
}
