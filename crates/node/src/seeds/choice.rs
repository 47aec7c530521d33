//! Chooses the seed addresses through which a node tries to join next, so that a join costs the
//! same with 3 or 300.
//!
//! The search begins with a few random addresses, and replaces each attempt that ends. While no
//! seed answers, it widens in waves. Once a seed has admitted the node, the search skips the
//! addresses of members, which normally ends it. It still tries the other addresses, because nodes
//! that start together may have formed separate clusters there.
//!
//! The search prefers the configured seeds to the peers in the state file. A slow lookup of a seed
//! delays only the join through that name, and is reported as a problem.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};
use tokio::time::Instant;

use crate::seeds::resolver::ResolvedSeeds;

/// The attempts of the first wave.
const FIRST_WAVE: usize = 3;

/// Each wave is this many times larger than the one before. So the first four try 255 addresses.
const WAVE_GROWTH: usize = 4;

/// The time between two waves. A seed on the same continent answers sooner.
const WAVE_INTERVAL: Duration = Duration::from_millis(250);

/// An alias is a seed address that admits the node, but that no member advertises. Behind NAT, or
/// with two IP families, all addresses may be aliases of one cluster. So after this many, the
/// search pings an address before it tries a join, and skips the address if a known member answers.
const ALIASES_MAX: usize = 3;

/// The most pings of a wave. Their answers must fit into the socket's buffer.
const PINGS_MAX: usize = 128;

/// The seed addresses to contact now.
#[derive(Debug, Default)]
pub(crate) struct NextSeeds {
    pub(crate) joins: BTreeSet<SocketAddr>,
    pub(crate) pings: Vec<SocketAddr>,
}

#[derive(Debug)]
pub(super) struct SeedSearch {
    /// The addresses that are still to be tried.
    configured: BTreeSet<SocketAddr>,
    /// The same for the peers of the last run.
    remembered: BTreeSet<SocketAddr>,
    /// A name or a source has not answered yet, so more configured addresses may come.
    is_resolving: bool,
    /// The addresses that have admitted this node during this search.
    admitting: BTreeSet<SocketAddr>,
    /// The addresses of the members whose clusters this node has joined.
    known: BTreeSet<SocketAddr>,
    pinged: BTreeSet<SocketAddr>,
    /// This wave consists of pings. No attempt begins before their answers are due.
    awaits_acks: bool,
    wave: usize,
    wave_end: Instant,
    /// The attempts that may begin before `wave_end`.
    allowance: usize,
    rng: Xoshiro256PlusPlus,
}

impl SeedSearch {
    pub(super) fn new(random_seed: u64) -> SeedSearch {
        SeedSearch {
            configured: BTreeSet::new(),
            remembered: BTreeSet::new(),
            is_resolving: false,
            admitting: BTreeSet::new(),
            known: BTreeSet::new(),
            pinged: BTreeSet::new(),
            awaits_acks: false,
            wave: FIRST_WAVE,
            wave_end: Instant::now(),
            allowance: 0,
            rng: Xoshiro256PlusPlus::seed_from_u64(random_seed),
        }
    }

    /// Adds the fresh addresses, and drops those that are no longer seeds.
    pub(super) fn update(&mut self, now: Instant, seeds: &ResolvedSeeds) {
        if self.due().is_none() && now >= self.wave_end && !seeds.fresh.is_empty() {
            (self.wave, self.allowance) = (FIRST_WAVE, FIRST_WAVE);
            self.wave_end = now + WAVE_INTERVAL;
            self.admitting.clear();
            self.pinged.clear();
            self.awaits_acks = false;
        }
        let waiting = self.configured.iter().chain(&self.remembered).chain(&seeds.fresh);
        (self.configured, self.remembered) = waiting
            .filter(|address| seeds.all.binary_search(address).is_ok())
            .partition(|address| seeds.configured.binary_search(address).is_ok());
        self.pinged.retain(|it| self.configured.contains(it) || self.remembered.contains(it));
        self.is_resolving = !seeds.complete;
    }

    /// When the next wave begins. `None` if no address waits.
    pub(super) fn due(&self) -> Option<Instant> {
        (!self.configured.is_empty() || !self.remembered.is_empty()).then_some(self.wave_end)
    }

    pub(super) fn attempt_ended(&mut self, seed: SocketAddr, has_admitted: bool) {
        self.allowance = (self.allowance + 1).min(self.wave);
        if has_admitted && self.due().is_some() {
            self.admitting.insert(seed);
        }
    }

    /// Takes the addresses to try now, at most `room`. `is_answered`: a seed is answering an open
    /// attempt. `members` has the advertised addresses of the live members, and `heard` maps the
    /// seeds that have answered to these addresses.
    pub(super) fn take(
        &mut self,
        now: Instant,
        room: usize,
        is_answered: bool,
        members: impl Iterator<Item = SocketAddr>,
        heard: impl Iterator<Item = (SocketAddr, SocketAddr)>,
    ) -> NextSeeds {
        if now >= self.wave_end {
            self.wave_end = now + WAVE_INTERVAL;
            if !std::mem::take(&mut self.awaits_acks) && !is_answered {
                self.wave = self.wave.saturating_mul(WAVE_GROWTH).min(usize::from(u16::MAX));
                self.allowance = self.wave;
            }
        }
        if self.awaits_acks {
            return NextSeeds::default();
        }

        let count = self.allowance.min(room);
        let mut taken = BTreeSet::new();
        if count > 0 && !self.admitting.is_empty() {
            let heard = BTreeMap::from_iter(heard);
            // A stranger that answers a ping becomes a member, but only a join brings the rest of
            // its cluster at once.
            let mut admitters = self.admitting.iter().filter_map(|seed| heard.get(seed));
            if self.pinged.is_empty() || admitters.any(|member| !self.known.contains(member)) {
                self.known = BTreeSet::from_iter(members);
            }

            let has_aliases = self.admitting.difference(&self.known).count() >= ALIASES_MAX;
            for waiting in [&mut self.configured, &mut self.remembered] {
                waiting.retain(|seed| {
                    let member = heard.get(seed).filter(|_| self.pinged.contains(seed));
                    !self.known.contains(member.unwrap_or(seed))
                });
            }

            let waiting = self.configured.iter().chain(&self.remembered).copied();
            let unpinged = waiting.filter(|address| has_aliases && !self.pinged.contains(address));
            let pings: Vec<SocketAddr> = unpinged.take(PINGS_MAX).collect();
            if !pings.is_empty() {
                self.pinged.extend(&pings);
                self.awaits_acks = true;
                self.wave_end = now + WAVE_INTERVAL;
                return NextSeeds { pings, ..NextSeeds::default() };
            }
        }

        let awaits_names = self.is_resolving && self.wave == FIRST_WAVE;
        let remembered = (!awaits_names).then_some(&mut self.remembered);
        for waiting in [Some(&mut self.configured), remembered].into_iter().flatten() {
            while taken.len() < count && !waiting.is_empty() {
                let next = waiting.iter().nth(self.rng.random_range(..waiting.len())).copied();
                taken.extend(next.and_then(|next| waiting.take(&next)));
            }
        }
        self.allowance -= taken.len();
        NextSeeds { joins: taken, pings: Vec::new() }
    }
}

#[cfg(test)]
mod tests {
    use std::iter::empty;
    use std::ops::Range;

    use super::*;

    fn ports(ports: Range<u16>) -> Vec<SocketAddr> {
        ports.map(|port| ([10, 0, 0, 1], port).into()).collect()
    }

    /// The ports below `configured` are configured, and the others are remembered.
    fn seeds(all: u16, configured: u16, complete: bool) -> ResolvedSeeds {
        let (all, configured) = (ports(0..all), ports(0..configured));
        ResolvedSeeds {
            fresh: all.clone(),
            all,
            configured,
            names: Default::default(),
            unresolved: Vec::new(),
            complete,
        }
    }

    fn begin(random_seed: u64, seeds: &ResolvedSeeds) -> (SeedSearch, Instant) {
        let (mut search, now) = (SeedSearch::new(random_seed), Instant::now());
        search.update(now, seeds);
        (search, now)
    }

    #[test]
    fn each_wave_of_joins_tries_more_seeds_until_one_answers() {
        let (mut search, now) = begin(0, &seeds(300, 300, true));
        let mut wave = |number: u32, is_answered| {
            search
                .take(now + WAVE_INTERVAL * number, 100, is_answered, empty(), empty())
                .joins
                .len()
        };
        let sizes = [wave(0, false), wave(1, false), wave(2, true), wave(3, false), wave(4, false)];
        assert_eq!(sizes, [3, 12, 0, 48, 100]);
    }

    #[test]
    fn nodes_begin_with_different_configured_seeds() {
        let first = |random_seed| {
            let (mut search, now) = begin(random_seed, &seeds(300, 20, true));
            search.take(now, 100, false, empty(), empty()).joins
        };
        let tried: BTreeSet<SocketAddr> = (0..100).flat_map(first).collect();
        assert_eq!(Vec::from_iter(tried), ports(0..20));
    }

    #[test]
    fn joins_to_remembered_peers_wait_one_wave_for_seed_names_to_resolve() {
        let (mut search, now) = begin(0, &seeds(5, 0, false));
        assert_eq!(search.take(now, 100, false, empty(), empty()).joins.len(), 0);
        assert_eq!(search.take(now + WAVE_INTERVAL, 100, false, empty(), empty()).joins.len(), 5);
    }

    #[test]
    fn among_aliases_only_the_addresses_that_answer_no_ping_get_an_attempt() {
        let (mut search, mut now) = begin(0, &seeds(300, 300, true));
        let (mut heard, mut tried) = (Vec::new(), Vec::new());
        let member = SocketAddr::from(([10, 0, 0, 2], 1));
        for _ in 0..6 {
            let answers = heard.iter().map(|seed| (*seed, member));
            let next = search.take(now, 100, false, [member].into_iter(), answers);
            heard.extend(next.pings.into_iter().filter(|seed| seed.port() != 7));
            next.joins.iter().for_each(|seed| search.attempt_ended(*seed, true));
            tried.extend(next.joins);
            now += WAVE_INTERVAL;
        }
        assert_eq!(
            (&tried[FIRST_WAVE..], heard.len(), search.due()),
            (&ports(7..8)[..], 296, None)
        );
    }

    #[tokio::test(start_paused = true)]
    async fn an_attempt_that_ends_is_replaced_and_only_a_finished_search_begins_anew() {
        let (mut search, now) = begin(0, &seeds(5, 5, true));
        let wave = |search: &mut SeedSearch, number: u32, count| {
            let now = now + WAVE_INTERVAL * number;
            search.update(now, &seeds(count, count, true));
            search.take(now, 100, false, empty(), empty()).joins.len()
        };
        assert_eq!(wave(&mut search, 0, 5), 3);
        search.attempt_ended(ports(0..1)[0], false);
        assert_eq!(wave(&mut search, 0, 5), 1);
        assert_eq!(wave(&mut search, 1, 5), 5, "the search widens");
        assert_eq!(wave(&mut search, 1, 7), 7, "the wave has room for 12");
        assert_eq!(wave(&mut search, 2, 7), 3);
    }

    #[test]
    fn a_wave_has_at_most_128_pings_and_no_address_is_pinged_twice() {
        let (mut search, now) = begin(0, &seeds(200, 100, true));
        ports(0..3).into_iter().for_each(|alias| search.attempt_ended(alias, true));
        for (wave, pings) in [(0, 128), (0, 0), (1, 72)] {
            search.update(now, &seeds(200, 100, true));
            let next = search.take(now + WAVE_INTERVAL * wave, 100, false, empty(), empty());
            assert_eq!((next.pings.len(), next.joins.len()), (pings, 0));
        }
    }

    #[test]
    fn a_seed_that_became_a_member_only_by_its_ack_is_still_joined() {
        let (mut search, now) = begin(0, &seeds(1, 1, true));
        let [stranger, member, ref aliases @ ..] = ports(0..5)[..] else { unreachable!() };
        aliases.iter().for_each(|alias| search.attempt_ended(*alias, true));
        let heard = || [(aliases[0], member), (stranger, stranger)].into_iter();
        assert_eq!(search.take(now, 100, false, [member].into_iter(), heard()).pings, [stranger]);
        let members = [member, stranger].into_iter();
        let next = search.take(now + WAVE_INTERVAL, 100, false, members, heard());
        assert_eq!(next.joins, [stranger].into());
    }
}
