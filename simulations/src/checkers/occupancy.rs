//! Checks that every bounded part of every engine stays within its bound.

use headcount_state::Time;
use headcount_swim::Part;

use crate::checkers::{Finding, Metrics, NodeId, Violations, text};

#[derive(Debug, Default)]
pub(crate) struct Occupancy {
    /// The peak of each part over all nodes, in the order in which engines list the parts.
    peaks: Vec<(&'static str, usize)>,
    violations: Violations,
}

impl Occupancy {
    pub(crate) fn sampled(&mut self, at: Time, node: usize, parts: &[Part]) {
        for (place, Part { name, len, bound }) in parts.iter().copied().enumerate() {
            match self.peaks.get_mut(place) {
                Some((_, peak)) => *peak = len.max(*peak),
                None => self.peaks.push((name, len)),
            }
            if len > bound {
                self.violations
                    .add(|| text!("at {at}, ", NodeId(node), " has {len} {name}, over {bound}"));
            }
        }
    }

    pub(crate) fn finish(&self, metrics: &mut Metrics) -> Finding {
        let peaks = self.peaks.iter();
        metrics.extend(peaks.map(|(name, peak)| (format!("peak_{name}"), *peak as f64)));
        self.violations.check(
            "parts_bounded",
            "every internal table and queue to stay within its size limit",
            "every internal table and queue stayed within its size limit",
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ground_truth::fixture::at;

    fn check(lens: [usize; 2]) -> (bool, f64) {
        let mut occupancy = Occupancy::default();
        for (node, len) in lens.into_iter().enumerate() {
            occupancy.sampled(at(1), node, &[Part { name: "graveyard", len, bound: 3 }]);
        }
        let mut metrics = Metrics::new();
        (occupancy.finish(&mut metrics).pass, metrics["peak_graveyard"])
    }

    #[test]
    fn parts_within_their_bounds_pass_and_the_peak_is_measured() {
        assert_eq!(check([3, 1]), (true, 3.0));
    }

    #[test]
    fn a_part_over_its_bound_is_noticed() {
        assert_eq!(check([1, 4]), (false, 4.0));
    }
}
