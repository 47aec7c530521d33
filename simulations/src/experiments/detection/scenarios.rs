//! The scenario of each row. It is the same for all detectors.

use std::time::Duration;

use headcount_swim::Detector;

use super::{Conditions, DetectionMeasurement, Incident};

use crate::scenario::{
    Direction, EngineSettings, Expect, Fault, FreezeFault, PartitionFault, RateFault, Scenario,
    Start, Targets,
};
use crate::util::random::Random;

/// Time for the cluster to settle before measurements.
pub(super) const SETTLES: Duration = Duration::from_secs(10);

/// The first fault begins here, or up to a period later.
pub(super) const BEGINS: Duration = Duration::from_secs(15);

const PERIOD: Duration = Duration::from_secs(1);

/// Observation time after one crash.
const AFTER_CRASH: Duration = Duration::from_secs(40);
/// Observation time after several crashes.
const AFTER_CRASHES: Duration = Duration::from_secs(60);

/// Rows that count first pings have at most this many crashes.
const MOST_CRASHES: usize = 40;
const BETWEEN_CRASHES: Duration = Duration::from_secs(3);
const DOWNTIME: Duration = Duration::from_secs(30);

/// Rows with pauses have this many.
const PAUSES: u32 = 40;
const BETWEEN_PAUSES: Duration = Duration::from_secs(15);

/// Duration of repeated freezes.
const FREEZES: Duration = Duration::from_secs(120);

/// Duration of each freeze and time between two, in milliseconds. These are cells of the Interval
/// grid; seeds take turns.
pub(super) const CYCLES: [(u64, u64); 4] = [(8_192, 1), (8_192, 256), (16_384, 16), (16_384, 256)];

/// Packet loss of gray failures.
const GRAY_LOSS: f64 = 0.8;

const MINUTE: Duration = Duration::from_secs(60);

/// Duration of each phase of a flip-flop.
const FLIP: Duration = Duration::from_secs(20);

/// Observation time after a heal.
const HEALING: Duration = Duration::from_secs(60);

impl DetectionMeasurement {
    pub(super) fn scenario(
        &self,
        detector: Detector,
        conditions: Conditions,
        seed: u64,
    ) -> Scenario {
        let Conditions { model, large, .. } = conditions;
        let mut rng = Random::new(seed, "detection phase");
        let at = BEGINS + random_part(PERIOD, &mut rng);

        let (faults, lasts) = match self.kind {
            Incident::Crash(random) => {
                let crash = Fault::Crash { at, nodes: Vec::new(), random, silent: true };
                (vec![crash], if random > 1 { AFTER_CRASHES } else { AFTER_CRASH })
            }
            Incident::Kill => (vec![Fault::crash(at, Targets::random(1))], AFTER_CRASH),
            Incident::FirstProbe(percent) => return self.probes(detector, percent, rng),
            Incident::Pause(ms) => {
                let pause = |number: u32| {
                    let at = BEGINS + BETWEEN_PAUSES * number + random_part(PERIOD, &mut rng);
                    let until = at + Duration::from_millis(ms);
                    Fault::Freeze(model.freeze(at, until, node(number as usize)))
                };
                ((0..PAUSES).map(pause).collect(), BETWEEN_PAUSES * PAUSES)
            }
            Incident::Freeze(random) => {
                let (frozen, open) = CYCLES[(seed % CYCLES.len() as u64) as usize];
                let [frozen, open] = [frozen, open].map(Duration::from_millis);
                let freeze = model.freeze(at, at + FREEZES, Targets::random(random));
                let freeze = FreezeFault { frozen: Some(frozen), open, ..freeze };
                (vec![Fault::Freeze(freeze)], FREEZES + frozen + open)
            }
            _ => self.link_faults(at, large),
        };

        let ends = if matches!(self.kind, Incident::Pause(_)) { BEGINS } else { at };
        self.of(detector, ends + lasts, faults)
    }

    /// The faults of the network in this incident, if any, and how long they are observed.
    fn link_faults(&self, at: Duration, large: bool) -> (Vec<Fault>, Duration) {
        let minutes = |few: u32, many: u32| MINUTE * if large { many } else { few };
        let nodes = self.nodes;

        match self.kind {
            Incident::GrayIn(random) => {
                let lasts = minutes(5, 15);
                let targets = Targets::random(random);
                (vec![loss((at, at + lasts), GRAY_LOSS, targets, Direction::In)], lasts)
            }
            Incident::GrayOut(random) => {
                let lasts = minutes(5, 15);
                let targets = Targets::random(random);
                (vec![loss((at, at + lasts), GRAY_LOSS, targets, Direction::Out)], lasts)
            }
            Incident::FlipFlop(faulty) => {
                let flips = (5 * MINUTE).as_secs() / (2 * FLIP).as_secs();
                let flip = |number| {
                    let at = at + 2 * FLIP * number as u32;
                    let targets = Targets { nodes: labels(0..faulty), random: 0 };
                    loss((at, at + FLIP), GRAY_LOSS, targets, Direction::Both)
                };
                ((0..flips).map(flip).collect(), 5 * MINUTE)
            }
            Incident::Toggle(ms) => {
                let each = Duration::from_millis(ms);
                (vec![partition(at, 10 * MINUTE, 1, Some(each))], 10 * MINUTE)
            }
            Incident::Deaf => {
                let from = None;
                let to = Some(labels(0..1));
                let until = Some(at + 10 * MINUTE);
                (vec![Fault::Cut { at, until, from, to }], 10 * MINUTE)
            }
            Incident::Loss(percent) => {
                let lasts = minutes(10, 60);
                let rate = f64::from(percent) / 100.0;
                (vec![loss((at, at + lasts), rate, Targets::default(), Direction::Both)], lasts)
            }
            Incident::Cut(side) => (vec![partition(at, MINUTE, side, None)], MINUTE + HEALING),
            Incident::FlappingCut => {
                (vec![partition(at, 10 * MINUTE, nodes / 2, Some(MINUTE))], 10 * MINUTE)
            }
            Incident::OneSidedHalf => {
                let (from, to) = (Some(labels(1..nodes / 2 + 1)), Some(labels(0..1)));
                (vec![Fault::Cut { at, until: Some(at + 3 * MINUTE), from, to }], 3 * MINUTE)
            }
            _ => (Vec::new(), Duration::ZERO),
        }
    }

    /// Nodes crash one after another, and restart much later.
    fn probes(&self, detector: Detector, percent: u32, mut rng: Random) -> Scenario {
        let crashes = MOST_CRASHES.min(self.nodes / 3);
        let mut nodes: Vec<usize> = (0..self.nodes).collect();
        rng.shuffle(&mut nodes);
        let mut at = BEGINS;
        let mut faults = Vec::new();
        for number in nodes.into_iter().take(crashes) {
            let crash = at + random_part(PERIOD, &mut rng);
            let Targets { nodes, random } = node(number);
            faults.push(Fault::Crash { at: crash, nodes, random, silent: true });
            faults.push(Fault::restart(crash + DOWNTIME, node(number)));
            at += BETWEEN_CRASHES;
        }
        let scenario = self.of(detector, at + DOWNTIME, faults);
        let latency = scenario.network.latency;
        scenario.network(latency, f64::from(percent) / 100.0)
    }

    fn of(&self, detector: Detector, ends: Duration, faults: Vec<Fault>) -> Scenario {
        let engine = EngineSettings { detector: Some(detector), ..EngineSettings::default() };
        let scenario = Scenario::new(&self.name(), self.nodes, ends)
            .engine(engine)
            .wills(detector == Detector::Observers)
            .start(Start { known: true, ..Start::default() })
            .expect(Expect { no_false_failures: false, ..Expect::default() });
        faults.into_iter().fold(scenario, Scenario::fault)
    }
}

fn random_part(period: Duration, rng: &mut Random) -> Duration {
    Duration::from_micros(rng.below(period.as_micros() as usize) as u64)
}

fn labels(nodes: std::ops::Range<usize>) -> Vec<String> {
    nodes.map(|node| format!("n{node}")).collect()
}

fn node(number: usize) -> Targets {
    Targets { nodes: labels(number..number + 1), random: 0 }
}

fn loss(
    (at, until): (Duration, Duration),
    rate: f64,
    targets: Targets,
    direction: Direction,
) -> Fault {
    let Targets { nodes, random } = targets;
    Fault::Loss(RateFault { at, until: Some(until), nodes, random, rate, direction })
}

/// Cuts off the first `side` nodes; with `flaps`, alternately cut off and connected for that long.
fn partition(at: Duration, lasts: Duration, side: usize, flaps: Option<Duration>) -> Fault {
    let until = Some(at + lasts);
    let sides = vec![labels(0..side)];
    let open = flaps.unwrap_or_default();
    Fault::Partition(PartitionFault { at, until, sides, random: 0, cut: flaps, open })
}
