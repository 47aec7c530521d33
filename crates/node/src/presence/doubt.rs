//! Why a node may not know its cluster.

use std::fmt;

/// Why a node's member list may not show its cluster. See [`Node::doubt`](crate::Node::doubt).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Doubt {
    /// The node is not a member: it is evicted, has lost its name to another process, waits to
    /// rejoin, is leaving, or has stopped.
    Excluded,
    /// The node has not joined its cluster yet.
    Joining,
    /// The node expects peers, but has contact with none. They may be dead, or run behind a network
    /// partition. Contact ends after three silent protocol periods, a stall of one detection time,
    /// or three detection times without an answer to a ping. An agent's own HTTP sessions are not
    /// peers.
    ///
    /// A node expects the peers that were live at the last answer, and those of its
    /// [state file](crate::Builder::state_file) that were not known to be dead. It stops expecting
    /// a peer that has left, is evicted or forgotten, is proven dead, or refuses connections. A
    /// refusal does not count if it may come from a firewall, because the peer's host has not
    /// closed the stream of [fast crash detection](crate::Builder::will). Time alone never ends
    /// this doubt.
    #[non_exhaustive]
    Alone {
        /// The number of expected peers.
        silent_peers: usize,
    },
}

impl Doubt {
    /// `excluded`, `joining` or `alone`, as in the HTTP API.
    pub const fn as_str(self) -> &'static str {
        match self {
            Doubt::Excluded => "excluded",
            Doubt::Joining => "joining",
            Doubt::Alone { .. } => "alone",
        }
    }
}

impl fmt::Display for Doubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}
