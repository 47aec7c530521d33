//! Measures the round trips to the other voters, and how long the voters' disk writes take.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::message::{Reply, Request};
use crate::network::{NEW_CONNECTION_ROUND_TRIPS, Network, Peers, SILENT_HEARTBEATS};

/// The number of samples that are kept. One busy moment then changes no estimate.
const SAMPLES: usize = 3;

/// How often the latency of each other voter, and of a slow disk, is measured.
pub(crate) const MEASURE_INTERVAL: Duration = Duration::from_secs(5);

/// The writes that may follow each other between two messages of a Raft leader: a snapshot, the purge
/// of the log, an entry, and the age of the log. A new leader needs as many.
const WRITES_PER_STEP: u32 = 4;

/// What this voter has measured, and what the others have told it.
#[derive(Debug)]
pub(crate) struct Latency {
    heartbeat: Duration,
    writes: Samples,
    peers: Mutex<BTreeMap<String, Peer>>,
}

#[derive(Debug, Default)]
struct Peer {
    round_trips: Samples,
    write_time: Duration,
}

/// The latest measurements of one duration. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Samples(Arc<Mutex<VecDeque<Duration>>>);

impl Samples {
    pub(crate) fn add(&self, took: Duration) {
        let mut samples = self.lock();
        samples.truncate(SAMPLES - 1);
        samples.push_front(took);
    }

    /// Zero without a sample.
    fn median(&self) -> Duration {
        let mut samples = Vec::from_iter(self.lock().iter().copied());
        samples.sort_unstable();
        samples.get(samples.len() / 2).copied().unwrap_or_default()
    }

    /// `None` until there are enough samples, because the first call opens a connection.
    fn minimum(&self) -> Option<Duration> {
        let samples = self.lock();
        samples.iter().min().copied().filter(|_| samples.len() == SAMPLES)
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<Duration>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Latency {
    /// `writes` are the samples of this voter's disk.
    pub(crate) fn new(heartbeat: Duration, writes: Samples) -> Latency {
        Latency { heartbeat, writes, peers: Mutex::default() }
    }

    /// The round trip to the most distant voter.
    pub(crate) fn round_trip(&self) -> Duration {
        let peers = self.peers();
        peers.values().filter_map(|peer| peer.round_trips.minimum()).max().unwrap_or_default()
    }

    /// How long a write of this voter takes.
    pub(crate) fn write_time(&self) -> Duration {
        self.writes.median()
    }

    /// The longest write time of all voters. The name is `None` for this voter.
    pub(crate) fn slowest_disk(&self) -> (Duration, Option<String>) {
        let own = (self.write_time(), None);
        let peers = self.peers();
        peers.iter().map(|(name, peer)| (peer.write_time, Some(name.clone()))).fold(own, Ord::max)
    }

    /// How long a Raft leader with this voter's disk may be silent while it writes. Zero if that fits
    /// into the usual election timeout.
    pub(crate) fn disk_delay(&self) -> Duration {
        let write_time = self.write_time();
        let is_slow = write_time * 3 / 2 > self.heartbeat;
        if is_slow { write_time * WRITES_PER_STEP } else { Duration::ZERO }
    }

    /// What distance and disks may add to a call, including the writes of its recipient.
    pub(crate) fn call_delay(&self) -> Duration {
        self.round_trip() * NEW_CONNECTION_ROUND_TRIPS + self.slowest_disk().0 * WRITES_PER_STEP
    }

    fn peers(&self) -> MutexGuard<'_, BTreeMap<String, Peer>> {
        self.peers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Measures the calls to the voter `name`, until `latency` is dropped. These calls also keep a
/// connection open between followers, which shortens an election.
pub(crate) async fn measure<N: Network>(
    latency: Weak<Latency>,
    peers: Arc<Peers<N>>,
    hello: Request,
    name: String,
) {
    while latency.strong_count() > 0 {
        let begun = Instant::now();
        // A voter that has lost its log answers this call, but must still count as silent.
        let answer = peers.call_untracked(&name, &hello, peers.call_limit()).await;
        let Some(latency) = latency.upgrade() else { return };
        let pause = {
            let mut measured = latency.peers();
            let peer = measured.entry(name.clone()).or_default();
            if let Ok(Reply::Hello { write_time, .. }) = answer {
                peer.round_trips.add(begun.elapsed());
                peer.write_time = write_time;
            }
            match (peer.round_trips.minimum(), answer) {
                (Some(_), _) => MEASURE_INTERVAL,
                (None, Ok(_)) => peers.heartbeat,
                (None, Err(_)) => MEASURE_INTERVAL.min(peers.heartbeat * SILENT_HEARTBEATS),
            }
        };
        drop(latency);
        sleep(pause).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn a_slow_disk_delays_elections_from_its_first_write_but_one_slow_write_does_not() {
        for (writes_ms, delay_ms) in [
            (&[600][..], 2_400),
            (&[600, 600, 1], 2_400),
            (&[600, 600, 1, 1], 0),
            (&[1, 1, 600], 0),
            (&[30, 30, 30], 0),
        ] {
            let latency = Latency::new(MS * 50, Samples::default());
            writes_ms.iter().for_each(|ms| latency.writes.add(MS * *ms));
            assert_eq!(latency.disk_delay(), MS * delay_ms, "{writes_ms:?}");
        }
    }
}
