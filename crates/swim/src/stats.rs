//! Counters of one engine.

use std::time::Duration;

/// The protocol counters of one node. All start at zero and never decrease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stats {
    /// Datagrams that the protocol has sent.
    pub datagrams_sent: u64,
    /// Bytes of the datagrams sent, without IP and UDP headers.
    pub bytes_sent: u64,
    /// Datagrams received, including invalid ones.
    pub datagrams_received: u64,
    /// Bytes of the datagrams received, without IP and UDP headers.
    pub bytes_received: u64,
    /// Bytes sent on streams, including length prefixes.
    pub stream_bytes_sent: u64,
    /// Bytes received on streams, without length prefixes.
    pub stream_bytes_received: u64,
    /// Messages dropped because they came from another cluster, or from an unknown process at the
    /// address of a member that has left.
    pub foreign_rejected: u64,
    /// Messages dropped because they were malformed or damaged.
    pub malformed_rejected: u64,
    /// Incoming membership updates that this node rejected. For example, the update was invalid, or
    /// the member table was full. An update that marks a member as evicted is accepted only if this
    /// node knows of the operator's ban.
    pub claims_refused: u64,
    /// Membership updates sent in reply to outdated gossip.
    pub newer_claims_sent: u64,
    /// Probes started.
    pub probes: u64,
    /// Probes without any ack.
    pub probes_failed: u64,
    /// Probes in which this node asked other members to ping the target (ping-req).
    pub probes_indirect: u64,
    /// Times that this node refuted a suspicion about itself.
    pub refutations: u64,
    /// Members that this node itself declared failed.
    pub failures_declared: u64,
    /// Times that this node marked a member as failed immediately, with proof that the member's
    /// process had ended. The proof comes from fast crash detection: peers notice a crash when
    /// their connections to the member close.
    pub failures_proven: u64,
    /// Times that this node agreed to watch another member for fast crash detection. A member gives
    /// each watcher a secret, called a *will*. The watcher reveals the secret only after a crash,
    /// so peers accept it as proof.
    pub wills_taken: u64,
    /// Investigations that this node started after a member missed a ping. In an investigation, the
    /// node asks the member's other observers (the peers that probe the member) whether the member
    /// is alive. Counted only if the failure detector is set to `observers`.
    pub investigations: u64,
    /// Queries that this node sent to ask a peer whether another member is alive. Each recipient
    /// counts as one query.
    pub queries_sent: u64,
    /// Link tests started. In a link test, several members vote on whether a member's links lose
    /// too many packets.
    pub link_tests: u64,
    /// Pings that this node sent to confirm that it can still reach a quorum. The pings go to
    /// voters, the members that count toward the quorum.
    pub quorum_pings: u64,
    /// How often this node refused a peer's cluster-wide failure detector settings as invalid or
    /// unsupported.
    pub parameters_refused: u64,
    /// Times that this node temporarily stopped suspecting other members, because it had itself
    /// been stalled or isolated.
    pub quarantines: u64,
    /// Failure reports that this node checked by probing the reported member.
    pub verifications: u64,
    /// Rounds in which this node gossiped its member table. See
    /// [`GossipMode::Tables`](crate::GossipMode::Tables).
    pub table_rounds: u64,
    /// Anti-entropy exchanges that this node started by sending its member table in a datagram.
    pub exchanges_datagram: u64,
    /// Anti-entropy exchanges that this node started by sending a sketch. A sketch is a compact
    /// summary of the member table, used to find the entries that differ (set reconciliation).
    pub exchanges_sketch: u64,
    /// Anti-entropy exchanges that this node started over a stream.
    pub exchanges_stream: u64,
    /// Recent membership updates that this node sent again because a peer had missed them. The node
    /// detects missed updates by comparing hashes of the member tables.
    pub missing_updates_sent: u64,
    /// Requests for the member table that this node redirected to other members, because it had
    /// reached its rate limit for table transfers.
    pub streams_redirected: u64,
    /// Outgoing datagrams dropped because the queue was full.
    pub outbox_dropped: u64,
    /// The peak length of the queue of outgoing datagrams.
    pub outbox_peak: u64,
    /// Membership updates dropped from the gossip queue because it was full. Anti-entropy delivers
    /// these updates later.
    pub dissemination_dropped: u64,
    /// Incoming streams refused because too many were open.
    pub streams_refused: u64,
    /// Ping-reqs dropped because too many pings were pending.
    pub relays_dropped: u64,
    /// Liveness queries that this node ignored. Such a query asks whether a member is alive. A
    /// query is ignored if its sender is not a known live member, or if too many queries are
    /// pending.
    pub queries_dropped: u64,
    /// Replies from which this node omitted member records, because it had not verified the
    /// requester's address. Anti-entropy delivers the records later.
    pub records_withheld: u64,
    /// Replies to outdated gossip that this node did not send, because the sender had reached its
    /// rate limit.
    pub corrections_withheld: u64,
    /// Datagrams and streams that this node withheld, because the network path to their recipient
    /// was congested.
    pub congestion_withheld: u64,
    /// Datagrams that this node sent over TCP, because the recipient could not be reached by UDP.
    pub datagrams_tunneled: u64,
    /// Datagrams that could not be tunneled over TCP, because no connection was available in time.
    pub tunnel_dropped: u64,
    /// A histogram of the round-trip times of pings.
    pub round_trips: RoundTrips,
}

/// A histogram of round-trip times, measured from the first ping of a probe to the target's direct
/// ack. Late acks are included.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RoundTrips {
    /// Number of round trips in each bucket. The last bucket counts the round trips that exceed all
    /// of [`RoundTrips::BOUNDS`].
    pub buckets: [u64; RoundTrips::BOUNDS.len() + 1],
    /// The sum of all round-trip times.
    pub sum: Duration,
}

impl RoundTrips {
    /// The inclusive upper bounds of the histogram's buckets. One more bucket holds all longer
    /// round trips.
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
