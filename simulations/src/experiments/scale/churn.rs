//! Continuous attribute changes at random nodes.

use std::time::Duration;

use super::Measured;
use crate::experiments::common::{
    SECOND, TrafficMeter, all_equal, cluster_of, new_tag, run_until, settled_cluster,
    settling_time, sync, view,
};
use crate::experiments::measures::{Measures, reached};
use crate::util::random::Random;
use crate::util::sorted;

/// Duration of the changes, in seconds.
const LASTS_S: u64 = 20;

/// Time between two comparisons of all tables.
const STEP: Duration = Duration::from_millis(50);

/// Longest wait for equal tables.
const LONGEST_WAIT: Duration = Duration::from_secs(300);

pub(super) fn measure(size: usize, rate: u32, seed: u64) -> Measured {
    let mut simulation = settled_cluster(cluster_of(size), settling_time(size), seed)?;
    simulation.watch_changes();

    let begun = simulation.now();
    let sending = TrafficMeter::begin(&simulation);
    let mut rng = Random::new(seed, "scale churn");
    let change = new_tag();
    let changes = LASTS_S * u64::from(rate);
    let (mut samples, mut views, mut tables) = (0_u32, 0_u32, 0_u32);
    let mut next_sample = begun + STEP;

    for number in 0..changes {
        let at = begun + Duration::from_micros(number * 1_000_000 / u64::from(rate));
        while next_sample <= at {
            simulation.run_until(next_sample);
            simulation.search_for_changes();
            samples += 1;
            views += u32::from(all_equal(&simulation, view));
            tables += u32::from(all_equal(&simulation, sync));
            next_sample += STEP;
        }
        simulation.run_until(at);
        simulation.change_attributes(rng.below(size), &change, number);
    }

    let last = simulation.now();
    simulation.run_until(begun + SECOND * LASTS_S as u32);
    let sent = sending.sent(&simulation);
    let waited = simulation.now().since(last).as_secs_f64();
    let equal = run_until(&mut simulation, STEP, LONGEST_WAIT, |simulation| {
        simulation.search_for_changes();
        all_equal(simulation, sync)
    });
    // Catches late copies and late arrivals of the last changes.
    run_until(&mut simulation, STEP, SECOND * 5, |simulation| {
        simulation.search_for_changes();
        false
    });

    let watched = simulation.watched_changes();
    let delays = sorted(watched.iter().flat_map(|change| change.delays_s()));
    let pairs = watched.len() * size;
    let within = |bound| delays.partition_point(|delay| *delay <= bound) as f64 / pairs as f64;
    let copies: u64 = watched.iter().map(|change| change.copies).sum();
    let share = |count: u32| f64::from(count) / f64::from(samples.max(1));

    let mut measures = Measures::default();
    measures.add("bytes_per_node_s", sent.bytes_per_node_s());
    measures.add("max_node_bytes_per_s", sent.bytes().last().map(|most| most / sent.seconds));
    measures.add("frames_per_node_s", sent.mean_per_s(|node| node.frames));
    measures.add("copies_per_node", copies as f64 / pairs as f64);
    measures.add("known_1s_share", within(1.0));
    measures.add("known_2s_share", within(2.0));
    measures.add("known_50_s", reached(&delays, 0.5, pairs));
    measures.add("known_99_s", reached(&delays, 0.99, pairs));
    measures.add("equal_views_share", share(views));
    measures.add("equal_tables_share", share(tables));
    measures.add("equal_after_s", equal.map(|seconds| seconds + waited));
    Ok((measures, simulation.now().as_secs_f64()))
}
