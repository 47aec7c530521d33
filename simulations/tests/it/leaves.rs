//! Members that leave together while others replace them.

use std::time::Duration;

use headcount_sim::{Fault, Scenario, Simulation, Targets};

use crate::common::SEC;

/// `old` members leave at once, this long after a newcomer has started. Returns the number of
/// failure events.
fn failures(old: usize, after: Duration, seed: u64) -> f64 {
    let all = format!("n0-n{}", old - 1);
    let scenario = Scenario::new("redeployment", old, 40 * SEC)
        .fault(Fault::Join { at: 10 * SEC, count: 1 })
        .fault(Fault::leave(10 * SEC + after, Targets::nodes(&[&all])));
    Simulation::new(&scenario, seed).expect("a valid scenario").run().metrics["failed_events"]
}

#[test]
fn a_newcomer_reports_no_failure_when_all_its_peers_leave() {
    for (old, seeds) in [(2, 10), (3, 10), (8, 5), (30, 2)] {
        for after_ms in [3, 5, 7, 20, 100, 300] {
            for seed in 0..seeds {
                let failures = failures(old, Duration::from_millis(after_ms), seed);
                assert_eq!(failures, 0.0, "{old} leave after {after_ms} ms, seed {seed}");
            }
        }
    }
}

#[test]
fn a_whole_cluster_leaves_within_two_periods() {
    for nodes in [3, 30] {
        let all = Targets::nodes(&[&format!("n0-n{}", nodes - 1)]);
        let scenario =
            Scenario::new("shutdown", nodes, 40 * SEC).fault(Fault::leave(10 * SEC, all));
        let mut simulation = Simulation::new(&scenario, 1).unwrap();
        simulation.run_for(12 * SEC);
        assert!((0..nodes).all(|node| simulation.engine(node).is_none()), "{nodes} nodes");
    }
}
