//! Measures detection time and mistakes of a detector, by its threshold.

use serde::Serialize;

use super::policy::{Estimator, Line, Policy};
use super::trace::{Arrival, HeartbeatTrace, TraceKind};

/// Warm-up: this many heartbeats do not count, as in the papers.
const WARM_UP: u64 = 1_000;

/// Results of one threshold of one detector, over one run or many. Times are in seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Tally {
    /// Number of heartbeats that arrived. A silence follows each.
    heartbeats: u64,
    /// Total length of these silences.
    watched_s: f64,
    /// Sum of all detection times: from sending a heartbeat to suspicion, if it was the last one.
    detection_s: f64,
    /// The longest detection time.
    worst_s: f64,
    /// Sum of the detection times of the real crashes, which end each run.
    crash_s: f64,
    runs: u64,
    mistakes: u64,
    /// Total length of mistakes.
    mistaken_s: f64,
    /// Whether the sender was suspected when the next heartbeat arrived.
    suspect: bool,
}

impl Tally {
    /// Adds the silence after `beat`. The last one has no end.
    fn add(&mut self, beat: &Arrival, suspected_us: f64, silence_us: Option<f64>) {
        let late_us = suspected_us.max(0.0);
        let detection_s = (late_us + beat.at_us - beat.sent_us) / 1e6;
        self.heartbeats += 1;
        self.detection_s += detection_s;
        self.worst_s = self.worst_s.max(detection_s);
        let Some(silence_us) = silence_us else {
            self.crash_s += detection_s;
            self.runs += 1;
            return;
        };
        self.watched_s += silence_us / 1e6;
        // A heartbeat does not end a suspicion if the next one is already overdue.
        let goes_on = self.suspect && suspected_us <= 0.0;
        self.suspect = late_us < silence_us;
        if self.suspect {
            self.mistakes += u64::from(!goes_on);
            self.mistaken_s += (silence_us - late_us) / 1e6;
        }
    }

    fn join(&mut self, other: &Tally) {
        self.heartbeats += other.heartbeats;
        self.watched_s += other.watched_s;
        self.detection_s += other.detection_s;
        self.worst_s = self.worst_s.max(other.worst_s);
        self.crash_s += other.crash_s;
        self.runs += other.runs;
        self.mistakes += other.mistakes;
        self.mistaken_s += other.mistaken_s;
    }
}

/// The metrics of one threshold, by Chen, Toueg and Aguilera (2002, section 2). Serialized, its
/// fields are those of `headcount-lab quality --json`.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Point {
    /// The threshold.
    pub threshold: f64,
    /// T_D, the detection time: seconds from a crash to permanent suspicion. Mean over all
    /// heartbeats that arrive, as if the sender had crashed right after sending each: the worst
    /// moment.
    pub detection_s: f64,
    /// The longest detection time in seconds.
    pub worst_s: f64,
    /// Mean detection time of the real crashes, in seconds.
    pub crash_s: f64,
    /// Number of mistakes: suspicions of a live sender.
    pub mistakes: u64,
    /// Mistakes per second: the inverse of the mistake recurrence time T_MR.
    pub mistakes_per_s: f64,
    /// T_M, the mean duration of a mistake in seconds; `None` without mistakes.
    pub mistake_s: Option<f64>,
    /// P_A, the query accuracy: probability that a live sender is not suspected at a random moment.
    /// 0 to 1.
    pub accuracy: f64,
}

/// The results of one detector for all thresholds.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Curve {
    /// The detector: `phi-1000`.
    pub policy: String,
    /// The swept parameter with its unit: `phi`, `margin_s`.
    pub swept: &'static str,
    /// Whether it stores whole windows, as in the papers.
    pub reference: bool,
    /// One point per threshold, the strictest first.
    pub points: Vec<Point>,
}

impl Curve {
    /// The point of the most tolerant threshold with at most this mean detection time.
    pub fn within(&self, detection_s: f64) -> Option<&Point> {
        self.points.iter().rev().find(|point| point.detection_s <= detection_s)
    }
}

/// Runs all detectors over one trace. Returns a tally per policy and threshold.
pub fn play(kind: TraceKind, seed: u64) -> Vec<Vec<Tally>> {
    let runs = Policy::ALL.map(|policy| {
        let units: Vec<f64> =
            policy.thresholds().into_iter().map(|threshold| policy.units(threshold)).collect();
        DetectorRun {
            estimator: policy.estimator(kind.interval_us()),
            tallies: vec![Tally::default(); units.len()],
            units,
        }
    });
    let mut runs = runs.to_vec();
    let mut beats = HeartbeatTrace::new(kind, seed).peekable();
    while let Some(beat) = beats.next() {
        let silence = beats.peek().map(|next| next.at_us - beat.at_us);
        for run in &mut runs {
            run.estimator.record(&beat);
            if beat.number >= WARM_UP {
                run.add(&beat, silence);
            }
        }
    }
    runs.into_iter().map(|run| run.tallies).collect()
}

#[derive(Clone)]
struct DetectorRun {
    estimator: Estimator,
    units: Vec<f64>,
    tallies: Vec<Tally>,
}

impl DetectorRun {
    fn add(&mut self, beat: &Arrival, silence_us: Option<f64>) {
        let Line { begins_us, unit_us } = self.estimator.line(beat);
        for (tally, units) in self.tallies.iter_mut().zip(&self.units) {
            tally.add(beat, begins_us + units * unit_us, silence_us);
        }
    }
}

/// Combines many runs of one trace to a curve per detector.
pub fn pool(runs: &[Vec<Vec<Tally>>]) -> Vec<Curve> {
    let curve = |(number, policy): (usize, &Policy)| {
        let thresholds = policy.thresholds();
        let mut tallies = vec![Tally::default(); thresholds.len()];
        for tally in runs.iter().filter_map(|run| run.get(number)) {
            tallies.iter_mut().zip(tally).for_each(|(all, one)| all.join(one));
        }
        Curve {
            policy: policy.name(),
            swept: policy.swept(),
            reference: policy.is_reference(),
            points: thresholds.into_iter().zip(&tallies).map(point).collect(),
        }
    };
    Policy::ALL.iter().enumerate().map(curve).collect()
}

fn point((threshold, tally): (f64, &Tally)) -> Point {
    let watched_s = tally.watched_s.max(f64::MIN_POSITIVE);
    let mistakes = tally.mistakes as f64;
    Point {
        threshold,
        detection_s: tally.detection_s / (tally.heartbeats as f64).max(1.0),
        worst_s: tally.worst_s,
        crash_s: tally.crash_s / (tally.runs as f64).max(1.0),
        mistakes: tally.mistakes,
        mistakes_per_s: mistakes / watched_s,
        mistake_s: (tally.mistakes > 0).then(|| tally.mistaken_s / mistakes),
        accuracy: 1.0 - tally.mistaken_s / watched_s,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tally_has_the_metrics_of_chen() {
        // Sent at 0, arrived after 20 ms, suspected 0.5 s later. The next heartbeats arrive after
        // 0.3, 0.5 and 0.9 s, then no more.
        let beat = Arrival { number: 0, sent_us: 0.0, at_us: 20_000.0 };
        let mut tally = Tally::default();
        for silence in [Some(300_000.0), Some(500_000.0), Some(900_000.0), None] {
            tally.add(&beat, 500_000.0, silence);
        }
        let found = point((0.5, &tally));
        assert!((found.detection_s - 0.52).abs() < 1e-9 && (found.crash_s - 0.52).abs() < 1e-9);
        assert_eq!((found.mistakes, found.worst_s), (1, 0.52));
        assert!((found.mistakes_per_s - 1.0 / 1.7).abs() < 1e-9);
        assert!(found.mistake_s.is_some_and(|mistake| (mistake - 0.4).abs() < 1e-9));
        assert!((found.accuracy - (1.0 - 0.4 / 1.7)).abs() < 1e-9);
    }

    #[test]
    fn a_heartbeat_that_is_too_late_does_not_split_a_mistake() {
        let beat = Arrival { number: 0, sent_us: 0.0, at_us: 20_000.0 };
        let mut tally = Tally::default();
        // Suspected after 0.1 s, and all through the next two silences.
        for (suspected, silence) in [(1e5, 2e5), (-1e5, 3e5), (0.0, 1e5), (1e5, 1e5), (-1.0, 2e5)] {
            tally.add(&beat, suspected, Some(silence));
        }
        assert_eq!(tally.mistakes, 2);
        assert!((tally.mistaken_s - (0.1 + 0.3 + 0.1 + 0.2)).abs() < 1e-9);
    }
}
