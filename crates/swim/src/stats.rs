//! Counters of one engine.

use std::time::Duration;

/// Running totals of one engine. All start at zero and never decrease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stats {
    /// Datagrams handed to the driver.
    pub datagrams_sent: u64,
    /// Bytes of these datagrams, without IP and UDP headers.
    pub bytes_sent: u64,
    /// Datagrams received, including invalid ones.
    pub datagrams_received: u64,
    /// Bytes of these datagrams, without IP and UDP headers.
    pub bytes_received: u64,
    /// Bytes sent on streams, including length prefixes.
    pub stream_bytes_sent: u64,
    /// Bytes received on streams, without length prefixes.
    pub stream_bytes_received: u64,
    /// Frames of other clusters, dropped.
    pub foreign_rejected: u64,
    /// Malformed or damaged frames, dropped.
    pub malformed_rejected: u64,
    /// Claims dropped because they exceeded a limit.
    pub claims_refused: u64,
    /// Newer claims sent to peers that had sent outdated ones.
    pub newer_claims_sent: u64,
    /// Probes started.
    pub probes: u64,
    /// Probes without any ack.
    pub probes_failed: u64,
    /// Probes that asked relays for help (ping-req).
    pub probes_indirect: u64,
    /// Suspicions about this node that it refuted.
    pub refutations: u64,
    /// Members that this node itself declared failed.
    pub failures_declared: u64,
    /// Failures that this node accepted at once, because a will proved them.
    pub failures_proven: u64,
    /// Wills of other members that this node took.
    pub wills_taken: u64,
    /// Investigations of silent members. Only with the detector `observers`.
    pub investigations: u64,
    /// Queries sent to other observers about a member.
    pub queries_sent: u64,
    /// Link tests started.
    pub link_tests: u64,
    /// Pings sent to voters to renew their leases.
    pub quorum_pings: u64,
    /// Cluster parameters received that this node cannot use.
    pub parameters_refused: u64,
    /// Times when this node accused nobody for a while, because it had been stalled or isolated.
    pub quarantines: u64,
    /// Death claims that this node first verified with the member itself.
    pub verifications: u64,
    /// Table exchanges started with tables in datagrams.
    pub exchanges_datagram: u64,
    /// Table exchanges started with sketches (set reconciliation).
    pub exchanges_sketch: u64,
    /// Table exchanges started over streams.
    pub exchanges_stream: u64,
    /// Recent updates sent to peers whose table hash showed that they missed them.
    pub missing_updates_sent: u64,
    /// Callers redirected to other members because the transfer budget was spent.
    pub streams_redirected: u64,
    /// Outgoing datagrams dropped because the queue was full.
    pub outbox_dropped: u64,
    /// The longest that the queue of outgoing datagrams has been. The driver empties it after each input.
    pub outbox_peak: u64,
    /// Claims dropped from the gossip queue because it was full. Table exchanges spread them later.
    pub dissemination_dropped: u64,
    /// Incoming streams refused because too many were open.
    pub streams_refused: u64,
    /// Ping-reqs dropped because too many pings were pending.
    pub relays_dropped: u64,
    /// Queries that got no answer: the sender is no live member here, or too many queries were open.
    pub queries_dropped: u64,
    /// Answers that went without their records, because the request came from another address than the
    /// sender's recorded one, and that address was not verified. Table exchanges send the records later.
    pub records_withheld: u64,
    /// Datagrams sent over streams, because UDP did not reach their recipient.
    pub datagrams_tunneled: u64,
    /// Datagrams that should have gone over a stream too, but found none in time.
    pub tunnel_dropped: u64,
    /// Round trips of pings.
    pub round_trips: RoundTrips,
}

/// A histogram of ping round trips: from the first datagram to the ack of the target itself, late acks
/// included.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RoundTrips {
    /// Number of round trips in each bucket. Those above the last bound are at the end.
    pub buckets: [u64; RoundTrips::BOUNDS.len() + 1],
    /// Sum of all round trips.
    pub sum: Duration,
}

impl RoundTrips {
    /// The largest round trip of each bucket but the last.
    pub const BOUNDS: [Duration; 13] = [
        Duration::from_micros(250),
        Duration::from_micros(500),
        Duration::from_millis(1),
        Duration::from_micros(2_500),
        Duration::from_millis(5),
        Duration::from_millis(10),
        Duration::from_millis(25),
        Duration::from_millis(50),
        Duration::from_millis(100),
        Duration::from_millis(250),
        Duration::from_millis(500),
        Duration::from_secs(1),
        Duration::from_millis(2_500),
    ];

    pub(crate) fn add(&mut self, round_trip: Duration) {
        let bucket = RoundTrips::BOUNDS.partition_point(|bound| *bound < round_trip);
        self.buckets[bucket] += 1;
        self.sum = self.sum.saturating_add(round_trip);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_trip_is_in_the_first_bucket_whose_bound_it_does_not_exceed() {
        let mut trips = RoundTrips::default();
        let times = [0, 250, 251, 2_500_000, 2_500_001].map(Duration::from_micros);
        times.into_iter().for_each(|time| trips.add(time));
        assert_eq!(trips.buckets, [2, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 1]);
        assert_eq!(trips.sum, times.iter().sum());
    }
}
