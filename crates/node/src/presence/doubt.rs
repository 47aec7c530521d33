//! Why a node may not know its cluster. `docs/sharding.md` says how an operator ends a doubt.
//!
//! Besides `Node::doubt`, the header `Headcount-Doubt`, the event `doubt_changed` and the metric
//! `headcount_doubt` show the doubt. The alerts are `AgentAlone` and `AgentIsolated`.
//!
//! # The rule
//! A node is alone while it has no contact, but expects a peer. It has *contact* while it hears at
//! least one other member, and its pings get answers. With the detector `lifeguard`, a peer's nack
//! counts as an answer. [`Doubt::Alone`] says when contact ends, which by default is after 3 s
//! without a message, a stall of 5 s, or 15 s without an answer. It also says which peers a node
//! expects.
//!
//! # Situations
//! | situation | the node reports | its keys | its store | the file of `watch` |
//! |---|---|---|---|---|
//! | One of three hosts dies. | one member `down`, and no doubt | are shared among the survivors | works | drops the dead host |
//! | One of two hosts dies. | `ALONE` after about 3 s, and the peer `down` after 10 s | none | uses its own copy | drops the peer once it is `down` |
//! | Two of three hosts die together, or the node is cut off from two or more peers. | `ISOLATED` and `ALONE`; the peers stay `up`, marked `unreachable` | none | uses its own copy | keeps the peers |
//! | The node restarts behind a cut, and has a seed on another host. | `NOT JOINED` | none | has only its saved maps | stays as it is |
//! | The node restarts behind a cut, and has saved peers but no other seed. | `NOT JOINED` for 5 s, then `ALONE` | none | has only its saved maps | keeps the peers for up to ten minutes |
//! | The node restarts behind a cut, with neither saved peers nor other seeds. | a healthy cluster of one | all, so keys have two owners | is empty, without a warning | lists only this node |
//! | The service scales to zero, and back to one member with a state file and a DNS seed. | `NOT JOINED` for 5 s, then a cluster of one, with `old_peers_silent` | all | has its saved maps, which may be old | lists only this node |
//!
//! After a scale to zero, a peer counts as stopped if its host refuses connections, or if the seeds
//! listed its address in the last run and list only this node now. The node still expects any other
//! peer, such as one that joined after the last lookup. Lookups are up to a minute apart, or five
//! with a seed command. After a crash, the peers also count as missing.
//!
//! # No doubt, although a key may have two owners
//! - Both sides of a partition have several members, so each member has contact.
//! - A side of a partition shrinks to one node. That node saw the other side fail while it still
//!   had contact with its own side, so it no longer expects those members.
//! - The peers crash, and restart behind a partition. The node sees a crash as soon as the peer's
//!   port refuses a connection, so the partition may begin even before the peers are declared
//!   failed. A killed container can count as crashed too, even if its address vanishes at once.
//! - The node restarts behind a partition, and its state file lists a peer as crashed, although
//!   that peer has returned. A seed on another host makes the node wait for a peer.
//! - The node restarts with neither saved peers nor other seeds.
//! - The node restarts behind a partition, and its DNS name has dropped the running peers. That
//!   looks like a scale to zero.
//! - A firewall rejects packets, and the node mistakes that for a crash. This happens to a node
//!   that has just restarted or rejoined after an eviction, to a node that has had contact for less
//!   than two protocol periods, and to an agent that has sessions and no fast crash detection.
//! - The node has just been evicted. Its doubt can begin a few periods late.
//! - The node has just woken from a stall of less than three detection times. Old packets in its
//!   socket can look like contact for a few periods.
//!
//! # A doubt, although the peers are dead
//! - The node missed the crash, because it was stalled, isolated or evicted, or its link to that
//!   peer was cut.
//! - Several peers were killed together without fast crash detection, as with `--will off` or the
//!   detectors `swim` and `lifeguard`.
//! - A host dies, and later the only remaining member restarts. Its state file still lists the dead
//!   host, because silence does not prove a crash.
//! - The node restarts twice without meeting a peer. Between the restarts, a refused connection can
//!   end the doubt. But the state file does not record that refusal, because a firewall may have
//!   caused it. So the doubt returns, until the peer's host refuses another connection.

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
