//! Contacts failed members at their last addresses, and seeds that are no members. This never ends, so that
//! separate parts of a cluster find each other however long they were apart.
//!
//! A seed that is no member's address may be a load balancer, behind which several clusters have formed. One answer
//! from it says nothing about the next, and datagrams keep their path through it. So a node now and then exchanges
//! tables with such a seed on a new stream.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use headcount_state::{MemberId, Time};
use headcount_wire::{Body, Target};
use rand::RngExt;

use crate::ground::context::{Context, own_record};
use crate::ground::outbox::Outgoing;
use crate::timers::Timer;

/// About this many members of the whole cluster contact lost members and seeds in each reconnect
/// interval.
const RECONNECTING: u32 = 8;

/// First retry delay while no peer is known, as a fraction of the period: one in this many. Doubles
/// with each attempt.
const FIRST_RETRY_FRACTION: u32 = 5;

/// The retry delay doubles at most this many times, and never exceeds one period.
const RETRY_DOUBLINGS_MAX: u32 = 3;

/// A seed that is no member's address is tried at least once in this many rounds: about 3 minutes by default.
const INDIRECT_ROUNDS_MAX: u32 = 64;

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
    /// Rounds since this node last looked for a seed that is no member's address.
    indirect_rounds: u32,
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

    /// Pings a failed member and a seed. Returns the seed through which to join, if this node has no peers.
    pub(crate) fn round(&mut self, cx: &mut Context<'_>) -> Option<SocketAddr> {
        let seed = if cx.leaving { None } else { self.contact(cx) };
        let delay = cx.jittered(self.reconnect_delay(cx));
        cx.timers.set(Timer::Reconnect, Some(cx.now + delay));
        let lonely = cx.peers.is_empty();
        self.lonely_tries = if lonely { self.lonely_tries.saturating_add(1) } else { 0 };
        let join = seed.filter(|_| lonely);
        if join.is_none() && cx.table.is_member() && self.indirect_is_due(cx) {
            self.exchange_with_indirect_seed(cx);
        }
        join
    }

    /// Separate clusters mostly form when nodes start together. So the pause is half of this node's uptime.
    fn indirect_is_due(&mut self, cx: &Context<'_>) -> bool {
        let uptime = cx.now.since(*self.began.get_or_insert(cx.now));
        let pause = (uptime.div_duration_f64(cx.config.reconnect_interval) / 2.0) as u32;
        self.indirect_rounds += 1;
        let is_due = self.indirect_rounds >= pause.min(INDIRECT_ROUNDS_MAX);
        if is_due {
            self.indirect_rounds = 0;
        }
        is_due
    }

    fn exchange_with_indirect_seed(&self, cx: &mut Context<'_>) {
        let mut seeds = self.indirect_seeds(cx);
        // The others may be many addresses of members that are long gone.
        let leads_to_member = |seed: &Seed| seed.member.is_some_and(|id| is_member(cx, id));
        if seeds.iter().any(leads_to_member) {
            seeds.retain(leads_to_member);
        }
        if !seeds.is_empty() && cx.table_budget.take_table(cx.now, cx.table.len()) {
            let seed = seeds[cx.rng.random_range(0..seeds.len())];
            // Any member may answer. Under this node's own id, a failure is held against none of them.
            cx.open_exchange(cx.table.own_id(), seed.address);
        }
    }

    /// The seeds that are not the address of a member, live or dead. `localhost` with the port of a member is
    /// taken for another address of that member.
    fn indirect_seeds(&self, cx: &Context<'_>) -> Vec<Seed> {
        if self.seeds.is_empty() {
            return Vec::new();
        }
        let key = |address: SocketAddr| {
            let is_localhost =
                address.ip() == Ipv4Addr::LOCALHOST || address.ip() == Ipv6Addr::LOCALHOST;
            ((!is_localhost).then_some(address.ip()), address.port())
        };
        let mut unknown: BTreeSet<_> = self.seeds.iter().map(|seed| key(seed.address)).collect();
        for record in cx.table.records_after(None) {
            let address = record.attributes.address;
            unknown.remove(&key(address));
            unknown.remove(&(None, address.port()));
        }
        self.seeds.iter().filter(|seed| unknown.contains(&key(seed.address))).copied().collect()
    }

    fn contact(&self, cx: &mut Context<'_>) -> Option<SocketAddr> {
        let lost = cx.table.random_lost_member(cx.rng.random());
        if let Some((id, address)) = lost {
            ping_address(cx, Some(id), address);
        }
        let random = cx.rng.random::<u64>() as usize;
        let is_missing = |seed: &&Seed| !seed.member.is_some_and(|id| is_member(cx, id));
        let missing = || self.seeds.iter().filter(is_missing);
        let seed = missing().nth(random % missing().count().max(1))?.address;
        // The ping works even if streams are blocked. The table then follows in datagrams.
        if lost.is_none_or(|(_, address)| address != seed) {
            ping_address(cx, None, seed);
        }
        Some(seed)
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
}
