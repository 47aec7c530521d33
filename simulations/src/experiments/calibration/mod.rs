//! Calibration: repeats the experiments of the Lifeguard paper (Dadgar, Phillips, Currey, arXiv
//! 1707.00788v2, section V) with the `swim` and `lifeguard` detectors. A simulator that reproduces
//! published results is credible for others.
//!
//! ```text
//!   128 nodes start; after 15 s, C random nodes freeze in lock-step
//!   Threshold   once, for D; ends when all are healthy again, after 120 s at the latest
//!   Interval    for D, then run for I, again and again, until a freeze ends after 120 s
//! ```
//!
//! Threshold measures detection times, and Interval counts false positives. A third experiment, the
//! crash of one node, is from the SWIM paper (Das, Gupta and Motivala, DSN 2002).
//! `headcount-lab calibrate --repetitions 10` runs the Lifeguard paper's full parameter grid.
//!
//! The period is 1 s, alpha is 5, beta is 6, and the latency is 100 to 500 us. The paper measured
//! memberlist, so updates are gossiped as in memberlist (`spreads_as_memberlist`): every 200 ms to
//! three peers, with a full table exchange every 30 s.
//!
//! Two rules differ from memberlist, and may affect the number of false positives. A failure report
//! that contradicts more recent contact is verified, and a member that refutes a failure takes a
//! new generation. In addition, simulated nodes resume from a freeze at exactly the same instant
//! and then exchange accusations, which adds false positives among the frozen nodes.
//!
//! A node reads its queued messages at 10 us each. If the gap between two freezes is only 1 ms,
//! refutations are stuck behind that queue. This causes Lifeguard's few false positives.

mod measure;
mod pool;
mod published;

use std::time::Duration;

use headcount_state::{Status, Time};
use headcount_swim::Detector;

use crate::network::Latency;
use crate::scenario::{
    EngineSettings, Expect, Fault, FreezeFault, FrozenTimers, Scenario, ScenarioError, Start,
    Targets,
};
use crate::simulation::Simulation;
use crate::simulation::node::Node;

pub use measure::Trial;
pub use pool::{Pool, Quantiles};
pub use published::{PUBLISHED, Published};

/// Number of nodes in the paper.
pub const NODES: usize = 128;

/// Numbers of frozen nodes: C of table III.
const CONCURRENT: [usize; 9] = [1, 4, 8, 12, 16, 20, 24, 28, 32];

/// Durations of a freeze: D of table III.
const LASTS_MS: [u64; 6] = [128, 512, 2_048, 8_192, 16_384, 32_768];

/// Times between two freezes: I of table III.
const OPEN_MS: [u64; 8] = [1, 4, 16, 64, 256, 1_024, 4_096, 16_384];

const ANOMALY_AT: Duration = Duration::from_secs(15);

/// Duration of an experiment from then on: a minimum for Interval, a maximum for Threshold.
const LASTS: Duration = Duration::from_secs(120);

/// Time between two push-pull exchanges: table II.
const EXCHANGE_INTERVAL: Duration = Duration::from_secs(30);

/// An experiment of the paper.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Experiment {
    /// One freeze: how long it may be, and how soon it is noticed (section V.C).
    Threshold,
    /// Repeated freezes: how many false positives they cause (section V.D).
    Interval,
    /// One node crashes: how soon it is pinged, and declared failed.
    Crash,
}

/// One combination of an experiment's parameters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cell {
    /// Number of frozen (or crashed) nodes: C.
    pub concurrent: usize,
    /// Duration of a freeze: D. Zero in [`Experiment::Crash`].
    pub lasts: Duration,
    /// Time between two freezes: I of [`Experiment::Interval`], else zero.
    pub open: Duration,
}

impl Experiment {
    /// All combinations: 54 for Threshold, 432 for Interval.
    pub fn cells(self) -> Vec<Cell> {
        let ms = Duration::from_millis;
        let (lasts, open): (&[u64], &[u64]) = match self {
            Experiment::Threshold => (&LASTS_MS, &[0]),
            Experiment::Interval => (&LASTS_MS, &OPEN_MS),
            Experiment::Crash => {
                let crash = Cell { concurrent: 1, lasts: Duration::ZERO, open: Duration::ZERO };
                return vec![crash];
            }
        };
        let mut cells = Vec::new();
        for concurrent in CONCURRENT {
            for d in lasts {
                let cell = |i: &u64| Cell { concurrent, lasts: ms(*d), open: ms(*i) };
                cells.extend(open.iter().map(cell));
            }
        }
        cells
    }

    /// Its name in lower case.
    pub fn as_str(self) -> &'static str {
        match self {
            Experiment::Threshold => "threshold",
            Experiment::Interval => "interval",
            Experiment::Crash => "crash",
        }
    }
}

/// The failure detector and its settings.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Tuning {
    /// The detector.
    pub detector: Detector,
    /// Shortest suspicion, as a multiple of log10 N periods.
    pub alpha: f64,
    /// Longest suspicion, as a multiple of the shortest one.
    pub beta: f64,
    /// Whether claims and tables spread as in memberlist, which the paper measured.
    pub as_memberlist: bool,
    /// Detection time of the observers. `None`: the default.
    pub detection_time: Option<Duration>,
}

impl Tuning {
    /// The paper's SWIM.
    pub const SWIM: Tuning = Tuning {
        detector: Detector::Swim,
        alpha: 5.0,
        beta: 1.0,
        as_memberlist: true,
        detection_time: None,
    };

    /// The paper's Lifeguard, with this alpha and beta 6.
    pub const fn lifeguard(alpha: f64) -> Tuning {
        Tuning {
            detector: Detector::Lifeguard,
            alpha,
            beta: 6.0,
            as_memberlist: true,
            detection_time: None,
        }
    }

    /// The observers. Their only setting is the detection time.
    pub const fn observers(detection_time: Option<Duration>) -> Tuning {
        let detector = Detector::Observers;
        Tuning { detector, alpha: 5.0, beta: 6.0, as_memberlist: false, detection_time }
    }

    /// The settings for comparisons: SWIM and Lifeguard as in the paper.
    pub const fn of(detector: Detector, detection_time: Option<Duration>) -> Tuning {
        match detector {
            Detector::Swim => Tuning::SWIM,
            Detector::Lifeguard => Tuning::lifeguard(5.0),
            Detector::Observers => Tuning::observers(detection_time),
        }
    }
}

/// How a node freezes and continues. The paper leaves this to memberlist and to its machine, but
/// the results depend on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Model {
    /// What its timers do during the freeze.
    pub timers: FrozenTimers,
    /// Processing time per message of the backlog.
    pub drain: Duration,
}

impl Model {
    /// The model closest to memberlist: each loop blocks at its next send, suspicion timeouts run
    /// on, 10 us per message.
    pub const MEMBERLIST: Model =
        Model { timers: FrozenTimers::Blocked, drain: Duration::from_micros(10) };

    pub(crate) fn freeze(self, at: Duration, until: Duration, targets: Targets) -> FreezeFault {
        let Model { timers, drain } = self;
        FreezeFault { timers, drain, ..FreezeFault::new(at, until, targets) }
    }
}

/// The scenario of one cell.
pub fn scenario(experiment: Experiment, cell: Cell, tuning: Tuning, model: Model) -> Scenario {
    let Cell { concurrent, lasts, open } = cell;
    let at = ANOMALY_AT;
    let freeze = |until, frozen| {
        Fault::Freeze(FreezeFault {
            frozen,
            open,
            ..model.freeze(at, until, Targets::random(concurrent))
        })
    };

    let (fault, longest) = match experiment {
        Experiment::Threshold => (freeze(at + lasts, None), LASTS),
        Experiment::Interval => (freeze(at + LASTS, Some(lasts)), LASTS + lasts + open),
        Experiment::Crash => {
            let nodes = Vec::new();
            let random = concurrent;
            (Fault::Crash { at, nodes, random, silent: true }, LASTS / 4)
        }
    };

    let engine = EngineSettings {
        detector: Some(tuning.detector),
        detection_time: tuning.detection_time,
        suspicion_alpha: Some(tuning.alpha),
        suspicion_beta: Some(tuning.beta),
        exchange_interval: tuning.as_memberlist.then_some(EXCHANGE_INTERVAL),
        spreads_as_memberlist: tuning.as_memberlist.then_some(true),
        ..EngineSettings::default()
    };
    Scenario::new(experiment.as_str(), NODES, at + longest)
        .network(Latency::Uniform { from: MICROS * 100, to: MICROS * 500 }, 0.0)
        .engine(engine)
        .wills(tuning.detector == Detector::Observers)
        .start(Start { known: true, ..Start::default() })
        .fault(fault)
        .expect(Expect { no_false_failures: false, ..Expect::default() })
}

const MICROS: Duration = Duration::from_micros(1);

/// Runs one cell with one seed.
///
/// # Errors
/// [`ScenarioError`] if the tuning is out of range.
pub fn run(
    experiment: Experiment,
    cell: Cell,
    tuning: Tuning,
    model: Model,
    seed: u64,
) -> Result<Trial, ScenarioError> {
    let (simulation, at) = play(experiment, cell, tuning, model, seed)?;
    Ok(Trial::of(&simulation, at))
}

/// Runs one cell to its end. Also returns when the nodes froze or crashed.
pub(crate) fn play(
    experiment: Experiment,
    cell: Cell,
    tuning: Tuning,
    model: Model,
    seed: u64,
) -> Result<(Simulation, Time), ScenarioError> {
    let scenario = scenario(experiment, cell, tuning, model);
    let mut simulation = Simulation::new(&scenario, seed)?;
    let end = Time::ZERO + scenario.duration;
    let released = Time::ZERO + ANOMALY_AT + cell.lasts;
    while simulation.now() < end && !is_over(experiment, &simulation, released) {
        simulation.run_for(Duration::from_secs(1).min(end.since(simulation.now())));
    }
    Ok((simulation, Time::ZERO + ANOMALY_AT))
}

fn is_over(experiment: Experiment, simulation: &Simulation, released: Time) -> bool {
    match experiment {
        Experiment::Threshold => simulation.now() >= released && all_healthy(simulation),
        Experiment::Interval => {
            let is_frozen = |node: &Node| node.freeze.as_ref().is_some_and(|f| f.is_frozen());
            simulation.now() >= Time::ZERO + ANOMALY_AT + LASTS
                && !simulation.world().nodes.iter().any(is_frozen)
        }
        Experiment::Crash => false,
    }
}

/// Whether all nodes see all others as alive, not even as suspect.
fn all_healthy(simulation: &Simulation) -> bool {
    (0..simulation.len()).filter_map(|node| simulation.engine(node)).all(|engine| {
        let alive = engine.table().live().filter(|record| record.claim.status() == Status::Alive);
        alive.count() == simulation.len()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_grids_have_the_size_of_the_published_ones() {
        assert_eq!(Experiment::Threshold.cells().len() * 10, 540);
        assert_eq!(Experiment::Interval.cells().len() * 10, 4_320);
    }

    #[test]
    fn every_cell_is_a_valid_scenario() {
        for experiment in [Experiment::Threshold, Experiment::Interval, Experiment::Crash] {
            for cell in experiment.cells() {
                let scenario = scenario(experiment, cell, Tuning::SWIM, Model::MEMBERLIST);
                assert_eq!(scenario.check(), Ok(()), "{cell:?}");
            }
        }
    }
}
