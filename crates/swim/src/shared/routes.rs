//! Routes: which addresses are verified, and which peers are reached only over streams.
//!
//! ```text
//!   a peer acks a ping ───────────────────────> its address is verified
//!   datagrams to a peer are lost, streams work ──> datagrams to that peer also go over a stream
//!   that happens three times in a row ───────────> so do datagrams to all peers
//!   a later ping is acked in a datagram ─────────> datagrams alone again
//! ```
//! A source address is not an identity: NAT, proxies and hosts with several addresses all change
//! it. Without a key, a stranger can forge both a source address and the address in a member's
//! record. Only an ack shows that the member is at its recorded address, because the ack repeats a
//! random number that was sent there.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use headcount_state::{MemberId, Time};

use crate::lifecycle::make_room;
use crate::shared::context::Context;

/// At most this many peers are remembered, including failed ones. The one that was used longest ago
/// makes room.
const ROUTES_MAX: usize = 128;

/// Datagrams lost in a row before a peer that answers over a stream is taken to need streams.
const LOST_TO_PEER: u8 = 2;

/// Answers over streams in a row, without an ack in a datagram, before all peers are taken to need
/// streams.
const LOST_TO_ALL: u8 = 3;

/// Periods for which a live peer gets streams after it last needed one. An observer pings each
/// subject more often.
const STREAM_PERIODS: u32 = 30;

/// Periods between the first two streams to an address that is not verified. The wait doubles with
/// each stream.
const UNVERIFIED_PERIODS: u32 = 16;

/// That wait doubles at most this many times.
const UNVERIFIED_DOUBLINGS_MAX: u8 = 6;

#[derive(Clone, Copy, Debug)]
struct Route {
    address: SocketAddr,
    /// When the peer last answered at this address, or else when the last stream to it was opened.
    used: Time,
    is_verified: bool,
    /// Streams that were opened while the address was not verified.
    unverified_streams: u8,
    /// When the peer last answered over a stream although datagrams were lost.
    needed_stream: Option<Time>,
}

/// What this node knows about the ways to its peers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Routes {
    routes: BTreeMap<MemberId, Route>,
    /// Answers over streams since the last ack in a datagram, from any peer.
    stream_answers: u8,
}

impl Routes {
    /// The peer answered a ping that was sent to this address.
    pub(crate) fn verify(&mut self, now: Time, peer: MemberId, address: SocketAddr) {
        let route = self.entry(now, peer, address);
        route.used = now;
        route.is_verified = true;
    }

    fn datagrams_pass(&mut self, peer: MemberId) {
        self.stream_answers = 0;
        if let Some(route) = self.routes.get_mut(&peer) {
            route.needed_stream = None;
        }
    }

    /// The peer answered over a stream, after `lost` pings in a row were lost as datagrams.
    pub(crate) fn only_stream_answered(&mut self, now: Time, peer: MemberId, lost: u8) {
        self.stream_answers = self.stream_answers.saturating_add(1);
        if let Some(route) = self.routes.get_mut(&peer).filter(|_| lost >= LOST_TO_PEER) {
            route.needed_stream = Some(now);
        }
    }

    /// The address at which the peer last answered.
    pub(crate) fn verified_address(&self, peer: MemberId) -> Option<SocketAddr> {
        self.routes.get(&peer).filter(|route| route.is_verified).map(|route| route.address)
    }

    /// Whether a stream to this address may be opened now. An address that is not verified gets
    /// very few, because a stranger may have invented the member to direct streams at a third
    /// party.
    pub(crate) fn admit_stream(
        &mut self,
        now: Time,
        peer: MemberId,
        address: SocketAddr,
        period: Duration,
    ) -> bool {
        let route = self.entry(now, peer, address);
        if route.is_verified {
            return true;
        }
        if let Some(doublings) = route.unverified_streams.checked_sub(1) {
            let periods = UNVERIFIED_PERIODS << doublings.min(UNVERIFIED_DOUBLINGS_MAX);
            if now < route.used + period * periods {
                return false;
            }
        }
        route.used = now;
        route.unverified_streams = route.unverified_streams.saturating_add(1);
        true
    }

    fn entry(&mut self, now: Time, peer: MemberId, address: SocketAddr) -> &mut Route {
        make_room(&mut self.routes, peer, ROUTES_MAX, |route| route.used);
        let new = Route {
            address,
            used: now,
            is_verified: false,
            unverified_streams: 0,
            needed_stream: None,
        };
        let route = self.routes.entry(peer).or_insert(new);
        if route.address != address {
            *route = new;
        }
        route
    }
}

impl Context<'_> {
    /// The peer's ack to a ping that was sent at this time has arrived in a datagram. If the peer
    /// has needed a stream since, UDP may have been blocked while the ack was on its way.
    pub(crate) fn datagram_acked(&mut self, peer: MemberId, sent: Option<Time>) {
        let needed_stream = self.routes.routes.get(&peer).and_then(|route| route.needed_stream);
        // The other detectors do not keep the times of their pings.
        if sent >= needed_stream || !self.has_observers() {
            self.routes.datagrams_pass(peer);
        }
    }

    /// Whether datagrams to the peer also go over a stream. A failed member keeps its route, so
    /// that the two sides of a partition can find each other again without UDP.
    pub(crate) fn needs_stream(&self, peer: MemberId) -> bool {
        let needed = self.routes.routes.get(&peer).and_then(|route| route.needed_stream);
        let is_current =
            |at: Time| self.now.since(at) < self.config.longest_period() * STREAM_PERIODS;
        self.routes.stream_answers >= LOST_TO_ALL
            || needed.is_some_and(|at| is_current(at) || !self.table.is_peer(peer))
    }

    /// Whether a live peer has answered a ping at its recorded address.
    pub(crate) fn is_verified(&self, peer: MemberId) -> bool {
        let recorded = self.table.peer_address(peer);
        recorded.is_some() && self.routes.verified_address(peer) == recorded
    }

    /// The address at which a live peer may get records in answer to a datagram from `source`: its
    /// recorded one, if the datagram came from there or the address is verified.
    pub(crate) fn address_for_records(
        &self,
        peer: MemberId,
        source: SocketAddr,
    ) -> Option<SocketAddr> {
        let recorded = self.table.peer_address(peer)?;
        (recorded == source || self.is_verified(peer)).then_some(recorded)
    }
}

#[cfg(test)]
mod tests {
    use headcount_state::Status;

    use super::*;
    use crate::shared::fixture::{START, address, after, attributes, id, set_status, shared_state};

    #[test]
    fn records_go_to_another_address_than_the_source_only_if_it_is_verified() {
        let mut shared = shared_state(3);
        let (recorded, elsewhere) = (attributes(1, 1).address, attributes(1, 2).address);
        let cx = &mut shared.at(START);
        assert_eq!(cx.address_for_records(id(1), recorded), Some(recorded));
        assert_eq!(cx.address_for_records(id(1), elsewhere), None);
        cx.routes.verify(START, id(1), elsewhere);
        assert_eq!(cx.address_for_records(id(1), elsewhere), None, "not the recorded address");
        cx.routes.verify(START, id(1), recorded);
        assert_eq!(cx.address_for_records(id(1), elsewhere), Some(recorded));
    }

    #[test]
    fn an_address_that_is_not_verified_gets_ever_fewer_streams() {
        let (mut routes, address) = (Routes::default(), attributes(1, 1).address);
        let period = Duration::from_secs(1);
        let admitted = |routes: &mut Routes| -> Vec<u32> {
            (0..120)
                .filter(|n| routes.admit_stream(START + period * *n, id(1), address, period))
                .collect()
        };
        assert_eq!(admitted(&mut routes), [0, 16, 48, 112]);
        routes.verify(START, id(1), address);
        assert_eq!(admitted(&mut routes).len(), 120);
    }

    #[test]
    fn the_peer_that_answered_longest_ago_makes_room_for_the_129th() {
        let mut routes = Routes::default();
        for (ms, peer) in (0..).zip((0..128).chain([0, 128])) {
            routes.verify(after(ms), id(peer), address(peer));
        }
        assert!((0..=128).filter(|peer| routes.verified_address(id(*peer)).is_none()).eq([1]));
    }

    #[test]
    fn after_two_lost_pings_a_peer_gets_streams_for_30_periods_or_while_it_is_failed() {
        let mut shared = shared_state(2);
        shared.routes.verify(START, id(1), address(1));
        shared.routes.only_stream_answered(START, id(1), 1);
        assert!(!shared.at(START).needs_stream(id(1)));
        shared.routes.only_stream_answered(START, id(1), 2);
        assert_eq!(
            [29_999, 30_000].map(|ms| shared.at(after(ms)).needs_stream(id(1))),
            [true, false]
        );
        set_status(&mut shared, 1, Status::Failed);
        assert!(shared.at(after(30_000)).needs_stream(id(1)));
        shared.routes.datagrams_pass(id(1));
        assert!(!shared.at(START).needs_stream(id(1)));
    }

    #[test]
    fn only_the_ack_of_a_ping_after_the_last_need_of_a_stream_ends_the_streams() {
        let mut shared = shared_state(2);
        shared.routes.verify(START, id(1), address(1));
        shared.routes.only_stream_answered(after(500), id(1), 2);
        let needs_stream = [None, Some(after(499)), Some(after(500))].map(|sent| {
            let cx = &mut shared.at(after(900));
            cx.datagram_acked(id(1), sent);
            cx.needs_stream(id(1))
        });
        assert_eq!(needs_stream, [true, true, false]);
    }

    #[test]
    fn after_three_answers_over_streams_all_peers_get_streams_until_a_datagram_is_acked() {
        let mut shared = shared_state(5);
        let needs_stream = [1, 2, 3].map(|peer| {
            shared.routes.only_stream_answered(START, id(peer), 1);
            shared.at(START).needs_stream(id(4))
        });
        assert_eq!(needs_stream, [false, false, true]);
        shared.routes.datagrams_pass(id(1));
        assert!(!shared.at(START).needs_stream(id(4)));
    }
}
