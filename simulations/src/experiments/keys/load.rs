//! Members fail while others write all the time.

use std::time::Duration;

use super::{KeysFigure, cluster_with_keys, key_metrics, write};
use crate::experiments::common::{SECOND, cluster_of, settling_time};
use crate::experiments::measures::reached;
use crate::record::EventKind;
use crate::scenario::{ScenarioError, SlowFault};
use crate::simulation::Simulation;
use crate::util::sorted;

/// 2 MB of keys and values.
const KEYS: usize = 16_000;

const CHANGES_PER_S: u32 = 10_000;

/// Processor time of each datagram, segment and timer.
const WORK: Duration = Duration::from_micros(20);

/// Time between two failures.
const GAP: Duration = SECOND;

/// The result of one run.
struct Run {
    /// How long each failure took to reach each node.
    detected_s: Vec<f64>,
    pairs: usize,
    false_failures: f64,
    delay_p99_s: f64,
}

pub(super) fn measure(nodes: usize, seed: u64) -> Result<Vec<KeysFigure>, ScenarioError> {
    let [without, with] = [play(nodes, 0, seed)?, play(nodes, CHANGES_PER_S, seed)?];
    let p99 = |run: &Run| reached(&run.detected_s, 0.99, run.pairs);
    let [detected, detected_with] = [p99(&without), p99(&with)];
    let by = detected.zip(detected_with).map(|(without, with)| with / without);
    let more = with.false_failures - without.false_failures;
    Ok(vec![
        KeysFigure::new("p99 of detection without writes, s", detected),
        KeysFigure::new("p99 of detection with writes, s", detected_with),
        KeysFigure::new("p99 with writes by that without", by).at_most(1.05),
        KeysFigure::new("more false failures", more).at_most(0.0),
        KeysFigure::new("p99 delay of changes, s", with.delay_p99_s).at_most(2.0),
    ])
}

fn play(nodes: usize, changes_per_s: u32, seed: u64) -> Result<Run, ScenarioError> {
    let mut simulation = cluster_with_keys(cluster_of(nodes), KEYS, seed)?;
    simulation.keep_events(2_000_000);
    let slow = SlowFault::new(Duration::ZERO, &[], WORK);
    for node in 0..nodes {
        simulation.slow_down(0, node, &slow);
    }
    simulation.run_for(settling_time(nodes));

    let mut number = KEYS as u64;
    let mut killed = Vec::new();
    // A fifth of the nodes fail, one after another.
    for victim in 0..nodes / 5 {
        write_for(&mut simulation, victim..nodes, changes_per_s, GAP, &mut number);
        killed.push((simulation.world().nodes[victim].name.id(), simulation.now()));
        simulation.kill(victim, victim % 2 == 0);
    }
    write_for(&mut simulation, killed.len()..nodes, changes_per_s, SECOND * 8, &mut number);

    let detected = simulation.events().filter_map(|event| {
        let (_, at) = killed.iter().find(|(id, _)| event.subject == Some(*id))?;
        let counts = event.kind == EventKind::Failed && event.observer >= killed.len();
        counts.then(|| event.at.since(*at).as_secs_f64())
    });
    let detected_s = sorted(detected);
    let false_failures = simulation.report().metrics["false_failures"];
    let delay_p99_s = key_metrics(&simulation)["keys_delay_p99_s"];

    Ok(Run {
        detected_s,
        pairs: killed.len() * (nodes - killed.len()),
        false_failures,
        delay_p99_s,
    })
}

/// Lets these nodes change keys in turn, one at a time.
fn write_for(
    simulation: &mut Simulation,
    nodes: std::ops::Range<usize>,
    changes_per_s: u32,
    lasts: Duration,
    number: &mut u64,
) {
    let end = simulation.now() + lasts;
    while changes_per_s > 0 && simulation.now() < end {
        simulation.run_for(SECOND / changes_per_s);
        *number += 1;
        let writer = nodes.start + *number as usize % nodes.len();
        simulation.write_keys(writer, &write(KEYS, 1), *number);
    }
    simulation.run_until(end);
}
