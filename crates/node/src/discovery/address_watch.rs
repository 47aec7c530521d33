//! Notices when the advertised address stops being right, and finds another if the node may choose it.

use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr, UdpSocket};

use headcount_swim::Engine;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::discovery::advertise::{self, Origin};
use crate::problem::{Problem, ProblemReporter};

/// The routes to at most this many members and seeds are examined.
const ROUTES_MAX: usize = 32;

#[derive(Debug)]
pub(crate) struct AddressWatch {
    origin: Origin,
    bound: SocketAddr,
    /// An address behind NAT never belongs to this host, so it cannot leave the host.
    was_on_host: bool,
    /// The address of the default route, if the node advertises that of another interface.
    fallback: Option<IpAddr>,
    /// Since when the routes to the members have led by the fallback.
    detour_since: Option<Instant>,
    seeds: Vec<SocketAddr>,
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
        problem.set(advertise::problem(address, bound));
        AddressWatch {
            origin,
            bound,
            was_on_host: !address.ip().is_loopback() && !is_missing(address),
            fallback: default_source(bound).filter(|ip| *ip != address.ip()),
            detour_since: None,
            seeds: Vec::new(),
            lookup: JoinSet::new(),
            next_check: Instant::now(),
            problem,
        }
    }

    pub(crate) fn set_seeds(&mut self, seeds: &[SocketAddr]) {
        self.seeds = seeds.iter().take(ROUTES_MAX).copied().collect();
    }

    /// Checks the address, at most once a period. Returns the address that the node must move to.
    pub(crate) fn check(&mut self, now: Instant, engine: &Engine) -> Option<SocketAddr> {
        if now < self.next_check {
            return None;
        }
        self.next_check = now + engine.config().period;
        let address = engine.table().own_attributes().address;
        let is_lost = self.was_on_host && is_missing(address);
        // The old address may linger, and an address that was chosen during an outage may be the wrong one.
        let is_doubtful = is_lost || engine.is_not_reached() || engine.is_isolated();
        // At the fallback, the node moves back as soon as the routes do.
        let is_doubtful = is_doubtful || self.fallback == Some(address.ip());
        let next = match self.origin.clone() {
            Origin::NoRoute => self.by_routes(address, engine),
            Origin::Route if is_doubtful && self.was_on_host => self.by_routes(address, engine),
            Origin::Name(name) if is_lost => self.by_name(name),
            _ => None,
        };
        // While one interface restarts, its routes lead by the other, where members may not reach this node.
        let is_detour = next.is_some_and(|next| Some(next.ip()) == self.fallback);
        self.detour_since = self.detour_since.or(Some(now)).filter(|_| is_detour);
        let has_waited = |since: Instant| now >= since + engine.config().detection_time;
        let next = next.filter(|_| self.detour_since.is_none_or(has_waited));
        if next.is_some() && self.origin == Origin::NoRoute {
            (self.origin, self.was_on_host) = (Origin::Route, true);
        }
        let lost = (is_lost && next.is_none()).then(|| self.lost(address));
        self.problem.set(lost.or_else(|| advertise::problem(next.unwrap_or(address), self.bound)));
        next
    }

    /// A local address from which a member or a seed is reached, unless the present address is one of them.
    fn by_routes(&self, address: SocketAddr, engine: &Engine) -> Option<SocketAddr> {
        let members = engine.table().live().map(|record| record.attributes.address);
        let members = members.filter(|member| member.ip() != address.ip()).take(ROUTES_MAX);
        let seeds = self.seeds.iter().copied().filter(|seed| seed.ip() != address.ip());
        let mut targets: Vec<SocketAddr> = members.chain(seeds).collect();
        if targets.is_empty() {
            targets = advertise::outside_addresses(self.bound);
        }
        let sources = targets.into_iter().filter_map(|to| advertise::usable_source(self.bound, to));
        let sources: Vec<IpAddr> = sources.filter(|source| is_routable(*source)).collect();
        let first = sources.first().filter(|_| !sources.contains(&address.ip()))?;
        Some(SocketAddr::new(*first, address.port()))
    }

    /// The result of the last lookup, if that is an address of this host. Starts the next lookup otherwise.
    fn by_name(&mut self, name: String) -> Option<SocketAddr> {
        let found = self.lookup.try_join_next().and_then(Result::ok).flatten();
        let found = found.filter(|found| is_routable(found.ip()) && !is_missing(*found));
        if found.is_none() && self.lookup.is_empty() {
            let bound = self.bound;
            self.lookup.spawn(async move { advertise::configured(&name, bound).await.ok() });
        }
        found
    }

    fn lost(&self, address: SocketAddr) -> Problem {
        let remedy = match &self.origin {
            Origin::Route | Origin::NoRoute => {
                "no other address has a route to the members, so check the host's network"
                    .to_owned()
            }
            Origin::Name(name) => format!("restore it, or let {name:?} resolve to the new address"),
            Origin::Fixed => {
                "restore it, or restart this node with another address to bind and advertise"
                    .to_owned()
            }
        };
        let message = format!("the advertised address {} has left this host", address.ip());
        Problem::public("address_lost", message, remedy)
    }
}

/// The address from which this host reaches other networks.
fn default_source(bound: SocketAddr) -> Option<IpAddr> {
    advertise::outside_addresses(bound)
        .into_iter()
        .find_map(|to| advertise::usable_source(bound, to))
}

/// Whether the host says that it does not have this address. No datagram is sent.
fn is_missing(address: SocketAddr) -> bool {
    // A host may allow binding to any address (`ip_nonlocal_bind`). It still finds no route from a foreign one.
    let routed = UdpSocket::bind((address.ip(), 0)).and_then(|socket| socket.connect(address));
    routed.is_err_and(|error| {
        matches!(error.kind(), ErrorKind::AddrNotAvailable | ErrorKind::NetworkUnreachable)
    })
}

/// A host without a DHCP lease may give itself a link-local address.
fn is_routable(ip: IpAddr) -> bool {
    let is_link_local = match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    };
    !ip.is_loopback() && !is_link_local
}
