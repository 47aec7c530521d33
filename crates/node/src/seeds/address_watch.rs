//! Notices when the advertised address stops being right, and finds another if the node may choose
//! it.

use std::net::{IpAddr, SocketAddr};

use headcount_swim::Engine;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::base::clock::period_tolerance;
use crate::base::text::Network;
use crate::diagnosis::{Problem, ProblemKind, ProblemReporter};
use crate::seeds::advertise::{self, Origin};
use crate::seeds::interfaces::{self, is_missing, is_routable};
use crate::seeds::resolver::ResolvedSeeds;

/// The routes to at most this many members and seeds are examined.
const ROUTES_MAX: usize = 32;

#[derive(Debug)]
pub(crate) struct AddressWatch {
    origin: Origin,
    bound: SocketAddr,
    /// An address behind NAT never belongs to this host, so it cannot leave the host.
    was_on_host: bool,
    /// The address of the default route, if the node advertises that of another interface, or has
    /// taken it without a route to a member on another host.
    fallback: Option<IpAddr>,
    /// The address that the node lost before it took the fallback.
    lost: Option<IpAddr>,
    /// Since when the routes to the members have led by the fallback.
    detour_since: Option<Instant>,
    seeds: Vec<SocketAddr>,
    /// The peers of the last run.
    remembered: Vec<SocketAddr>,
    /// The lookup of a configured name, while it runs.
    lookup: JoinSet<Option<SocketAddr>>,
    next_check: Instant,
    problem: ProblemReporter,
}

impl AddressWatch {
    pub(crate) fn new(
        (address, origin): (SocketAddr, Origin),
        bound: SocketAddr,
        problem: ProblemReporter,
    ) -> AddressWatch {
        let is_confined = matches!(origin, Origin::Network(_) | Origin::Unmatched(_));
        let watch = AddressWatch {
            origin,
            bound,
            was_on_host: !address.ip().is_loopback() && !is_missing(address),
            fallback: default_source(bound).filter(|ip| !is_confined && *ip != address.ip()),
            lost: None,
            detour_since: None,
            seeds: Vec::new(),
            remembered: Vec::new(),
            lookup: JoinSet::new(),
            next_check: Instant::now(),
            problem,
        };
        watch.problem.set(watch.problem_at(address));
        watch
    }

    /// Whether the node has no address to advertise yet. It must not join with the placeholder.
    pub(crate) fn is_waiting(&self) -> bool {
        matches!(self.origin, Origin::Unmatched(_))
    }

    pub(crate) fn set_seeds(&mut self, seeds: &ResolvedSeeds) {
        (self.seeds, self.remembered) =
            seeds.all.iter().partition(|seed| seeds.configured.binary_search(seed).is_ok());
    }

    /// The address that the node must move to before it joins, if these are the first configured
    /// seeds that show a network.
    pub(crate) fn at_first_seeds(
        &mut self,
        configured: &[SocketAddr],
        engine: &Engine,
    ) -> Option<SocketAddr> {
        if self.origin != Origin::DefaultRoute {
            return None;
        }
        let present = engine.table().own_attributes().address;
        if configured.iter().any(|seed| seed.ip() == present.ip()) {
            self.origin = Origin::Route;
            return None;
        }
        let shows_network = |seed: &SocketAddr| {
            let ip = seed.ip();
            !(ip.is_loopback()
                || interfaces::is_present(*seed) && interfaces::is_beside(ip, present.ip()))
        };
        let seeds = Vec::from_iter(configured.iter().copied().filter(shows_network));
        if seeds.is_empty() {
            return None;
        }
        (self.origin, self.seeds) = (Origin::Route, seeds);
        let address = self.by_routes(present, engine)?;
        self.fallback = default_source(self.bound).filter(|ip| *ip != address.ip());
        Some(address)
    }

    /// Checks the address, about once a period. Returns the address that the node must move to.
    pub(crate) fn check(&mut self, now: Instant, engine: &Engine) -> Option<SocketAddr> {
        if now < self.next_check {
            return None;
        }
        let period = engine.config().period;
        self.next_check = now + (period - period_tolerance(period));

        let address = engine.table().own_attributes().address;
        let is_lost = self.was_on_host && is_missing(address);
        // The old address may linger, and an address that was chosen during an outage may be the
        // wrong one.
        let is_doubtful = is_lost || engine.misses_pings() || engine.is_isolated();
        let is_at_fallback = self.fallback == Some(address.ip());

        let with_port = |ip| SocketAddr::new(ip, address.port());
        let next = match self.origin.clone() {
            Origin::NoRoute => self.by_routes(address, engine),
            Origin::Route | Origin::DefaultRoute if is_doubtful && self.was_on_host => {
                self.by_routes(address, engine)
            }
            // The node moves back as soon as the routes do. Without a peer on another host, a new
            // default route may lead into a VPN that has nothing to do with the cluster.
            Origin::Route | Origin::DefaultRoute if is_at_fallback && self.was_on_host => {
                let has_remote_peer = !self.are_targets_local(address, engine);
                let next = self.by_routes(address, engine);
                next.filter(|next| has_remote_peer || self.lost == Some(next.ip()))
            }
            Origin::NameWithoutIpv6 { ipv6, .. } if interfaces::is_present(ipv6) => {
                Some(with_port(ipv6.ip()))
            }
            Origin::Name(name) | Origin::NameWithoutIpv6 { name, .. } if is_lost => {
                self.by_name(name, address).map(with_port)
            }
            Origin::Unmatched(network) => by_network(&network, None).map(with_port),
            Origin::Network(network) if is_doubtful => {
                by_network(&network, Some(address.ip())).map(with_port)
            }
            _ => None,
        };

        // While one interface restarts, its routes lead by the other, where members may not reach
        // this node.
        let is_detour = next.is_some_and(|next| Some(next.ip()) == self.fallback);
        self.detour_since = self.detour_since.or(Some(now)).filter(|_| is_detour);
        let has_waited = |since: Instant| now >= since + engine.config().detection_time;
        let next = next.filter(|_| self.detour_since.is_none_or(has_waited));

        // Pings from this host arrive at any address, so this node would never doubt the new one.
        if is_lost
            && matches!(self.origin, Origin::Route | Origin::DefaultRoute)
            && let Some(next) = next
            && self.has_only_local_peers(address, engine)
        {
            // A host may lose several addresses before the first returns.
            self.lost = self.lost.filter(|_| is_at_fallback).or(Some(address.ip()));
            self.fallback = Some(next.ip());
        }

        if next.is_some() {
            self.was_on_host = true;
            match &self.origin {
                Origin::NoRoute if self.seeds.is_empty() => self.origin = Origin::DefaultRoute,
                Origin::NoRoute => self.origin = Origin::Route,
                Origin::NameWithoutIpv6 { name, .. } => self.origin = Origin::Name(name.clone()),
                Origin::Unmatched(network) => self.origin = Origin::Network(network.clone()),
                _ => {}
            }
        }

        let lost = (is_lost && next.is_none()).then(|| self.lost(address));
        self.problem.set(lost.or_else(|| self.problem_at(next.unwrap_or(address))));
        next
    }

    /// The address that a node without a route must move to after `seed` has admitted it. The
    /// members' addresses show no route if they are on loopback too.
    pub(crate) fn after_join(&mut self, seed: SocketAddr, engine: &Engine) -> Option<SocketAddr> {
        let present = engine.table().own_attributes().address;
        if self.origin != Origin::NoRoute || self.by_routes(present, engine).is_some() {
            return None;
        }
        // The route to a seed on this host does not show where the other hosts are.
        if interfaces::is_present(seed) {
            return None;
        }
        let source = advertise::usable_source(self.bound, seed).filter(|ip| is_routable(*ip))?;
        let address = SocketAddr::new(source, present.port());

        self.origin = Origin::Route;
        self.was_on_host = true;
        self.problem.set(self.problem_at(address));
        Some(address)
    }

    /// The members and seeds whose routes count, in two groups. A peer that has never answered may
    /// have chosen the same wrong network, so its route is the last resort.
    fn targets(&self, address: SocketAddr, engine: &Engine) -> [Vec<SocketAddr>; 2] {
        let is_remote = |to: &SocketAddr| to.ip() != address.ip();
        let targets = |have_answered: bool, seeds: &[SocketAddr]| -> Vec<SocketAddr> {
            let members =
                engine.table().live().filter(|it| engine.has_answered(it.id()) == have_answered);
            let members = members.map(|record| record.attributes.address).filter(is_remote);
            let seeds = seeds.iter().copied().filter(is_remote);
            members.take(ROUTES_MAX).chain(seeds.take(ROUTES_MAX)).collect()
        };
        [targets(true, &self.seeds), targets(false, &self.remembered)]
    }

    /// Whether the node has members or seeds, and all are on this host. One that shared the lost
    /// `address`, such as a session, may have moved already.
    fn has_only_local_peers(&self, address: SocketAddr, engine: &Engine) -> bool {
        let has_no_targets = self.targets(address, engine).iter().all(Vec::is_empty);
        let is_alone = has_no_targets && engine.table().live_len() <= 1;
        !is_alone && self.are_targets_local(address, engine)
    }

    fn are_targets_local(&self, address: SocketAddr, engine: &Engine) -> bool {
        let targets = self.targets(address, engine).concat();
        targets.iter().all(|to| to.ip().is_loopback() || interfaces::is_present(*to))
    }

    /// A local address from which a member or a seed is reached, unless the present address is one
    /// of them.
    fn by_routes(&self, address: SocketAddr, engine: &Engine) -> Option<SocketAddr> {
        let sources_to = |targets: Vec<SocketAddr>| -> Vec<IpAddr> {
            let sources =
                targets.into_iter().filter_map(|to| advertise::usable_source(self.bound, to));
            sources.filter(|source| is_routable(*source)).collect()
        };
        let targets = self.targets(address, engine);
        let is_stranded = are_all_loopback(&targets) && self.was_on_host && is_missing(address);
        let [trusted, mut others] = targets;
        if (trusted.is_empty() && others.is_empty()) || is_stranded {
            others = advertise::outside_addresses(self.bound);
        }
        let sources = [trusted, others].into_iter().map(sources_to).find(|it| !it.is_empty())?;
        let first = sources.first().filter(|_| !sources.contains(&address.ip()))?;
        Some(SocketAddr::new(*first, address.port()))
    }

    /// The result of the last lookup, if that is an address of this host. Starts the next lookup
    /// otherwise.
    fn by_name(&mut self, name: String, lost: SocketAddr) -> Option<IpAddr> {
        let found = self.lookup.try_join_next().and_then(Result::ok).flatten();
        let found = found.filter(|found| is_routable(found.ip()) && !is_missing(*found));
        if found.is_none() && self.lookup.is_empty() {
            let bound = self.bound;
            // A host that is being renumbered lacks IPv6 only for a moment.
            let has_ipv6 = lost.is_ipv6() || !interfaces::is_ipv4_only();
            self.lookup.spawn(async move { advertise::of_host(&name, bound, has_ipv6).await.ok() });
        }
        found.map(|found| found.ip())
    }

    fn problem_at(&self, address: SocketAddr) -> Option<Problem> {
        let Origin::Unmatched(network) = &self.origin else {
            return advertise::problem(address, self.bound);
        };
        let message =
            format!("this node waits to join, because no address of its host matches {network}");
        let remedy = "bring up that network, or restart this node with another subnet or interface to advertise";
        Some(ProblemKind::LocalAddress.public(message, remedy))
    }

    fn lost(&self, address: SocketAddr) -> Problem {
        let remedy = match &self.origin {
            Origin::Route | Origin::DefaultRoute | Origin::NoRoute => {
                "no other address has a route to the members, so check the host's network"
                    .to_owned()
            }
            Origin::Name(name) | Origin::NameWithoutIpv6 { name, .. } => {
                format!("restore it, or let {name:?} resolve to the new address")
            }
            Origin::Network(network) | Origin::Unmatched(network) => {
                format!("give this host an address that matches {network}")
            }
            Origin::Fixed => {
                "restore it, or restart this node with another address to bind and advertise"
                    .to_owned()
            }
        };
        let message = format!("the advertised address {} has left this host", address.ip());
        ProblemKind::AddressLost.public(message, remedy)
    }
}

/// Whether there are targets, and none of them shows a route to other hosts.
fn are_all_loopback(targets: &[Vec<SocketAddr>]) -> bool {
    let mut all = targets.iter().flatten().peekable();
    all.peek().is_some() && all.all(|to| to.ip().is_loopback())
}

/// The address from which this host reaches other networks.
fn default_source(bound: SocketAddr) -> Option<IpAddr> {
    advertise::outside_addresses(bound)
        .into_iter()
        .find_map(|to| advertise::usable_source(bound, to))
}

/// The best address of this host in `network`, unless the node's present address is in it and as
/// suitable.
fn by_network(network: &Network, present: Option<IpAddr>) -> Option<IpAddr> {
    // The start has shown that the addresses can be listed, so an error passes, and the next check
    // tries again.
    let found = interfaces::addresses_in(network).ok()?;
    let best = found.first()?;
    let present = found.iter().find(|it| Some(it.ip) == present);
    present.is_none_or(|it| it.is_last_resort() && !best.is_last_resort()).then_some(best.ip)
}
