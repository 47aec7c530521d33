//! Compares the failure detectors. Each [`DetectionMeasurement`] is one row of the tables that
//! `headcount-lab detect` prints, once per detector. `docs/measurements/detection.md` explains them.
//!
//! ```text
//! DetectionMeasurement --runs--> Run --of one detector--> Sample --many of them--> DetectionRow
//! ```
//! All detectors run the same scenarios with the same seeds. [`Run::scenario`] can be saved and run
//! by itself.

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
    /// # Errors [`ScenarioError`] if the settings are invalid.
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

#[cfg(test)]
mod tests {
    use super::*;

    fn row(name: &str, detector: Detector) -> DetectionRow {
        let measurement = DetectionMeasurement::named(name).unwrap();
        let runs = measurement.runs(1, Conditions::default());
        let samples: Vec<Sample> = runs.iter().map(|run| run.play(detector).unwrap()).collect();
        pool(measurement, detector, &samples)
    }

    fn for_each_detector(name: &str, check: impl Fn(&DetectionRow)) {
        Detector::ALL.into_iter().for_each(|detector| check(&row(name, detector)));
    }

    fn get(row: &DetectionRow, name: &str) -> f64 {
        row.measures.get(name).unwrap_or_else(|| panic!("{name} of {row:?}"))
    }

    #[test]
    fn a_crash_is_known_to_one_before_all_and_causes_no_false_positives() {
        for name in ["crash-1-of-10", "kill-10"] {
            for_each_detector(name, |row| {
                assert_eq!(row.runs, 10, "{row:?}");
                assert_eq!(get(row, "fp_per_run"), 0.0, "{row:?}");
                let has_will = name == "kill-10" && row.detector == "observers";
                let expected = if has_will { 0.001..0.02 } else { 0.5..30.0 };
                assert!(expected.contains(&get(row, "first_median_s")), "{row:?}");
                assert!(get(row, "full_median_s") >= get(row, "first_median_s"), "{row:?}");
                assert!(get(row, "full_p99_s") >= get(row, "full_median_s"), "{row:?}");
                assert!((1.0..10.0).contains(&get(row, "messages_per_node_s")), "{row:?}");
                assert!(get(row, "bytes_per_node_s") > 60.0, "{row:?}");
            });
        }
    }

    #[test]
    fn crashed_nodes_are_pinged_within_a_few_periods() {
        for_each_detector("first-probe-60", |row| {
            assert_eq!(get(row, "crashes"), 20.0, "{row:?}");
            let (mean, p99) = (get(row, "first_ping_mean_t"), get(row, "first_ping_p99_t"));
            assert!(mean > 0.2 && mean < 3.0 && p99 >= mean, "{row:?}");
        });
    }

    #[test]
    fn long_cuts_cause_failures_and_short_pauses_do_not() {
        for_each_detector("toggle-40s", |row| {
            assert!(get(row, "transitions") > 1.0, "{row:?}");
        });
        for_each_detector("pause-1s", |row| {
            assert_eq!((get(row, "tries"), get(row, "failed")), (40.0, 0.0), "{row:?}");
        });
    }

    #[test]
    fn views_converge_on_both_sides_of_a_cut_and_after_it() {
        for_each_detector("cut-3-5", |row| {
            assert!(get(row, "settled_s") > 1.0, "{row:?}");
            assert!(get(row, "equal_views_s") > 0.0, "{row:?}");
            assert_eq!(get(row, "fp_per_run"), 0.0, "{row:?}");
        });
    }

    #[test]
    fn a_deaf_node_causes_traffic() {
        for_each_detector("deaf-1-of-8", |row| {
            assert!(get(row, "traffic_by_calm") > 0.5, "{row:?}")
        });
    }

    #[test]
    fn freezes_are_measured_with_every_cycle() {
        for_each_detector("freeze-2-of-12", |row| assert_eq!(row.runs, 4, "{row:?}"));
    }

    #[test]
    fn undetected_nodes_have_no_detection_time() {
        for_each_detector("gray-in-1-of-20", |row| {
            let (first, share) = (row.measures.get("first_median_s"), get(row, "out_30s_share"));
            assert!(first.is_some() || share == 0.0, "{row:?}");
            assert!((0.0..=1.0).contains(&get(row, "out_at_end_share")), "{row:?}");
        });
    }

    #[test]
    fn the_same_seed_measures_the_same() {
        let measure = || row("first-probe-20-loss-5", Detector::Lifeguard);
        assert_eq!(measure(), measure());
    }

    #[test]
    fn every_row_is_a_valid_scenario_file() {
        for measurement in measurements(true) {
            let run = measurement.runs(1, Conditions::default())[0];
            for detector in Detector::ALL {
                let scenario = run.scenario(detector);
                assert_eq!(scenario.check(), Ok(()), "{}", measurement.name());
                let text = scenario.to_toml().unwrap();
                assert_eq!(Scenario::from_toml(&text), Ok(scenario), "{}", measurement.name());
            }
        }
    }
}
