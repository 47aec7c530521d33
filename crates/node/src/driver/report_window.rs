//! When the driver runs its periodic checks and publishes its report.

use std::time::Duration;

use headcount_swim::{Config, Electorate};
use tokio::time::Instant;

use crate::base::clock::period_tolerance;

/// With a long period, the window still opens this soon after the last report.
const OPENS_MAX: Duration = Duration::from_secs(1);

/// With a long period, reports are still at most this far apart.
const CLOSES_MAX: Duration = Duration::from_secs(2);

/// The time for the next report. Any input within the window brings the report with it. The task
/// wakes for the report alone only when the window closes.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReportWindow {
    opens: Instant,
    closes: Instant,
}

impl ReportWindow {
    /// The window that follows a report.
    ///
    /// A node with peers is pinged once a period, so its window lies around that ping. Other nodes
    /// report up to twice a period: the checks drive a join and the end of a doubt, and reports
    /// carry the lease of a quorum.
    pub(super) fn after(report: Instant, config: &Config, has_peers: bool) -> ReportWindow {
        let period = config.period;
        let (opens, closes) = if has_peers && config.electorate == Electorate::Learned {
            (period - period_tolerance(period), period + period_tolerance(period))
        } else {
            (period / 2, period)
        };
        ReportWindow {
            opens: report + opens.min(OPENS_MAX),
            closes: report + closes.min(CLOSES_MAX),
        }
    }

    pub(super) fn open_now(&mut self, now: Instant) {
        self.opens = now;
    }

    pub(super) fn is_open(self, now: Instant) -> bool {
        now >= self.opens
    }

    pub(super) fn closes(self) -> Instant {
        self.closes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn window_ms(period_ms: u64, electorate: Electorate, has_peers: bool) -> [u128; 2] {
        let mut config = Config::new(headcount_wire::ClusterId::of("test"));
        config.period = Duration::from_millis(period_ms);
        config.electorate = electorate;
        let report = Instant::now();
        let window = ReportWindow::after(report, &config, has_peers);
        [window.opens, window.closes].map(|time| (time - report).as_millis())
    }

    #[test]
    fn a_node_with_peers_reports_around_its_next_ping() {
        assert_eq!(window_ms(1_000, Electorate::Learned, true), [875, 1_125]);
    }

    #[test]
    fn reports_are_due_after_half_a_period_and_at_most_a_second() {
        assert_eq!(window_ms(1_000, Electorate::Learned, false), [500, 1_000]);
        assert_eq!(window_ms(1_000, Electorate::ExpectedSize(3), true), [500, 1_000]);
        for has_peers in [false, true] {
            assert_eq!(window_ms(10_000, Electorate::Learned, has_peers), [1_000, 2_000]);
        }
    }
}
