//! Checks that traffic returns to its former level after the last change.
//!
//! Rates are bytes per second and sending node, over windows of five seconds. The former level is
//! the rate of the last two windows before the first fault.

use std::time::Duration;

use headcount_state::Time;

use crate::checkers::wording::{missed, rounded};
use crate::checkers::{Finding, Metrics, ended_early};
use crate::ground_truth::GroundTruth;
use crate::util::duration::show;

/// Length of a window in seconds.
pub(crate) const WINDOW_SECS: u64 = 5;

/// Traffic is back at up to this factor of its former level. Single table exchanges stay below it.
const TOLERANCE: f64 = 1.2;

#[derive(Clone, Copy, Debug, Default)]
struct Second {
    bytes: u64,
    senders: u64,
}

#[derive(Debug)]
pub(crate) struct Idle {
    within: Duration,
    first_fault: u64,
    seconds: Vec<Second>,
    /// By node: the last second in which it sent, plus one.
    sent: Vec<u64>,
}

impl Idle {
    /// Traffic must be back `within` this time after the last change. The first fault begins at
    /// `first_fault`.
    pub(crate) fn new(within: Duration, first_fault: Duration) -> Idle {
        let first_fault = first_fault.as_secs();
        Idle { within, first_fault, seconds: Vec::new(), sent: Vec::new() }
    }

    pub(crate) fn sent(&mut self, at: Time, node: usize, bytes: usize) {
        let second = at.as_millis() / 1_000;
        let index = second as usize;
        if self.seconds.len() <= index {
            self.seconds.resize(index + 1, Second::default());
        }
        if self.sent.len() <= node {
            self.sent.resize(node + 1, 0);
        }
        self.seconds[index].bytes += bytes as u64;
        if self.sent[node] != second + 1 {
            self.sent[node] = second + 1;
            self.seconds[index].senders += 1;
        }
    }

    pub(crate) fn finish(&self, truth: &GroundTruth, end: Time, metrics: &mut Metrics) -> Finding {
        let name = "idle";
        let calm = truth.last_change().as_millis().div_ceil(1_000);
        let last = (end.as_millis() / 1_000).saturating_sub(WINDOW_SECS);
        let before = self.first_fault.saturating_sub(2 * WINDOW_SECS);
        let before = self.rate(before, self.first_fault);

        // The traffic is measured in the window that follows the limit.
        let limit = self.within.saturating_add(Duration::from_secs(WINDOW_SECS));
        let early = ended_early(Time::from_millis(calm * 1_000), limit, end);
        let within = show(self.within);
        let expected = format!("expected normal traffic within {within} of the last change");
        if calm > last || before == 0.0 {
            let detail = format!(
                "{expected}, but the run lacks {WINDOW_SECS}s to measure the traffic before the \
                 faults or after them{early}"
            );
            return Finding::new(name, false, detail);
        }

        let bound = before * TOLERANCE;
        let rate = |from: u64| self.rate(from, from + WINDOW_SECS);
        let noisy = (calm..=last).rev().find(|from| rate(*from) > bound);
        let after = rate(last);
        metrics.insert("idle_bytes_per_node_s_before".to_owned(), before);
        metrics.insert("idle_bytes_per_node_s_after".to_owned(), after);
        let rates = format!("{after:.0} B/s per node at the end, {before:.0} before");
        if noisy == Some(last) {
            let detail = format!("{expected}, but it stayed higher: {rates}{early}");
            return Finding::new(name, false, detail);
        }

        // All the extra traffic of a window may lie in its first second.
        let took = Duration::from_secs(noisy.map_or(0, |from| from + 1 - calm));
        metrics.insert("idle_s".to_owned(), took.as_secs_f64());
        if took <= self.within {
            let took = rounded(took);
            let detail = format!("traffic was normal {took} after the last change; {rates}");
            return Finding::new(name, true, detail);
        }
        let took = missed(took, self.within);
        Finding::new(name, false, format!("{expected}, but that took {took}; {rates}"))
    }

    /// Bytes per second and sending node in `from..to`, in seconds.
    fn rate(&self, from: u64, to: u64) -> f64 {
        let window = (from..to).filter_map(|second| self.seconds.get(second as usize));
        let (bytes, senders) =
            window.fold((0, 0), |(bytes, senders), s| (bytes + s.bytes, senders + s.senders));
        if senders == 0 { 0.0 } else { bytes as f64 / senders as f64 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ground_truth::fixture::{at, cluster};

    /// 100 B per second and node, but more during `noise`. Faults last from 10 s to 20 s.
    fn check(noise: std::ops::Range<u64>, end: u64) -> (bool, String) {
        let mut idle = Idle::new(Duration::from_secs(10), Duration::from_secs(10));
        for second in 0..end {
            for node in 0..3 {
                idle.sent(at(second), node, if noise.contains(&second) { 150 } else { 100 });
            }
        }
        let mut truth = cluster(3);
        truth.separated(at(20), None);
        let check = idle.finish(&truth, at(end), &mut Metrics::new());
        (check.pass, check.detail.unnamed())
    }

    #[test]
    fn traffic_that_is_back_in_time_passes() {
        let (pass, detail) = check(10..28, 60);
        assert!(pass && detail.starts_with("traffic was normal 6s after"), "{detail}");
        assert!(check(0..0, 60).0);
    }

    #[test]
    fn traffic_that_returns_late_or_never_is_noticed() {
        assert!(!check(10..60, 60).0);
        assert!(!check(10..40, 60).0);
        assert!(!check(40..45, 60).0, "a later burst counts as well");
    }

    #[test]
    fn without_a_calm_window_the_check_fails() {
        assert!(!check(0..0, 23).0);
        let idle = Idle::new(Duration::from_secs(10), Duration::from_secs(10));
        assert!(!idle.finish(&cluster(3), at(60), &mut Metrics::new()).pass);
    }

    #[test]
    fn ended_nodes_do_not_lower_the_rate() {
        let mut idle = Idle::new(Duration::from_secs(10), Duration::from_secs(10));
        for second in 0..60 {
            let nodes = if second < 20 { 3 } else { 1 };
            (0..nodes)
                .for_each(|node| idle.sent(at(second), node, if second < 20 { 100 } else { 250 }));
        }
        let mut truth = cluster(3);
        truth.separated(at(20), None);
        assert!(!idle.finish(&truth, at(60), &mut Metrics::new()).pass);
    }
}
