//! A member that waits for this node's opinion, and how the opinion is sent. Queries and
//! measurements share this.

use std::net::SocketAddr;
use std::time::Duration;

use headcount_state::{MemberId, Time};
use headcount_wire::{Body, Finding};

use crate::shared::context::Context;
use crate::shared::outbox::{Outgoing, Tunnel};
use crate::stats::Stats;

/// The most members that get one answer.
const ASKERS_MAX: usize = 16;

/// One of twelve datagrams passes a loss of 80 % in 93 % of the cases.
const REPEATS: usize = 11;

/// A member that asked about a subject.
#[derive(Clone, Copy, Debug)]
pub(super) struct QuerySender {
    pub(super) id: MemberId,
    pub(super) address: SocketAddr,
    pub(super) nonce: u32,
    /// Acks to pings sent before this time do not count for it.
    pub(super) since: Time,
    /// The answer may carry gossip: the query came from the recorded address, or that address is
    /// verified.
    pub(super) may_gossip: bool,
    pub(super) by_tunnel: bool,
}

impl QuerySender {
    /// Joins the members that wait for the same answer.
    pub(super) fn join(mut self, waiting: &mut Vec<QuerySender>, stats: &mut Stats) {
        // A query can arrive both ways, in either order.
        self.by_tunnel |= waiting.iter().any(|known| known.id == self.id && known.by_tunnel);
        waiting.retain(|known| known.id != self.id);
        if waiting.len() < ASKERS_MAX {
            waiting.push(self);
        } else {
            stats.queries_dropped += 1;
        }
    }
}

pub(super) fn opinion(
    to: &QuerySender,
    finding: Finding,
    last_ack_age: Duration,
    refused: bool,
) -> Outgoing {
    let body = Body::Opinion { nonce: to.nonce, finding, word: last_ack_age, refused };
    let tunnel = if to.by_tunnel { Tunnel::Always } else { Tunnel::IfNeeded };
    let opinion = Outgoing::new(to.address, Some(to.id), body).with_tunnel(tunnel);
    opinion.without_gossip_if(!to.may_gossip)
}

/// Sends a query or a vote, and repeats it on a lossy link. The repeats carry no gossip, because
/// they would use up all copies of a claim on one bad link.
pub(super) fn send_repeated(cx: &mut Context<'_>, datagram: Outgoing, needs_repeats: bool) {
    let repeat = datagram.clone().without_gossip_if(true);
    cx.send(datagram);
    if needs_repeats && repeat.peer.is_some_and(|peer| !cx.is_congested(peer)) {
        std::iter::repeat_n(repeat, REPEATS).for_each(|repeat| cx.send(repeat));
    }
}
