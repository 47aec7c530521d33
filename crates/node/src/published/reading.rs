//! A published value as a reader sees it, which also depends on the clock and on whether the driver
//! still runs.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use arc_swap::Guard;
use headcount_state::Time;

use super::Shared;
use super::state::Published;
use crate::base::listing::Listing;
use crate::base::stats::Condition;
use crate::presence::doubt::Doubt;
use crate::presence::quorum::Quorum;

/// All answers of one reading describe the same step of the driver. Drop it before you wait.
#[derive(Debug)]
pub(crate) struct Reading<'a> {
    shared: &'a Shared,
    state: Guard<Arc<Published>>,
    is_running: bool,
}

impl Shared {
    pub(crate) fn read(&self) -> Reading<'_> {
        Reading { shared: self, is_running: self.is_running(), state: self.state.load() }
    }
}

impl Deref for Reading<'_> {
    type Target = Published;

    fn deref(&self) -> &Published {
        &self.state
    }
}

impl Reading<'_> {
    pub(crate) fn now(&self) -> Time {
        self.shared.now()
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.is_running && self.presence.is_ready()
    }

    pub(crate) fn doubt(&self) -> Option<Doubt> {
        if self.is_running { self.doubt_at(self.now()) } else { Some(Doubt::Excluded) }
    }

    /// Reads no clock.
    pub(crate) fn is_joining(&self) -> bool {
        self.is_running && self.presence.doubt() == Some(Doubt::Joining)
    }

    /// The listing without the members that failed longer ago, and have no record any more.
    pub(crate) fn recent_listing(&self, failed_within: Duration) -> Listing {
        let now = self.now();
        self.listing().only(|since| now.since(since) <= failed_within)
    }

    pub(crate) fn quorum(&self) -> Quorum {
        Quorum::new(&self.quorum, self.shared.clock, self.is_running)
    }

    /// The quorum, once voters have had the time to answer: each votes a detection time after its
    /// start.
    pub(crate) fn settled_quorum(&self) -> Option<Quorum> {
        let detection_time = self.report.parameters.detection_time;
        (self.shared.clock.uptime() > detection_time * 2).then(|| self.quorum())
    }

    pub(crate) fn condition(&self) -> Condition {
        let (report, running) = (&self.report, self.is_running);
        let ticked = Time::from_micros(self.shared.last_tick_us.load(Ordering::Relaxed));
        let last_tick = self.now().since(ticked);
        Condition {
            running,
            last_tick,
            // The cluster may have chosen a longer period since the start.
            stalled: running && last_tick > self.shared.period.max(report.parameters.period) * 2,
            ready: self.is_ready(),
            standing: report.standing,
            local_health: report.local_health,
            period: report.period,
            isolated: report.isolated,
            warning: report.warning,
            not_reached: report.not_reached,
            late: report.late,
            loses_large_datagrams: report.loses_large_datagrams,
            clock_difference_ms: report.clock_difference_ms,
        }
    }
}
