//! Counters of a node.

use std::time::Duration;

use headcount_state::Standing;
use headcount_swim::Detector;
pub use headcount_swim::{Part, RoundTrips, Stats};

/// Counters of one node. Refreshed about once per protocol period, and at least every two seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeStats {
    /// Protocol counters.
    pub protocol: Stats,
    /// Socket counters.
    pub sockets: SocketStats,
    /// Encryption counters.
    pub seal: SealStats,
    /// Datagrams of the key-value store that were dropped because a queue between the store's task
    /// and the protocol task was full. Anti-entropy repairs the loss.
    pub store_dropped: u64,
    /// Counters of calls between members (RPCs) that were refused, or were delayed by overload.
    pub calls: CallStats,
}

/// Counters of calls (RPCs between members) that were refused, or were delayed by overload. The
/// counters include the internal calls that leader election and the key-value store make.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CallStats {
    /// Outgoing calls that had to wait because this node or the called member had too many calls in
    /// flight.
    pub waited: u64,
    /// Outgoing calls that got no free slot in time, or were cancelled while waiting. A call must
    /// wait if this node or the called member has too many calls in flight.
    pub overloaded: u64,
    /// Incoming calls that this node refused because it was overloaded. The caller retries until
    /// its deadline, and each refused attempt is counted.
    pub refused: u64,
    /// Calls that this node refused because their caller is banned.
    pub banned: u64,
}

/// Encryption counters, including counts of refused datagrams and streams. Refused traffic does not
/// affect this node's state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SealStats {
    /// Datagrams refused because they were not encrypted.
    pub refused_plain: u64,
    /// Datagrams refused because they were encrypted with a key that this node does not have.
    pub refused_key: u64,
    /// Datagrams refused because decryption failed: they were damaged, forged, or from another
    /// cluster.
    pub refused_altered: u64,
    /// Datagrams refused by replay protection, because they duplicated earlier datagrams.
    pub refused_replayed: u64,
    /// Streams refused because the peer shares no encryption key with this node.
    pub streams_without_key: u64,
    /// Bytes that encryption added to the datagrams sent. Included in [`Stats::bytes_sent`].
    pub overhead_sent: u64,
    /// Bytes that encryption added to the datagrams received. Included in
    /// [`Stats::bytes_received`].
    pub overhead_received: u64,
}

/// Counters of sockets and streams. Errors counted here never stop the node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SocketStats {
    /// Datagrams that the operating system refused to send, or that could not be encrypted.
    pub send_errors: u64,
    /// Datagrams dropped because the socket's send buffer was full.
    pub send_blocked: u64,
    /// Errors while receiving datagrams, and failures of fast crash detection to share the node's
    /// UDP port.
    pub receive_errors: u64,
    /// Incoming datagrams and streams that were dropped because a queue of the transport was full.
    pub inbox_dropped: u64,
    /// Errors while accepting streams.
    pub accept_errors: u64,
    /// Number of streams (TCP connections by default) that this node successfully opened to peers.
    pub streams_opened: u64,
    /// Streams accepted from peers and served.
    pub streams_accepted: u64,
    /// Incoming and outgoing streams that this node's transport layer refused because too many
    /// streams were open. [`Stats::streams_refused`] separately counts the streams that the
    /// membership protocol refused.
    pub streams_refused: u64,
    /// Number of streams (TCP connections by default) that ended early because they were refused,
    /// broken, malformed or too slow.
    pub streams_failed: u64,
    /// Incoming streams on which the client used another protocol, such as HTTP. Included in
    /// `streams_failed`.
    pub streams_foreign: u64,
}

/// The cluster-wide failure detector settings. [`crate::Node::set_parameters`] changes them.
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

/// This node's own health, as returned by [`crate::Node::condition`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Condition {
    /// Whether the protocol task is running.
    pub running: bool,
    /// Time since the protocol task last ran. A healthy task runs about once per protocol period or
    /// more often, and at least once every two seconds.
    pub last_tick: Duration,
    /// Whether the protocol task exists but has not run for two protocol periods, because its
    /// runtime is blocked or starved.
    pub stalled: bool,
    /// Whether this node is ready, meaning that it is currently part of its cluster. See
    /// [`crate::Node::is_ready`].
    pub ready: bool,
    /// Whether this node considers itself a member of the cluster, and if not, why.
    pub standing: Standing,
    /// Local health score (Lifeguard): 0 is healthy. If the failure detector is set to `lifeguard`,
    /// a node with a higher score is slower to suspect other members.
    pub local_health: u8,
    /// The current time between two probes of this node. With the detectors `swim` and `lifeguard`,
    /// it can exceed
    /// [`Parameters::period`]: it grows towards `Config::period_max`, and `lifeguard` stretches it by `local_health`.
    pub period: Duration,
    /// Whether this node knows of other members but receives nothing from any of them.
    pub isolated: bool,
    /// This node's early-warning score, from 0 (healthy) to 100. Poor network links, timers that
    /// fire late and high load raise the score. The score does not affect membership.
    pub warning: u8,
    /// True if this node gets replies to its own pings, but no member can initiate contact at this
    /// node's advertised address. The likely cause is a wrong advertised address or a firewall.
    pub not_reached: bool,
    /// Whether this process's timers are firing late. Late timers usually mean that the host is
    /// short of CPU.
    pub late: bool,
    /// Whether this node's large datagrams are lost while small datagrams arrive, which suggests an
    /// MTU problem.
    pub loses_large_datagrams: bool,
    /// The clock skew in milliseconds: the time on most peers' clocks minus the time on this node's
    /// clock. Positive if this node's clock is behind, and 0 if the skew is under a minute.
    pub clock_difference_ms: i64,
}

impl Condition {
    /// Whether the protocol task is running and not stalled. Suitable for a liveness probe.
    pub fn is_healthy(&self) -> bool {
        self.running && !self.stalled
    }
}
