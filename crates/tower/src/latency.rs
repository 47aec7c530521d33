//! The recent latency of a service as one number.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

/// The peak-sensitive moving average of Finagle and tower. A slower response counts at once; a
/// faster one is averaged in as time passes. In addition, a pending request counts with its age, so
/// a stalled service is noticed before the first request times out.
#[derive(Debug)]
pub(crate) struct Latency {
    decay: Duration,
    /// Smallest latency assumed for a failed request, and for the first request while it is
    /// pending.
    penalty: Duration,
    /// The average in seconds and its time; `None` before the first response.
    average: Option<(f64, Instant)>,
    /// Start time of each pending request.
    pending: BTreeMap<u64, Instant>,
    requests: u64,
}

impl Latency {
    pub(crate) fn new(decay: Duration, penalty: Duration) -> Latency {
        Latency { decay, penalty, average: None, pending: BTreeMap::new(), requests: 0 }
    }

    /// Starts a request and returns its number.
    pub(crate) fn begin(&mut self, now: Instant) -> u64 {
        self.requests += 1;
        self.pending.insert(self.requests, now);
        self.requests
    }

    /// Completes a request.
    pub(crate) fn end(&mut self, request: u64, now: Instant, failed: bool) {
        let Some(started) = self.pending.remove(&request) else { return };
        let took = now.saturating_duration_since(started);
        let took = if failed { took.max(self.penalty) } else { took };
        let took = took.as_secs_f64();
        let average = self.average(now).unwrap_or_default();
        let weight = self.average.map_or(1.0, |(_, at)| 1.0 - self.decayed(at, now));
        let next = if took > average { took } else { average + (took - average) * weight };
        self.average = Some((next, now));
    }

    /// The expected latency in seconds.
    pub(crate) fn seconds(&self, now: Instant) -> f64 {
        let oldest = self.pending.first_key_value().map(|(_, started)| {
            let age = now.saturating_duration_since(*started);
            if self.average.is_none() { age.max(self.penalty) } else { age }
        });
        let oldest = oldest.unwrap_or_default().as_secs_f64();
        self.average(now).unwrap_or_default().max(oldest)
    }

    /// Number of pending requests.
    pub(crate) fn pending(&self) -> usize {
        self.pending.len()
    }

    /// The average decays without responses, so that a slow service is tried again.
    fn average(&self, now: Instant) -> Option<f64> {
        self.average.map(|(value, at)| value * self.decayed(at, now))
    }

    fn decayed(&self, since: Instant, now: Instant) -> f64 {
        let age = now.saturating_duration_since(since).as_secs_f64();
        (-age / self.decay.as_secs_f64()).exp()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DECAY: Duration = Duration::from_secs(5);
    const PENALTY: Duration = Duration::from_secs(1);

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn a_slow_response_counts_at_once_and_decays() {
        let mut now = Instant::now();
        let mut latency = Latency::new(DECAY, PENALTY);
        for took in [10, 200] {
            let request = latency.begin(now);
            now += ms(took);
            latency.end(request, now, false);
        }
        assert!((latency.seconds(now) - 0.2).abs() < 1e-9);
        assert!((latency.seconds(now + DECAY) - 0.2 / std::f64::consts::E).abs() < 1e-3);
        let request = latency.begin(now);
        latency.end(request, now + ms(10), false);
        let after = latency.seconds(now + ms(10));
        assert!(after < 0.2 && after > 0.19, "{after}: one fast response changes little");
    }

    #[test]
    fn a_pending_request_counts_with_its_age() {
        let start = Instant::now();
        let mut latency = Latency::new(DECAY, PENALTY);
        let request = latency.begin(start);
        latency.end(request, start + ms(1), false);
        latency.begin(start + ms(1));
        latency.begin(start + ms(300));
        assert!((latency.seconds(start + ms(401)) - 0.4).abs() < 1e-9);
        assert_eq!(latency.pending(), 2);
    }

    #[test]
    fn a_failed_request_counts_as_a_slow_one() {
        let start = Instant::now();
        let mut latency = Latency::new(DECAY, PENALTY);
        let request = latency.begin(start);
        latency.end(request, start, true);
        assert!((latency.seconds(start) - 1.0).abs() < 1e-9);
        latency.end(request, start + DECAY, true);
        assert!(latency.seconds(start + DECAY) < 1.0, "the old failure has decayed");
    }

    #[test]
    fn a_new_service_gets_the_penalty_until_its_first_response() {
        let start = Instant::now();
        let mut latency = Latency::new(DECAY, PENALTY);
        assert!(latency.seconds(start) <= 0.0);
        let request = latency.begin(start);
        assert!((latency.seconds(start) - 1.0).abs() < 1e-9);
        latency.end(request, start + ms(2), false);
        assert!((latency.seconds(start + ms(2)) - 0.002).abs() < 1e-9);
    }
}
