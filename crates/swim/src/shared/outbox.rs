//! Datagrams that wait for the engine to pack and send them.

use std::collections::VecDeque;
use std::net::SocketAddr;

use headcount_state::MemberId;
use headcount_wire::{Body, SketchPart};

use crate::lifecycle::{LifeCycle, Size};
use crate::stats::Stats;

/// At most this many waiting datagrams. The driver drains them after every input, so only one input
/// can fill the queue.
pub(crate) const OUTBOX_MAX: usize = 8_192;

/// Gossip without a table.
pub(crate) const GOSSIP: Body = Body::Gossip { table: None };

/// Whether a datagram also goes over a stream. See `stream_protocol/tunnel.rs`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tunnel {
    /// If the route to its recipient needs one.
    IfNeeded,
    /// Datagrams alone have already failed.
    Always,
    /// The datagram tests whether UDP passes.
    Never,
}

/// A datagram to be packed.
#[derive(Clone, Debug)]
pub(crate) struct Outgoing {
    pub(crate) to: SocketAddr,
    /// The member that is expected at this address.
    pub(crate) peer: Option<MemberId>,
    pub(crate) body: Body,
    /// Members about which the recipient gets the latest claims.
    pub(crate) news: Vec<MemberId>,
    /// Number of symbols, if this is a sketch.
    pub(crate) symbols: usize,
    /// The size to which the datagram is padded, if it tests the MTU.
    pub(crate) padded_bytes: Option<usize>,
    /// Whether gossip may fill the rest of the datagram.
    pub(crate) may_gossip: bool,
    /// The recipient is probably dead, so no copies of other claims than urgent ones are spent on
    /// it.
    pub(crate) is_urgent_only: bool,
    pub(crate) tunnel: Tunnel,
}

impl Outgoing {
    pub(crate) fn new(to: SocketAddr, peer: Option<MemberId>, body: Body) -> Outgoing {
        let tunnel = Tunnel::IfNeeded;
        let may_gossip = true;
        let is_urgent_only = false;
        Outgoing {
            to,
            peer,
            body,
            news: Vec::new(),
            symbols: 0,
            padded_bytes: None,
            may_gossip,
            is_urgent_only,
            tunnel,
        }
    }

    /// A datagram with `count` symbols of this node's sketch, starting at `first`.
    pub(crate) fn sketch(to: SocketAddr, peer: MemberId, first: usize, count: usize) -> Outgoing {
        let part = SketchPart { first: first as u32, live: 0, symbols: Vec::new() };
        Outgoing { symbols: count, ..Outgoing::new(to, Some(peer), Body::Sketch(part)) }
    }

    /// Adds no gossip if the condition holds, for example if the recipient has the same table as
    /// this node.
    pub(crate) fn without_gossip_if(self, condition: bool) -> Outgoing {
        Outgoing { may_gossip: !condition, ..self }
    }

    /// Adds only urgent gossip if the condition holds.
    pub(crate) fn urgent_only_if(self, condition: bool) -> Outgoing {
        Outgoing { is_urgent_only: condition, ..self }
    }

    pub(crate) fn with_tunnel(self, tunnel: Tunnel) -> Outgoing {
        Outgoing { tunnel, ..self }
    }

    /// Adds the latest claims about these members.
    pub(crate) fn with_news(self, news: Vec<MemberId>) -> Outgoing {
        Outgoing { news, ..self }
    }
}

/// The queue of datagrams to be packed and sent.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outbox {
    waiting: VecDeque<Outgoing>,
}

impl LifeCycle for Outbox {
    fn measure(&self, size: &mut Size) {
        size.bounded("outbox", self.waiting.len(), OUTBOX_MAX);
    }
}

impl Outbox {
    /// Queues a datagram. Drops it if the queue is full.
    pub(crate) fn push(&mut self, outgoing: Outgoing, stats: &mut Stats) {
        if self.waiting.len() < OUTBOX_MAX {
            self.waiting.push_back(outgoing);
            stats.outbox_peak = stats.outbox_peak.max(self.waiting.len() as u64);
        } else {
            stats.outbox_dropped += 1;
        }
    }

    /// Queues the continuation of the datagram that was just taken.
    pub(crate) fn push_next(&mut self, outgoing: Outgoing) {
        self.waiting.push_front(outgoing);
    }

    pub(crate) fn pop(&mut self) -> Option<Outgoing> {
        if self.waiting.is_empty() {
            // Later datagrams reuse the beginning of the buffer.
            self.waiting.clear();
        }
        self.waiting.pop_front()
    }

    pub(crate) fn clear(&mut self) {
        self.waiting.clear();
    }

    #[cfg(test)]
    pub(crate) fn take(&mut self) -> Vec<Outgoing> {
        self.waiting.drain(..).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::fixture::address;

    #[test]
    fn datagrams_beyond_8192_are_dropped_and_counted() {
        let (mut outbox, mut stats) = (Outbox::default(), Stats::default());
        let outgoing = Outgoing::new(address(1), None, GOSSIP);
        (0..8_194).for_each(|_| outbox.push(outgoing.clone(), &mut stats));
        assert_eq!((stats.outbox_peak, stats.outbox_dropped), (8_192, 2));
        outbox.push_next(Outgoing::new(address(2), None, GOSSIP));
        assert_eq!(outbox.pop().unwrap().to, address(2), "a continuation goes first");
        outbox.clear();
        assert!(outbox.pop().is_none());
    }

    #[test]
    fn a_datagram_keeps_all_of_its_options() {
        let news = vec![MemberId::of("a")];
        let outgoing = Outgoing::new(address(1), None, GOSSIP).with_news(news.clone());
        let outgoing = outgoing.without_gossip_if(true).with_tunnel(Tunnel::Never);
        assert_eq!(
            (outgoing.news, outgoing.may_gossip, outgoing.tunnel),
            (news, false, Tunnel::Never)
        );
    }
}
