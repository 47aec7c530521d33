//! Metrics that only rise: the totals of [`NodeStats`].

use std::fmt;
use std::time::Duration;

use headcount_swim::RoundTrips;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;

use super::{describe, family};
use crate::base::stats::NodeStats;

pub(super) fn encode(encoder: &mut DescriptorEncoder<'_>, stats: &NodeStats) -> fmt::Result {
    for (name, help, total) in totals(stats) {
        let counter = ConstCounter::new(total);
        let metric = describe(encoder, name, help, counter.metric_type())?;
        counter.encode(metric)?;
    }
    families(encoder, stats)?;
    round_trips(encoder, &stats.protocol.round_trips)
}

/// Counters with a label.
fn families(encoder: &mut DescriptorEncoder<'_>, stats: &NodeStats) -> fmt::Result {
    let (p, k) = (&stats.protocol, &stats.seal);
    let help = "Frames dropped because they were not valid messages of this cluster, by reason";
    let rejected = [
        ("not_encrypted", k.refused_plain),
        ("unknown_key", k.refused_key),
        ("altered", k.refused_altered),
        ("replayed", k.refused_replayed),
        ("foreign_cluster", p.foreign_rejected),
        ("malformed", p.malformed_rejected),
    ];
    family(encoder, "frames_rejected", help, "reason", ConstCounter::new, rejected)?;

    let help = "Table exchanges started: with tables in datagrams, with sketches (set reconciliation), or \
                over streams";
    let exchanges = [
        ("datagram", p.exchanges_datagram),
        ("sketch", p.exchanges_sketch),
        ("stream", p.exchanges_stream),
    ];
    family(encoder, "exchanges", help, "method", ConstCounter::new, exchanges)?;

    let help = "Entries dropped because a queue was full: datagrams to send, updates to gossip, pings for \
                other members (ping-req), datagrams that waited for a stream, what the transport received, \
                and datagrams of the key-value store";
    let dropped = [
        ("outbox", p.outbox_dropped),
        ("dissemination", p.dissemination_dropped),
        ("pings", p.relays_dropped),
        ("tunnel", p.tunnel_dropped),
        ("inbox", stats.sockets.inbox_dropped),
        ("store", stats.store_dropped),
    ];
    family(encoder, "buffer_dropped", help, "buffer", ConstCounter::new, dropped)
}

fn round_trips(encoder: &mut DescriptorEncoder<'_>, trips: &RoundTrips) -> fmt::Result {
    let bounds = RoundTrips::BOUNDS.iter().map(Duration::as_secs_f64).chain([f64::INFINITY]);
    let buckets: Vec<(f64, u64)> = bounds.zip(trips.buckets).collect();
    let (sum, count) = (trips.sum.as_secs_f64(), trips.buckets.iter().sum());
    let (name, help) = ("ping_round_trip_seconds", "Round-trip times of pings");
    let mut metric = describe(encoder, name, help, MetricType::Histogram)?;
    metric.encode_histogram::<NoLabelSet>(sum, count, &buckets, None)
}

/// Counters without a label: name without the suffix `_total`, help text and value.
fn totals(stats: &NodeStats) -> [(&'static str, &'static str, u64); 44] {
    let (p, s, k) = (&stats.protocol, &stats.sockets, &stats.seal);
    [
        ("datagrams_sent", "Datagrams sent", p.datagrams_sent),
        ("datagrams_received", "Datagrams received, including invalid ones", p.datagrams_received),
        ("datagram_sent_bytes", "Bytes sent in datagrams", p.bytes_sent),
        ("datagram_received_bytes", "Bytes received in datagrams", p.bytes_received),
        ("stream_sent_bytes", "Bytes sent on streams", p.stream_bytes_sent),
        ("stream_received_bytes", "Bytes received on streams", p.stream_bytes_received),
        (
            "claims_refused",
            "Membership updates dropped because they exceeded a limit",
            p.claims_refused,
        ),
        (
            "newer_claims_sent",
            "Newer membership updates sent back to peers that gossiped outdated ones",
            p.newer_claims_sent,
        ),
        (
            "datagrams_tunneled",
            "Datagrams sent over streams because UDP did not reach their recipient",
            p.datagrams_tunneled,
        ),
        (
            "queries_dropped",
            "Queries about members that this node did not answer",
            p.queries_dropped,
        ),
        (
            "records_withheld",
            "Answers sent without records because the address was not verified",
            p.records_withheld,
        ),
        ("table_rounds", "Rounds in which this node gossiped its whole table", p.table_rounds),
        (
            "corrections_withheld",
            "Answers to outdated gossip not sent because of the rate limit for each peer",
            p.corrections_withheld,
        ),
        (
            "congestion_withheld",
            "Datagrams and streams withheld because the path to their recipient was congested",
            p.congestion_withheld,
        ),
        ("probes", "Probes started", p.probes),
        ("probes_failed", "Probes without any ack", p.probes_failed),
        ("probes_indirect", "Probes that asked relays for help (ping-req)", p.probes_indirect),
        ("investigations", "Investigations of silent members (observers)", p.investigations),
        ("queries_sent", "Questions to other observers about a silent member", p.queries_sent),
        ("link_tests", "Link tests started", p.link_tests),
        ("quorum_pings", "Pings to voters that renew their leases", p.quorum_pings),
        (
            "parameters_refused",
            "Cluster parameters received that this node cannot use",
            p.parameters_refused,
        ),
        (
            "quarantines",
            "Times when this node accused nobody for a while, because it was stalled or isolated",
            p.quarantines,
        ),
        ("refutations", "Suspicions about this node that it refuted", p.refutations),
        ("failures_declared", "Members that this node itself declared failed", p.failures_declared),
        (
            "failures_proven",
            "Failures accepted at once through fast crash detection",
            p.failures_proven,
        ),
        (
            "wills_taken",
            "Processes that this node agreed to watch for fast crash detection",
            p.wills_taken,
        ),
        (
            "verifications",
            "Failure reports that this node first verified with the member itself",
            p.verifications,
        ),
        (
            "missing_updates_sent",
            "Recent updates sent to peers whose table hash showed that they missed them",
            p.missing_updates_sent,
        ),
        (
            "streams_redirected",
            "Incoming streams redirected to other members to limit table transfers",
            p.streams_redirected,
        ),
        (
            "streams_refused",
            "Incoming streams refused because too many were open",
            p.streams_refused + s.streams_refused,
        ),
        ("streams_opened", "Streams opened to peers", s.streams_opened),
        ("streams_accepted", "Streams accepted from peers", s.streams_accepted),
        ("streams_failed", "Streams that ended before they were complete", s.streams_failed),
        ("streams_foreign", "Streams of another protocol, such as HTTP", s.streams_foreign),
        ("calls_waited", "Calls of this node that had to wait for room", stats.calls.waited),
        (
            "calls_overloaded",
            "Calls of this node that ended without finding room",
            stats.calls.overloaded,
        ),
        (
            "calls_refused",
            "Times that this node refused a call for lack of room",
            stats.calls.refused,
        ),
        (
            "calls_banned",
            "Calls that this node refused because their caller is banned",
            stats.calls.banned,
        ),
        ("send_errors", "Datagrams that could not be encrypted or sent", s.send_errors),
        ("send_blocked", "Datagrams dropped because the send buffer was full", s.send_blocked),
        ("receive_errors", "Errors while receiving datagrams", s.receive_errors),
        ("accept_errors", "Errors while accepting streams", s.accept_errors),
        (
            "streams_without_key",
            "Streams refused because the peer had no key of this node",
            k.streams_without_key,
        ),
    ]
}
