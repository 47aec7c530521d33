//! The results of one run.

use crate::experiments::common::{SentTraffic, engines};
use crate::simulation::Simulation;

/// The results of one run.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Sample {
    /// Failures of healthy members, reported by any node: FP.
    pub false_positives: u64,
    /// Failures of healthy members, reported by healthy nodes: FP-.
    pub false_positives_at_healthy: u64,
    /// Number of healthy members that were declared failed.
    pub healthy_failed: u64,
    /// Number of nodes that detectors should find.
    pub victims: usize,
    /// For each detected one: seconds from the fault to the first report by a healthy node.
    pub first_s: Vec<f64>,
    /// For each one that all healthy nodes reported: seconds from the fault to the last report.
    pub full_s: Vec<f64>,
    /// Datagrams and stream frames since the fault.
    pub messages: u64,
    /// Bytes of these messages on the network.
    pub wire_bytes: u64,
    /// Running time since the fault, summed over all nodes, in seconds.
    pub node_s: f64,
    /// Virtual time in seconds.
    pub virtual_s: f64,
    /// Measures that only rows of its kind have.
    pub(super) own: Vec<KindMeasure>,
}

/// A measure that only rows of one kind have.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct KindMeasure {
    pub(super) name: &'static str,
    pub(super) aggregate: Aggregate,
    /// All values. `None` if the run ended before the value was known.
    pub(super) values: Vec<Option<f64>>,
}

/// How the values of many runs are combined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Aggregate {
    Sum,
    Mean,
    Most,
    P99,
}

impl Sample {
    /// A sample with the traffic of a simulation, and nothing else yet.
    pub(super) fn sent(simulation: &Simulation, sent: &SentTraffic) -> Sample {
        let nodes = &sent.nodes;
        let running = engines(simulation).count();
        Sample {
            messages: nodes.iter().map(|node| node.datagrams + node.frames).sum(),
            wire_bytes: nodes.iter().map(|node| node.wire_bytes()).sum(),
            node_s: sent.seconds * running as f64,
            virtual_s: simulation.now().as_secs_f64(),
            ..Sample::default()
        }
    }

    pub(super) fn add_measure(
        &mut self,
        name: &'static str,
        aggregate: Aggregate,
        value: impl Into<Option<f64>>,
    ) {
        self.add_measures(name, aggregate, vec![value.into()]);
    }

    pub(super) fn add_measures(
        &mut self,
        name: &'static str,
        aggregate: Aggregate,
        values: Vec<Option<f64>>,
    ) {
        self.own.push(KindMeasure { name, aggregate, values });
    }
}
