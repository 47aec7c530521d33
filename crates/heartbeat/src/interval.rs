//! Adapts the heartbeat interval to the quality of a link.
//!
//! A node with the detector `swim` or `lifeguard` uses this rule for its protocol period, up to
//! `period_max`. The period is then never shorter than twice the response time, and above 2 % loss
//! each ping is sent twice. If the cluster's period changes, `period_max` keeps its value, clamped
//! to between one and ten times the new period. With `lifeguard`, poor local health stretches the
//! period further, up to nine times.

use std::time::Duration;

use crate::link::LinkCondition;

/// Share of lost pings: no effect up to the first value, full effect from the second on.
const LOSS: (f32, f32) = (0.01, 0.10);

/// Jitter as a fraction of the shortest interval: no effect up to the first value, full effect from
/// the second on.
const JITTER: (f32, f32) = (0.05, 0.25);

/// Fewer pings than this are not enough to judge a link.
const SAMPLES_MIN: u32 = 8;

/// The heartbeat interval for this link, from `base` to `max`.
///
/// A calm link gets the longest interval. Loss and jitter shorten it, so that lost heartbeats are
/// soon replaced. It is never shorter than an answer takes, so that a slow link is not taken for a
/// dead one. Until eight pings have been measured, it is `base`.
pub fn heartbeat_interval(base: Duration, max: Duration, link: &LinkCondition) -> Duration {
    let max = max.max(base);
    if link.samples < SAMPLES_MIN {
        return base;
    }
    let severity =
        |value: f32, (from, to): (f32, f32)| ((value - from) / (to - from)).clamp(0.0, 1.0);
    let jitter = link.jitter.as_secs_f32() / base.as_secs_f32().max(f32::MIN_POSITIVE);
    let trouble = severity(link.loss, LOSS).max(severity(jitter, JITTER));
    let interval = base + (max - base).mul_f32(1.0 - trouble);
    // An answer may take half of the interval; the rest is for indirect pings.
    let round_trip = link.timeout().map_or(Duration::ZERO, |timeout| timeout.saturating_mul(2));
    interval.max(round_trip.min(max))
}

#[cfg(test)]
mod tests {
    use super::*;

    const BASE: Duration = Duration::from_millis(500);
    const MAX: Duration = Duration::from_secs(2);

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    fn interval(latency_ms: u64, jitter_ms: u64, loss: f32) -> Duration {
        let (latency, jitter) = (Some(ms(latency_ms)), ms(jitter_ms));
        heartbeat_interval(BASE, MAX, &LinkCondition { latency, jitter, loss, samples: 64 })
    }

    #[test]
    fn a_calm_link_gets_fewer_heartbeats_than_a_lossy_one() {
        assert_eq!(interval(1, 0, 0.0), MAX);
        assert_eq!(interval(1, 0, 0.2), BASE);
        assert_eq!(interval(1, 125, 0.0), ms(1_002), "as long as an answer may take, twice");
        let some = interval(1, 0, 0.05);
        assert!(BASE < some && some < MAX, "{some:?}");
    }

    #[test]
    fn a_slow_link_gets_an_interval_of_two_timeouts_up_to_the_maximum() {
        assert_eq!(interval(400, 0, 0.2), ms(800));
        assert_eq!(interval(5_000, 0, 0.2), MAX);
    }

    #[test]
    fn an_unmeasured_link_gets_the_shortest_interval() {
        let unknown = LinkCondition { samples: 7, ..LinkCondition::default() };
        assert_eq!(heartbeat_interval(BASE, MAX, &unknown), BASE);
        let calm = LinkCondition { samples: 8, ..LinkCondition::default() };
        assert_eq!(heartbeat_interval(BASE, MAX, &calm), MAX);
        assert_eq!(heartbeat_interval(MAX, BASE, &calm), MAX, "the longest is the base at least");
    }
}
