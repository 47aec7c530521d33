//! Adapts the Raft heartbeat to the measured latency of calls and disk writes.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::message::{Reply, Request};
use crate::network::{Network, Peers};

/// This many measurements must agree, so that a busy moment changes nothing.
const MEASUREMENTS: usize = 3;

/// The heartbeat stops doubling once it has reached this value.
const LONGEST: Duration = Duration::from_secs(10);

/// How often the latency of each other voter, and of a slow disk, is measured.
pub(crate) const MEASURE_INTERVAL: Duration = Duration::from_secs(5);

/// This voter's measured latencies, and the heartbeats that the other voters need.
#[derive(Debug)]
pub(crate) struct HeartbeatTuner {
    shortest: Duration,
    calls: Mutex<BTreeMap<String, Peer>>,
    writes: Latencies,
}

#[derive(Debug, Default)]
struct Peer {
    calls: Latencies,
    /// The heartbeat that the peer needs for its own calls and writes.
    needs: Duration,
}

/// The last measurements.
#[derive(Clone, Debug, Default)]
pub(crate) struct Latencies(Arc<Mutex<VecDeque<Duration>>>);

impl Latencies {
    pub(crate) fn add(&self, took: Duration) {
        let mut times = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        times.truncate(MEASUREMENTS - 1);
        times.push_front(took);
    }

    /// The minimum and the maximum. Both are zero until there are [`MEASUREMENTS`] samples.
    fn range(&self) -> (Duration, Duration) {
        let times = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let range = times.iter().min().zip(times.iter().max());
        let range = range.filter(|_| times.len() == MEASUREMENTS);
        range.map_or_else(Default::default, |(quickest, slowest)| (*quickest, *slowest))
    }
}

impl HeartbeatTuner {
    /// `shortest` is the configured heartbeat, and `writes` are the latencies of this voter's disk.
    pub(crate) fn new(shortest: Duration, writes: Latencies) -> HeartbeatTuner {
        HeartbeatTuner { shortest, calls: Mutex::default(), writes }
    }

    /// The heartbeat that this voter needs for its own calls and writes.
    pub(crate) fn needs(&self) -> Duration {
        self.range().0
    }

    /// The heartbeat that this voter needs, by its fastest and by its slowest samples. A Raft call
    /// times out after 1.75 heartbeats, which must cover three round trips for a new connection and
    /// two disk writes by the recipient.
    fn range(&self) -> (Duration, Duration) {
        let needs = |call: Duration, write: Duration| call * 7 / 4 + write * 3 / 2;
        let (mut quickest, mut slowest) = (Duration::ZERO, Duration::ZERO);
        for peer in self.calls().values() {
            let calls = peer.calls.range();
            (quickest, slowest) = (quickest.max(calls.0), slowest.max(calls.1));
        }
        let writes = self.writes.range();
        (needs(quickest, writes.0), needs(slowest, writes.1))
    }

    /// The new heartbeat, if it should change. It grows if even the fastest samples need more than
    /// `present`, and shrinks if even the slowest need less.
    pub(crate) fn change(&self, present: Duration) -> Option<Duration> {
        let others = self.calls().values().map(|peer| peer.needs).max().unwrap_or_default();
        let (least, most) = self.range();
        let longer = self.round_up(least.max(others));
        // A margin against oscillation.
        let shorter = self.round_up(most.max(others) * 5 / 4);
        (longer > present).then_some(longer).or((shorter < present).then_some(shorter))
    }

    /// Whether a recent write was too slow for the configured heartbeat.
    pub(crate) fn has_slow_disk(&self) -> bool {
        self.writes.range().1 * 3 / 2 > self.shortest
    }

    /// Rounds up to the configured heartbeat times a power of two, so that all voters arrive at the
    /// same value.
    fn round_up(&self, needs: Duration) -> Duration {
        let mut heartbeat = self.shortest;
        while heartbeat < needs.min(LONGEST) {
            heartbeat *= 2;
        }
        heartbeat
    }

    fn calls(&self) -> MutexGuard<'_, BTreeMap<String, Peer>> {
        self.calls.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Measures the latency of calls to the voter `name`, until `tuner` is dropped.
pub(crate) async fn measure<N: Network>(
    tuner: Weak<HeartbeatTuner>,
    peers: Arc<Peers<N>>,
    hello: Request,
    name: String,
) {
    while tuner.strong_count() > 0 {
        let begun = Instant::now();
        // This timeout differs from Raft's, so the result must not change which voters count as
        // silent.
        let answer = peers.call_untracked(&name, &hello, MEASURE_INTERVAL).await;
        let Some(tuner) = tuner.upgrade() else { return };
        let mut pause = MEASURE_INTERVAL;
        if let Ok(Reply::Hello { needs, .. }) = answer {
            let mut calls = tuner.calls();
            let peer = calls.entry(name.clone()).or_default();
            peer.calls.add(begun.elapsed());
            peer.needs = needs.unwrap_or_default();
            if peer.calls.range().0.is_zero() {
                pause = tuner.shortest;
            }
        }
        drop(tuner);
        sleep(pause).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BEAT: Duration = Duration::from_millis(50);

    fn tuner(call_ms: u64, write_ms: u64) -> HeartbeatTuner {
        let tuner = HeartbeatTuner::new(BEAT, Latencies::default());
        for _ in 0..MEASUREMENTS {
            tuner
                .calls()
                .entry("b".to_owned())
                .or_default()
                .calls
                .add(Duration::from_millis(call_ms));
            tuner.writes.add(Duration::from_millis(write_ms));
        }
        tuner
    }

    #[test]
    fn the_heartbeat_interval_grows_and_shrinks_with_network_and_disk_latency() {
        for (call_ms, write_ms, beats) in
            [(1, 5, 1), (10, 30, 2), (25, 1, 1), (100, 5, 4), (9_000, 0, 256)]
        {
            let longer = tuner(call_ms, write_ms).change(BEAT);
            assert_eq!(longer, (beats > 1).then_some(BEAT * beats), "{call_ms} and {write_ms} ms");
        }
        assert_eq!(tuner(25, 0).change(BEAT * 2), None, "it would soon be too short again");
        assert_eq!(tuner(20, 0).change(BEAT * 2), Some(BEAT));
    }

    #[test]
    fn one_slow_call_changes_nothing_and_a_slow_voter_slows_all() {
        let tuner = tuner(1, 1);
        tuner.calls().get_mut("b").expect("measured").calls.add(Duration::from_secs(1));
        assert_eq!((tuner.change(BEAT), tuner.change(BEAT * 2)), (None, None));
        tuner.calls().get_mut("b").expect("measured").needs = BEAT * 3;
        assert_eq!(tuner.change(BEAT), Some(BEAT * 4));
        assert!(tuner.needs() < BEAT, "it tells others only what it needs itself");
    }
}
