//! Latency, jitter and loss of a link.

use std::time::Duration;

use crate::round_trip::{RoundTrip, TIMEOUT_DEVIATIONS};

/// Number of recent pings whose outcome is kept.
pub const LINK_WINDOW: u32 = u64::BITS;

/// The current quality of the network link between this node and a peer.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct LinkCondition {
    /// The smoothed round-trip time. `None` until the peer has answered a ping.
    pub latency: Option<Duration>,
    /// Mean deviation of the round-trip time.
    pub jitter: Duration,
    /// The packet loss on the link, 0 to 1, measured over the latest 64 pings. A ping counts as
    /// lost if it is not answered in time, so the value includes loss in both directions.
    pub loss: f32,
    /// Number of pings on which `loss` is based, 0 to 64. With few pings, `loss` is unreliable.
    pub samples: u32,
}

impl LinkCondition {
    /// How long to wait for an ack on this link: `latency + 4 * jitter`, as in RFC 6298. `None`
    /// until the peer has answered a ping.
    pub fn timeout(&self) -> Option<Duration> {
        self.latency.map(|latency| latency + self.jitter * TIMEOUT_DEVIATIONS)
    }
}

/// Measures one link, or several links as one. Takes constant time per ping and 24 bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LinkMeter {
    round_trip: RoundTrip,
    outcomes: Outcomes,
}

impl LinkMeter {
    /// Records an answered ping. `took` is `None` if the answer came another way, so that its time
    /// does not describe this link.
    pub fn answered(&mut self, took: Option<Duration>) {
        self.outcomes.record(false);
        if let Some(took) = took {
            self.round_trip.record(took);
        }
    }

    /// Records the round trip of a late answer. The ping stays counted as unanswered.
    pub fn late(&mut self, took: Duration) {
        self.round_trip.record(took);
    }

    /// Records a ping that was not answered in time.
    pub fn unanswered(&mut self) {
        self.outcomes.record(true);
    }

    /// The smoothed round-trip time.
    pub fn round_trip(&self) -> RoundTrip {
        self.round_trip
    }

    /// The current quality of the link.
    pub fn condition(&self) -> LinkCondition {
        LinkCondition {
            latency: self.round_trip.mean(),
            jitter: self.round_trip.deviation(),
            loss: self.outcomes.share_of_latest(LINK_WINDOW),
            samples: self.outcomes.len(),
        }
    }

    /// Share of the latest `count` pings that were not answered in time, 0 to 1. If there were
    /// fewer pings, all of them count.
    pub fn loss_of_latest(&self, count: u32) -> f32 {
        self.outcomes.share_of_latest(count)
    }
}

/// The latest 64 outcomes: a set bit is a lost ping.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Outcomes {
    /// The latest outcome is the lowest bit.
    bits: u64,
    len: u8,
}

impl Outcomes {
    fn record(&mut self, lost: bool) {
        self.bits = self.bits << 1 | u64::from(lost);
        self.len = (self.len + 1).min(LINK_WINDOW as u8);
    }

    fn len(self) -> u32 {
        u32::from(self.len)
    }

    fn share_of_latest(self, count: u32) -> f32 {
        let count = count.min(self.len());
        if count == 0 {
            return 0.0;
        }
        let latest = self.bits << (u64::BITS - count);
        latest.count_ones() as f32 / count as f32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn an_unused_link_has_default_values() {
        let condition = LinkMeter::default().condition();
        assert_eq!(condition, LinkCondition::default());
        assert_eq!(condition.timeout(), None);
    }

    #[test]
    fn loss_covers_only_the_latest_pings() {
        let mut meter = LinkMeter::default();
        (0..3).for_each(|_| meter.answered(Some(ms(10))));
        meter.unanswered();
        let condition = meter.condition();
        assert_eq!((condition.loss, condition.samples), (0.25, 4));
        assert_eq!((meter.loss_of_latest(1), meter.loss_of_latest(2)), (1.0, 0.5));
        (0..LINK_WINDOW).for_each(|_| meter.answered(None));
        let condition = meter.condition();
        assert_eq!((condition.loss, condition.samples), (0.0, LINK_WINDOW));
        (0..16).for_each(|_| meter.unanswered());
        assert_eq!(meter.condition().loss, 0.25);
    }

    #[test]
    fn an_answer_without_a_round_trip_time_does_not_change_the_latency() {
        let mut meter = LinkMeter::default();
        meter.answered(Some(ms(100)));
        meter.answered(None);
        let condition = meter.condition();
        assert_eq!((condition.latency, condition.jitter), (Some(ms(100)), ms(50)));
        assert_eq!(condition.timeout(), Some(ms(300)));
        assert!(size_of::<LinkMeter>() <= 24);
    }
}
