//! Contacts failed members at their last addresses, and seeds that are no members. This never ends, so that
//! separate parts of a cluster find each other however long they were apart.
//!
//! The candidates take turns. With up to about 100 of each kind, each is pinged within 45 s and tried over a stream
//! within four minutes, at default settings. Only a ban or expiry removes one.
//!
//! A seed that is no member's address may be a load balancer, behind which several clusters have formed. One answer
//! from it says nothing about the next, and datagrams keep their path through it. So it stays a candidate for streams.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use headcount_state::{MemberId, Time};
use headcount_wire::{Body, Target};
use rand::RngExt;

use crate::ground::context::{Context, own_record};
use crate::ground::outbox::Outgoing;
use crate::ground::streams::Role;
use crate::timers::Timer;

/// About this many members of the whole cluster contact lost members and seeds in each reconnect
/// interval.
const RECONNECTING: u32 = 8;

/// First retry delay while no peer is known, as a fraction of the period: one in this many. Doubles
/// with each attempt.
const FIRST_RETRY_FRACTION: u32 = 5;

/// The retry delay doubles at most this many times, and never exceeds one period.
const RETRY_DOUBLINGS_MAX: u32 = 3;

/// Each candidate is pinged once in this many rounds, or more often if there are few.
const PING_ROUNDS: usize = 15;

/// Each candidate is tried over a stream once in this many rounds.
const STREAM_ROUNDS: usize = 64;

/// Beyond this many candidates of one kind, each waits longer for its turn.
const CANDIDATES_MAX: usize = 105;

/// Gives candidates their turns at streams.
#[derive(Clone, Copy, Debug, Default)]
struct StreamTurns {
    /// The share of a stream that is left over from earlier rounds. It starts at random, so that nodes differ.
    credit: Option<f64>,
    /// The number of the next seed, or the id from which the next lost member is searched.
    cursor: u64,
}

impl StreamTurns {
    /// How many streams to open now, so that each candidate gets one in this many rounds.
    fn due(&mut self, cx: &mut Context<'_>, candidates: usize, rounds: usize) -> usize {
        if candidates == 0 || !cx.table.is_member() {
            return 0;
        }
        let credit = self.credit.get_or_insert_with(|| {
            self.cursor = cx.rng.random();
            cx.rng.random()
        });
        *credit +=
            (candidates as f64 / rounds as f64).min(CANDIDATES_MAX as f64 / STREAM_ROUNDS as f64);
        let due = *credit as usize;
        *credit -= due as f64;
        due
    }
}

/// A configured seed, and the member that answered there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Seed {
    address: SocketAddr,
    member: Option<MemberId>,
}

/// The seeds, and how long this node has tried them in vain.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reconnect {
    seeds: Vec<Seed>,
    /// Attempts to join since this node last had peers.
    lonely_tries: u32,
    /// When the first round took place.
    began: Option<Time>,
    /// Where the pings to lost members and to seeds go on.
    cursors: Option<(u64, u64)>,
    lost_streams: StreamTurns,
    seed_streams: StreamTurns,
}

impl Reconnect {
    pub(crate) fn set_seeds(&mut self, seeds: Vec<SocketAddr>, own: SocketAddr) {
        let member = |address| self.seeds.iter().find(|seed| seed.address == address)?.member;
        let seeds = seeds.into_iter().filter(|address| *address != own);
        self.seeds = seeds.map(|address| Seed { address, member: member(address) }).collect();
    }

    /// A process was heard from an address, which may be that of a seed. Another process with this node's
    /// name does not count: it is no member.
    pub(crate) fn heard(&mut self, address: SocketAddr, sender: Target, own: Target) {
        if sender.id != own.id || sender == own {
            self.seed_answered(address, sender.id);
        }
    }

    /// Remembers which member is at the address of a seed.
    pub(crate) fn seed_answered(&mut self, address: SocketAddr, member: MemberId) {
        if let Some(seed) = self.seeds.iter_mut().find(|seed| seed.address == address) {
            seed.member = Some(member);
        }
    }

    /// The seeds that have answered, with their members.
    pub(crate) fn answered(&self) -> impl Iterator<Item = (SocketAddr, MemberId)> {
        self.seeds.iter().filter_map(|seed| Some((seed.address, seed.member?)))
    }

    /// Contacts the candidates whose turn it is. Returns the seed through which to join, if this node has no peers.
    pub(crate) fn round(&mut self, cx: &mut Context<'_>) -> Option<SocketAddr> {
        let seed = if cx.leaving { None } else { self.contact(cx) };
        let delay = cx.jittered(self.reconnect_delay(cx));
        cx.repeat_after(Timer::Reconnect, delay);
        let lonely = cx.peers.is_empty();
        self.lonely_tries = if lonely { self.lonely_tries.saturating_add(1) } else { 0 };
        seed.filter(|_| lonely)
    }

    /// Returns the last seed that was pinged.
    fn contact(&mut self, cx: &mut Context<'_>) -> Option<SocketAddr> {
        let pings = |candidates: usize| candidates.min(CANDIDATES_MAX).div_ceil(PING_ROUNDS);
        let (next_lost, next_seed) = self.cursors.get_or_insert_with(|| cx.rng.random());
        let count = cx.table.occupancy().roster;
        let lost: Vec<_> = (0..pings(count)).filter_map(|_| lost_in_turn(cx, next_lost)).collect();
        lost.iter().for_each(|(id, address)| ping_address(cx, Some(*id), *address));

        let is_missing = |seed: &&Seed| !seed.member.is_some_and(|id| is_member(cx, id));
        let missing: Vec<_> = self.seeds.iter().filter(is_missing).map(|it| it.address).collect();
        let seeds: Vec<_> =
            (0..pings(missing.len())).map(|_| in_turn(&missing, next_seed)).collect();
        // The ping works even if streams are blocked. The table then follows in datagrams.
        for seed in seeds.iter().filter(|seed| lost.iter().all(|(_, address)| address != *seed)) {
            ping_address(cx, None, *seed);
        }
        self.open_streams(cx, cx.peers.is_empty() && !seeds.is_empty());
        seeds.last().copied()
    }

    /// Exchanges tables with the candidates whose turn it is. A node that joins through a seed does so already.
    fn open_streams(&mut self, cx: &mut Context<'_>, is_joining: bool) {
        let turns = &mut self.lost_streams;
        let due = 0..turns.due(cx, cx.table.occupancy().roster, STREAM_ROUNDS);
        let lost = due.filter_map(|_| lost_in_turn(cx, &mut turns.cursor));
        let mut addresses: Vec<SocketAddr> = lost.map(|(_, address)| address).collect();
        // Separate clusters mostly form when nodes start together. So a young node tries each seed within half of its
        // uptime.
        let uptime = cx.now.since(*self.began.get_or_insert(cx.now));
        let rounds = (uptime.div_duration_f64(cx.config.reconnect_interval) / 2.0) as usize;
        let seeds = if is_joining { Vec::new() } else { self.indirect_seeds(cx) };
        let due = 0..self.seed_streams.due(cx, seeds.len(), rounds.clamp(1, STREAM_ROUNDS));
        addresses.extend(due.map(|_| in_turn(&seeds, &mut self.seed_streams.cursor)));
        for address in addresses {
            // Any member may answer. Under this node's own id, a failure is held against none of them.
            let role = Role::Exchange { peer: cx.own.id, table_len: cx.table.len() };
            cx.stats.exchanges_stream += u64::from(cx.streams.connect(role, address));
        }
    }

    /// The seeds that are not the address of a live member. `localhost` with the port of a member is
    /// taken for another address of that member.
    fn indirect_seeds(&self, cx: &Context<'_>) -> Vec<SocketAddr> {
        if self.seeds.is_empty() {
            return Vec::new();
        }
        let key = |address: SocketAddr| {
            let is_localhost =
                address.ip() == Ipv4Addr::LOCALHOST || address.ip() == Ipv6Addr::LOCALHOST;
            ((!is_localhost).then_some(address.ip()), address.port())
        };
        let mut unknown: BTreeSet<_> = self.seeds.iter().map(|seed| key(seed.address)).collect();
        for record in cx.table.live() {
            let address = record.attributes.address;
            unknown.remove(&key(address));
            unknown.remove(&(None, address.port()));
        }
        self.seeds
            .iter()
            .map(|seed| seed.address)
            .filter(|it| unknown.contains(&key(*it)))
            .collect()
    }

    /// This node could not join through a seed and knows no peer: tries again soon.
    pub(crate) fn retry_seeds_soon(&mut self, cx: &mut Context<'_>) {
        let jitter = 0.5 + cx.rng.random::<f64>();
        let soon = cx.now + self.reconnect_delay(cx).mul_f64(jitter);
        self.lonely_tries = self.lonely_tries.saturating_add(1);
        if cx.timers.get(Timer::Reconnect).is_none_or(|at| at > soon) {
            cx.timers.set(Timer::Reconnect, Some(soon));
        }
    }

    fn reconnect_delay(&self, cx: &Context<'_>) -> Duration {
        if !cx.peers.is_empty() {
            // The success of one member is enough for all. So the more members there are, the less
            // each one tries.
            let others = u32::try_from(cx.peers.len()).unwrap_or(u32::MAX) / RECONNECTING;
            return cx.config.reconnect_interval.saturating_mul(others.max(1));
        }
        let doublings = self.lonely_tries.min(RETRY_DOUBLINGS_MAX);
        let delay = cx.config.period / FIRST_RETRY_FRACTION * (1 << doublings);
        delay.min(cx.config.period)
    }
}

/// The next lost member in id order.
fn lost_in_turn(cx: &Context<'_>, cursor: &mut u64) -> Option<(MemberId, SocketAddr)> {
    let (id, address) = cx.table.random_lost_member(*cursor)?;
    *cursor = id.as_u64().wrapping_add(1);
    Some((id, address))
}

/// The next of these seeds, of which there is at least one.
fn in_turn(seeds: &[SocketAddr], cursor: &mut u64) -> SocketAddr {
    *cursor = cursor.wrapping_add(1);
    seeds[(*cursor % seeds.len() as u64) as usize]
}

fn is_member(cx: &Context<'_>, id: MemberId) -> bool {
    id == cx.table.own_id() || cx.peers.contains(id)
}

/// Pings the process at an address, with this node's own record.
fn ping_address(cx: &mut Context<'_>, peer: Option<MemberId>, address: SocketAddr) {
    let ping = Body::Ping { nonce: cx.rng.random(), target: None };
    let own = own_record(cx.table).map(|record| record.id());
    cx.send(Outgoing::new(address, peer, ping).with_news(own.into_iter().collect()));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ground::fixture::{START, attributes, ground, id};

    #[test]
    fn a_seed_is_pinged_unless_it_is_a_member_and_joined_only_without_peers() {
        let seed = attributes(2, 1).address;
        let round = |members| {
            let (mut ground, mut reconnect) = (ground(members), Reconnect::default());
            reconnect.set_seeds(vec![seed], attributes(0, 1).address);
            reconnect.seed_answered(seed, id(2));
            (reconnect.round(&mut ground.at(START)), ground.outbox.take().len())
        };
        assert_eq!([1, 2, 3].map(round), [(Some(seed), 1), (None, 1), (None, 0)]);
    }

    #[test]
    fn every_seed_that_is_no_member_keeps_its_turn_at_streams() {
        let balancers: Vec<SocketAddr> = (1..3).map(|it| ([10, 9, 9, it], 7_946).into()).collect();
        let (mut ground, mut reconnect) = (ground(3), Reconnect::default());
        reconnect.set_seeds(balancers.clone(), attributes(0, 1).address);
        reconnect.seed_answered(balancers[0], id(2));
        reconnect.round(&mut ground.at(START));
        ground.streams.take_all().for_each(drop);
        for _ in 0..STREAM_ROUNDS {
            reconnect.round(&mut ground.at(START + Duration::from_hours(1)));
        }
        let opened = std::iter::from_fn(|| ground.streams.next_to_open()).map(|open| open.to);
        assert_eq!(opened.collect::<BTreeSet<_>>(), balancers.into_iter().collect());
    }
}
