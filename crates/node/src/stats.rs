//! Counters of a node.

use std::time::Duration;

use headcount_state::Standing;
use headcount_swim::Detector;
pub use headcount_swim::{Part, RoundTrips, Stats};

/// Counters of one node. Refreshed at least once a period.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeStats {
    /// Protocol counters.
    pub protocol: Stats,
    /// Socket counters.
    pub sockets: SocketStats,
    /// Encryption counters.
    pub seal: SealStats,
    /// Datagrams of the key-value store that were dropped because a queue between its task and the protocol task was
    /// full. Later comparisons repair the loss.
    pub store_dropped: u64,
    /// Counters of calls that found no room.
    pub calls: CallStats,
}

/// Counters of calls that found no room or were refused, including those of the voters and the store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CallStats {
    /// Calls of this node that had to wait for room, here or at the member.
    pub waited: u64,
    /// Calls of this node that were still waiting when their deadline passed or their caller gave up.
    pub overloaded: u64,
    /// Times that this node refused a call for lack of room. The caller repeats the call until its deadline.
    pub refused: u64,
    /// Calls that this node refused because their caller is banned.
    pub banned: u64,
}

/// Counters of encryption. Refused datagrams and streams change nothing on this node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SealStats {
    /// Datagrams refused because they were not encrypted.
    pub refused_plain: u64,
    /// Datagrams refused because this node does not have their key.
    pub refused_key: u64,
    /// Datagrams refused because they did not open: damaged, forged, or of another cluster.
    pub refused_altered: u64,
    /// Datagrams refused because they were copies of earlier ones.
    pub refused_replayed: u64,
    /// Streams refused because the peer had no key of this node.
    pub streams_without_key: u64,
    /// Bytes that encryption added to the datagrams sent. Included in [`Stats::bytes_sent`].
    pub overhead_sent: u64,
    /// Bytes that encryption added to the datagrams received. Included in [`Stats::bytes_received`].
    pub overhead_received: u64,
}

/// Counters of sockets and streams. Errors counted here never stop the node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SocketStats {
    /// Datagrams that the operating system refused to send.
    pub send_errors: u64,
    /// Datagrams dropped because the socket's send buffer was full.
    pub send_blocked: u64,
    /// Errors while receiving datagrams.
    pub receive_errors: u64,
    /// Datagrams and streams that arrived, and were dropped because a queue of the transport was full.
    pub inbox_dropped: u64,
    /// Errors while accepting streams.
    pub accept_errors: u64,
    /// Streams opened to peers, without failed attempts.
    pub streams_opened: u64,
    /// Streams accepted from peers and served.
    pub streams_accepted: u64,
    /// Streams not opened or served because too many were open. Streams refused by the protocol are
    /// in [`Stats::streams_refused`].
    pub streams_refused: u64,
    /// Streams that ended early: refused, broken, malformed or too slow.
    pub streams_failed: u64,
    /// Streams on which the caller spoke another protocol, such as HTTP. Included in `streams_failed`.
    pub streams_foreign: u64,
}

/// The detector settings of the cluster, the same at all members. [`crate::Node::set_parameters`] changes them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Parameters {
    /// The failure detector.
    pub detector: Detector,
    /// How long a member may be silent before it is declared failed.
    pub detection_time: Duration,
    /// The protocol period.
    pub period: Duration,
}

impl Parameters {
    pub(crate) fn of(config: &headcount_swim::Config) -> Parameters {
        let headcount_swim::Config { detector, detection_time, period, .. } = *config;
        Parameters { detector, detection_time, period }
    }
}

/// The condition of this node itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Condition {
    /// Whether the protocol task is running.
    pub running: bool,
    /// Time since the protocol task last ran. It wakes at least once a period and every two seconds.
    pub last_tick: Duration,
    /// Whether the protocol task exists but has not run for two periods, because its runtime is
    /// blocked or starved.
    pub stalled: bool,
    /// See [`crate::Node::is_ready`].
    pub ready: bool,
    /// This node's standing in its own view: member, left, displaced, evicted or backing off.
    pub standing: Standing,
    /// Local health score (Lifeguard): 0 is healthy. With the detector `lifeguard`, a node with a higher score is slower
    /// to suspect others.
    pub local_health: u8,
    /// Whether this node knows other members but hears none of them.
    pub isolated: bool,
    /// How strained this node is, in percent: an early warning that it is degrading. Based on its
    /// observers' measurements of their links to it, on late timers, and on its load. Advisory.
    pub warning: u8,
    /// Whether no member reaches this node at its advertised address, though this node hears them.
    pub not_reached: bool,
    /// Whether this process wakes up so late that its machine must be short of processor time.
    pub late: bool,
    /// Whether large datagrams of this node get lost, and small ones arrive.
    pub loses_large_datagrams: bool,
    /// By how many milliseconds the clocks of most peers are ahead of this node's. 0 if by less than a
    /// minute.
    pub clock_difference_ms: i64,
}

impl Condition {
    /// Whether the protocol runs and is not stalled. Suits a liveness probe.
    pub fn is_healthy(&self) -> bool {
        self.running && !self.stalled
    }
}
