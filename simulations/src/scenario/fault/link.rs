//! Faults of the network between nodes.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Direction, Protocol};
use crate::network::Latency;
use crate::scenario::write::is_default;
use crate::util::duration;

/// The network splits into sides. Nodes that no side names are one more side.
///
/// A file may write `nodes` for one side, instead of `sides`.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct PartitionFault {
    /// When it begins.
    #[serde(with = "duration")]
    pub at: Duration,
    /// When it heals. Default: never.
    #[serde(default, with = "duration::option", skip_serializing_if = "is_default")]
    pub until: Option<Duration>,
    /// The sides, by label.
    #[serde(default, skip_serializing_if = "is_default")]
    pub sides: Vec<Vec<String>>,
    /// This many running nodes, picked at random, are one more side.
    #[serde(default, skip_serializing_if = "is_default")]
    pub random: usize,
    /// A partition that flaps: how long each cut lasts, until `until` at the latest.
    #[serde(default, with = "duration::option", skip_serializing_if = "is_default")]
    pub cut: Option<Duration>,
    /// How long the network is healed between two cuts.
    #[serde(default, with = "duration", skip_serializing_if = "is_default")]
    pub open: Duration,
}

node_faults! {
    /// Something happens to a share of the datagrams.
    #[derive(Default)]
    RateFault {
        /// The share, 0 to 1.
        #[serde(deserialize_with = "crate::util::fraction::deserialize")]
        rate: f64,
        /// Which way, seen from the affected nodes.
        #[serde(default, skip_serializing_if = "is_default")]
        #[serde(deserialize_with = "crate::util::named::variant")]
        direction: Direction,
    }

    /// Loss in bursts, by the model of Gilbert and Elliott: the link of a node is good or bad, and
    /// may change with every datagram.
    GilbertFault {
        /// Probability that a good link turns bad, per datagram. 0 to 1.
        #[serde(deserialize_with = "crate::util::fraction::deserialize")]
        enter: f64,
        /// Probability that a bad link turns good, per datagram. 0 to 1.
        #[serde(deserialize_with = "crate::util::fraction::deserialize")]
        leave: f64,
        /// Loss of a good link. 0 to 1, default 0.
        #[serde(default, skip_serializing_if = "is_default")]
        #[serde(deserialize_with = "crate::util::fraction::deserialize")]
        loss_good: f64,
        /// Loss of a bad link. 0 to 1, default 1.
        #[serde(default = "everything")]
        #[serde(deserialize_with = "crate::util::fraction::deserialize")]
        loss_bad: f64,
        /// Which way, seen from the affected nodes.
        #[serde(default, skip_serializing_if = "is_default")]
        #[serde(deserialize_with = "crate::util::named::variant")]
        direction: Direction,
    }

    /// Datagrams are dropped if their packet is too large.
    MtuFault {
        /// The largest packet, in bytes, with 28 for its IPv4 and UDP headers. 28 to 65,535.
        bytes: usize,
        /// Which way, seen from the affected nodes.
        #[serde(default, skip_serializing_if = "is_default")]
        #[serde(deserialize_with = "crate::util::named::variant")]
        direction: Direction,
    }

    /// A packet filter blocks a protocol.
    BlockFault {
        /// The protocol.
        #[serde(deserialize_with = "crate::util::named::variant")]
        protocol: Protocol,
        /// Which way, seen from the affected nodes.
        #[serde(default, skip_serializing_if = "is_default")]
        #[serde(deserialize_with = "crate::util::named::variant")]
        direction: Direction,
    }

    /// A constant delay of everything that the nodes send and receive.
    #[derive(Default)]
    DelayFault {
        /// The delay, each way.
        #[serde(with = "duration")]
        by: Duration,
    }

    /// Datagrams and streams take longer.
    LatencyFault {
        /// Added to the latency of the network.
        #[serde(deserialize_with = "Latency::read")]
        latency: Latency,
        /// Which way, seen from the affected nodes.
        #[serde(default, skip_serializing_if = "is_default")]
        #[serde(deserialize_with = "crate::util::named::variant")]
        direction: Direction,
    }

    /// A share of the datagrams is held back, so that later ones overtake them.
    ReorderFault {
        /// The share, 0 to 1.
        #[serde(deserialize_with = "crate::util::fraction::deserialize")]
        rate: f64,
        /// The longest delay. Each delay is drawn uniformly.
        #[serde(with = "duration")]
        by: Duration,
        /// Which way, seen from the affected nodes.
        #[serde(default, skip_serializing_if = "is_default")]
        #[serde(deserialize_with = "crate::util::named::variant")]
        direction: Direction,
    }

    /// Streams fail; datagrams get through.
    StreamFault {
        /// How they fail.
        #[serde(deserialize_with = "crate::util::named::variant")]
        how: StreamTrouble,
        /// Which way, seen from the affected nodes.
        #[serde(default, skip_serializing_if = "is_default")]
        #[serde(deserialize_with = "crate::util::named::variant")]
        direction: Direction,
    }
}

fn everything() -> f64 {
    1.0
}

/// How streams fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum StreamTrouble {
    /// They open, but carry nothing until the fault ends.
    Stall,
    /// They open, and break at the first frame: both ends see a reset.
    Cut,
    /// They are refused, though the process listens.
    Refuse,
}
