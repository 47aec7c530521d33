//! Compares the failure detectors. Each [`DetectionMeasurement`] is one row of the tables that
//! `headcount-lab detect` prints, once per detector. `docs/measurements/detection.md` has the
//! results.
//!
//! ```text
//! DetectionMeasurement --runs--> Run --of one detector--> Sample --many of them--> DetectionRow
//! ```
//! All detectors run the same scenarios with the same seeds. [`Run::scenario`] can be saved and run
//! by itself.
//!
//! Most rows are based on three runs. Crashes and partitions with up to 200 nodes are based on 30.
//! For a zone outage, the median and the 99th percentile are those of the dead hosts.
//!
//! The period is 1 s, and each detector has its default timeouts. Those of `swim` and `lifeguard`
//! are longer, and grow with the cluster, so read the detection times together with the false
//! failures. These two detectors tolerate a stall of 12 s among 128 nodes. They also keep a member
//! that alternates between 5 s connected and 5 s disconnected (`toggle-5s`), whereas `observers`
//! declares that member failed again and again, and damps it.

mod counter;
mod grid;
mod incident;
mod names;
mod roles;
mod row;
mod sample;
mod scenarios;
mod split;

use std::time::Duration;

use headcount_state::Time;
use headcount_swim::Detector;

use crate::experiments::calibration::{Cell, Model, Tuning};
use crate::experiments::common::{TrafficMeter, simulate};
use crate::scenario::{Scenario, ScenarioError};

pub use crate::experiments::measures::Measures;
pub(crate) use counter::DetectionCounter;
pub use incident::Incident;
pub use row::{DetectionRow, pool};
use sample::Aggregate;
pub use sample::Sample;
use scenarios::{BEGINS, SETTLES};

/// One row: what happens, and the size of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DetectionMeasurement {
    /// What happens.
    pub kind: Incident,
    /// Number of nodes.
    pub nodes: usize,
}

/// Settings of all measurements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Conditions {
    /// How nodes freeze.
    pub model: Model,
    /// Run long rows in full, not just an affordable part.
    pub large: bool,
    /// Run only every n-th cell of the Interval grid. Each seed gets others.
    pub every: usize,
    /// Detection time of the observers. `None`: the default.
    pub detection_time: Option<Duration>,
}

impl Default for Conditions {
    fn default() -> Conditions {
        Conditions { model: Model::MEMBERLIST, large: false, every: 11, detection_time: None }
    }
}

/// One run of a row.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Run {
    /// The row.
    pub measurement: DetectionMeasurement,
    /// The seed of all random numbers.
    pub seed: u64,
    /// The cell, for rows that are grids.
    cell: Option<Cell>,
    conditions: Conditions,
}

/// All rows, in the order of the tables. The largest ones only with `large`.
pub fn measurements(large: bool) -> Vec<DetectionMeasurement> {
    let mut all = Vec::new();
    let mut add = |kind, nodes: &[usize]| {
        all.extend(nodes.iter().map(|nodes| DetectionMeasurement { kind, nodes: *nodes }));
    };

    add(Incident::Crash(1), &[128, 1_000]);
    add(Incident::Crash(100), &[1_000]);
    // A zone outage: a third or half of the hosts.
    for (victims, nodes) in [(33, 100), (50, 100), (120, 240), (333, 1_000), (500, 1_000)] {
        add(Incident::Crash(victims), &[nodes]);
    }
    if large {
        add(Incident::Crash(1_000), &[10_000]);
    }
    add(Incident::Kill, &[128]);
    for percent in [0, 5] {
        add(Incident::FirstProbe(percent), &[128, 1_000]);
    }

    add(Incident::Pause(3_500), &[50]);
    add(Incident::Freeze(4), &[128]);
    add(Incident::Freeze(16), &[128]);

    add(Incident::GrayIn(2), &[100]);
    add(Incident::GrayIn(10), &[1_000]);
    add(Incident::GrayOut(2), &[100]);
    add(Incident::GrayOut(10), &[1_000]);
    add(Incident::FlipFlop(2), &[100]);
    add(Incident::Toggle(5_000), &[50]);
    add(Incident::Deaf, &[50]);

    add(Incident::Loss(25), &[100]);
    add(Incident::Loss(40), &[100]);
    add(Incident::Cut(10), &[20]);
    add(Incident::Cut(2), &[20]);
    add(Incident::Cut(33), &[100]);
    add(Incident::FlappingCut, &[20]);
    add(Incident::OneSidedHalf, &[50]);

    add(Incident::Interval, &[crate::experiments::calibration::NODES]);
    add(Incident::Threshold, &[crate::experiments::calibration::NODES]);
    all
}

impl DetectionMeasurement {
    /// The runs for one seed. Rows whose runs are short and random get ten runs, each with its own
    /// seed. A grid gets one run per cell.
    pub fn runs(&self, seed: u64, conditions: Conditions) -> Vec<Run> {
        let run = |seed, cell| Run { measurement: *self, seed, cell, conditions };
        if let Some(experiment) = self.kind.experiment() {
            let cells = grid::cells(experiment, seed, conditions.every);
            return cells.into_iter().map(|cell| run(seed, Some(cell))).collect();
        }
        let each = self.kind.runs_a_seed(self.nodes);
        (seed * each..(seed + 1) * each).map(|seed| run(seed, None)).collect()
    }
}

impl Run {
    /// The scenario of the run.
    pub fn scenario(&self, detector: Detector) -> Scenario {
        let Run { measurement, seed, cell, conditions } = *self;
        match (measurement.kind.experiment(), cell) {
            (Some(experiment), Some(cell)) => {
                let tuning = Tuning::of(detector, conditions.detection_time);
                crate::experiments::calibration::scenario(
                    experiment,
                    cell,
                    tuning,
                    conditions.model,
                )
            }
            _ => {
                let mut scenario = measurement.scenario(detector, conditions, seed);
                if detector == Detector::Observers {
                    scenario.engine.detection_time = conditions.detection_time;
                }
                scenario
            }
        }
    }

    /// Runs it.
    ///
    /// # Errors
    /// [`ScenarioError`] if the settings are invalid.
    pub fn play(&self, detector: Detector) -> Result<Sample, ScenarioError> {
        let Run { measurement: DetectionMeasurement { kind, nodes }, seed, cell, conditions } =
            *self;
        if let (Some(experiment), Some(cell)) = (kind.experiment(), cell) {
            let tuning = Tuning::of(detector, conditions.detection_time);
            return grid::sample(experiment, cell, tuning, conditions.model, seed);
        }

        let scenario = self.scenario(detector);
        let begins = scenario.faults.iter().map(|fault| fault.at()).min().unwrap_or(BEGINS);
        let (begins, ends) = (Time::ZERO + begins, Time::ZERO + scenario.duration);
        let mut simulation = simulate(&scenario, seed)?;
        simulation.hooks_mut().detection_counter =
            Some(Box::new(DetectionCounter::new(begins, kind.roles(nodes), nodes)));

        simulation.run_until(Time::ZERO + SETTLES);
        let calm = TrafficMeter::begin(&simulation);
        simulation.run_until(begins);
        let calm = calm.sent(&simulation);
        let sending = TrafficMeter::begin(&simulation);
        let split = kind.splits().then(|| split::watch(&mut simulation, ends));
        simulation.run_until(ends);
        let sent = sending.sent(&simulation);

        let faulty = simulation.faulted().len();
        let Some(counter) = simulation.hooks_mut().detection_counter.take() else {
            unreachable!("it was put there")
        };
        let mut sample = Sample::sent(&simulation, &sent);
        counter.fill_sample(kind, faulty, &mut sample);
        match split {
            Some(split) => split.fill_sample(&mut sample),
            None if kind == Incident::Deaf => {
                let ratio = sent.bytes_per_node_s() / calm.bytes_per_node_s();
                sample.add_measure("traffic_by_calm", Aggregate::Mean, ratio);
            }
            None => {}
        }
        Ok(sample)
    }
}
