//! Names of rows.

use super::{DetectionMeasurement, Incident};
use crate::experiments::calibration::NODES;

impl DetectionMeasurement {
    /// Finds a row by name, of any size: `crash-2-of-50`, `kill-20`, `first-probe-50-loss-10`,
    /// `pause-2s`, `gray-in-3-of-30`, `loss-10-50`, `cut-4-8`.
    pub fn named(name: &str) -> Option<DetectionMeasurement> {
        let words: Vec<&str> = name.split('-').collect();
        let (kind, nodes) = match words.as_slice() {
            ["crash", victims, "of", nodes] => (Incident::Crash(number(victims)?), number(nodes)?),
            ["kill", nodes] => (Incident::Kill, number(nodes)?),
            ["first", "probe", nodes] => (Incident::FirstProbe(0), number(nodes)?),
            ["first", "probe", nodes, "loss", percent] => {
                (Incident::FirstProbe(percent.parse().ok()?), number(nodes)?)
            }
            ["pause", lasts] => (Incident::Pause(milliseconds(lasts)?), DEFAULT_NODES),
            ["freeze", victims, "of", nodes] => {
                (Incident::Freeze(number(victims)?), number(nodes)?)
            }
            ["gray", "in", victims, "of", nodes] => {
                (Incident::GrayIn(number(victims)?), number(nodes)?)
            }
            ["gray", "out", victims, "of", nodes] => {
                (Incident::GrayOut(number(victims)?), number(nodes)?)
            }
            ["flip", "flop", victims, "of", nodes] => {
                (Incident::FlipFlop(number(victims)?), number(nodes)?)
            }
            ["toggle", lasts] => (Incident::Toggle(milliseconds(lasts)?), DEFAULT_NODES),
            ["deaf", "1", "of", nodes] => (Incident::Deaf, number(nodes)?),
            ["loss", percent, nodes] => (Incident::Loss(percent.parse().ok()?), number(nodes)?),
            ["cut", side, other] => {
                let (side, other) = (number(side)?, number(other)?);
                (Incident::Cut(side), side.checked_add(other)?)
            }
            ["flapping", "cut"] => (Incident::FlappingCut, 20),
            ["one", "sided", "half"] => (Incident::OneSidedHalf, DEFAULT_NODES),
            ["interval"] => (Incident::Interval, NODES),
            ["threshold"] => (Incident::Threshold, NODES),
            _ => return None,
        };

        let named = DetectionMeasurement { kind, nodes };
        (named.name() == name && named.is_possible()).then_some(named)
    }

    /// Its name: the incident and its parameters.
    pub fn name(&self) -> String {
        let kind = self.kind.as_str();
        let nodes = self.nodes;
        match self.kind {
            Incident::Crash(victims)
            | Incident::Freeze(victims)
            | Incident::GrayIn(victims)
            | Incident::GrayOut(victims)
            | Incident::FlipFlop(victims) => format!("{kind}-{victims}-of-{nodes}"),
            Incident::Deaf => format!("{kind}-1-of-{nodes}"),
            Incident::Kill | Incident::FirstProbe(0) => format!("{kind}-{nodes}"),
            Incident::FirstProbe(percent) => format!("{kind}-{nodes}-loss-{percent}"),
            Incident::Pause(ms) | Incident::Toggle(ms) => {
                format!("{kind}-{}s", ms as f64 / 1_000.0)
            }
            Incident::Loss(percent) => format!("{kind}-{percent}-{nodes}"),
            Incident::Cut(side) => format!("{kind}-{side}-{}", nodes - side),
            Incident::FlappingCut
            | Incident::OneSidedHalf
            | Incident::Interval
            | Incident::Threshold => kind.to_owned(),
        }
    }

    fn is_possible(&self) -> bool {
        let some = 1..self.nodes;
        (3..=1_000_000).contains(&self.nodes)
            && match self.kind {
                Incident::Crash(victims)
                | Incident::Freeze(victims)
                | Incident::GrayIn(victims)
                | Incident::GrayOut(victims)
                | Incident::FlipFlop(victims) => some.contains(&victims),
                Incident::FirstProbe(percent) | Incident::Loss(percent) => percent < 100,
                Incident::Pause(ms) | Incident::Toggle(ms) => (1..=60_000).contains(&ms),
                Incident::Cut(side) => some.contains(&side),
                _ => true,
            }
    }
}

/// Number of nodes in rows whose names do not include it.
const DEFAULT_NODES: usize = 50;

fn number(word: &str) -> Option<usize> {
    word.parse().ok()
}

/// Parses `3.5s` to milliseconds.
fn milliseconds(word: &str) -> Option<u64> {
    let seconds: f64 = word.strip_suffix('s')?.parse().ok()?;
    (0.001..=60.0).contains(&seconds).then(|| (seconds * 1_000.0).round() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::experiments::detection::measurements;

    #[test]
    fn every_row_is_found_by_its_unique_name() {
        let all = measurements(true);
        for one in &all {
            assert_eq!(DetectionMeasurement::named(&one.name()), Some(*one), "{}", one.name());
            assert_eq!(all.iter().filter(|other| other.name() == one.name()).count(), 1);
        }
        let names = all.iter().map(DetectionMeasurement::name).collect::<Vec<_>>();
        for name in ["crash-100-of-1000", "first-probe-128-loss-5", "pause-3.5s", "cut-2-18"] {
            assert!(names.iter().any(|held| held == name), "{name}");
        }
    }

    #[test]
    fn invalid_names_are_refused() {
        for bad in ["crash", "crash-1", "crash-8-of-8", "kill-02", "loss-100-20", "pause-0s"] {
            assert_eq!(DetectionMeasurement::named(bad), None, "{bad}");
        }
        for bad in ["cut-0-5", "toggle-5", "interval-128", "first-probe-50-loss-0"] {
            assert_eq!(DetectionMeasurement::named(bad), None, "{bad}");
        }
    }
}
