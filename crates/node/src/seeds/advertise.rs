//! Chooses the address that a node advertises to other members.
//!
//! # Without a setting
//!
//! The node advertises the local address from which the host reaches the first seed. If no seed
//! resolves or has a route at the start, the node takes the local address of the default route. It
//! chooses again when a name, a seed file or a seed command gives the first seed, before it joins
//! through that seed. A session that is already open keeps its address. The node does not move to a
//! /32 or /128 of its own host, because a load balancer may share such an address. So a VPN with
//! such addresses needs the setting `advertise`.
//!
//! If there is no default route either, the node advertises loopback until it finds a route, for
//! example through `headcount join`. Sessions should be opened only after that.
//!
//! If the chosen address leaves the host, as when a VPN closes, the node and its sessions move to
//! the address that reaches the members. If all members and seeds are on loopback, the node takes
//! the address of the default route, and moves again once the route to a member on another host
//! leads elsewhere. A node that has only its sessions, and no seed, follows the default route only
//! back to the address that it has lost. A node also chooses again if no member reaches it at its
//! address, and the host's routes use another one. The module `address_watch` makes these moves.
//!
//! # A subnet or an interface
//!
//! If no address matches, the node runs, but neither joins nor becomes ready until an address does.
//! Meanwhile it has the problem `local_address`. The module `interfaces` chooses among several
//! matches.
//!
//! # Host names
//!
//! `bind` and `advertise` accept a host name. A slow lookup delays the start, by up to 60 s for
//! each setting. If the name has several addresses, the node chooses as follows:
//!
//! - Loopback and another address of this host, in `advertise`: the node takes the other address.
//! - The same in `bind`: a node that accepts only encrypted traffic listens on the other address. A
//!   node that accepts unencrypted traffic listens on the first address that the resolver returns,
//!   which may be loopback. So does a node whose key file is a pipe, because it must choose the
//!   address before it reads the pipe.
//! - An IPv4 and an IPv6 address, in `advertise`: the node takes the IPv4 address as long as the
//!   host has no IPv6 address, apart from loopback and link-local ones. If the host later gets the
//!   name's IPv6 address, the node switches to that address. Existing sessions do not switch.
//!
//! A name in /etc/hosts hides that name's addresses in DNS, and Debian maps a host's own name to
//! 127.0.1.1 there. A node that listens on all addresses therefore ignores a name in `advertise`
//! that resolves only to loopback, unless it is `localhost`, and chooses its address itself.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::base::error::NodeError;
use crate::base::text::{self, Address, Advertised, Network};
use crate::diagnosis::{Problem, ProblemKind};
use crate::seeds::interfaces;
use crate::seeds::resolver::resolve;
use crate::transport::lookup::{beyond_loopback, is_local, is_localhost, lookup};

/// The start waits this long for the names of seeds. If the choice without them is wrong, the node
/// moves later.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// At most this many seeds are examined for the local address that reaches them.
const SEEDS_MAX: usize = 32;

/// Where the advertised address came from. That decides whether it may change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// A configured IP address, or the bound address.
    Fixed,
    /// A configured host name.
    Name(String),
    /// The IPv4 address of a configured host name, until the host gets the name's IPv6 address.
    NameWithoutIpv6 { name: String, ipv6: SocketAddr },
    /// An address of the host in a configured subnet or on a configured interface.
    Network(Network),
    /// Loopback as a placeholder, because the host has no address in this network yet.
    Unmatched(Network),
    /// The routes of the host to its seeds or members.
    Route,
    /// The default route, until the first seed shows the cluster's network.
    DefaultRoute,
    /// Loopback, because the host had no route to other hosts.
    NoRoute,
}

/// An address, where it came from, and the reason for the log.
type Chosen = (SocketAddr, Origin, String);

/// Returns the configured address, or one detected from the bound address and the routes to the
/// seeds. A fresh host always gets an address. The log says which was chosen and why.
///
/// # Errors
/// Only if the setting is invalid, does not resolve, or conflicts with the bound address.
pub(crate) async fn choose(
    setting: Option<&str>,
    bound: SocketAddr,
    seeds: &[String],
) -> Result<(SocketAddr, Origin), NodeError> {
    let invalid = |problem| NodeError::setting("advertise", setting.unwrap_or_default(), problem);
    let (chosen, port) = match setting.map(Advertised::parse).transpose().map_err(invalid)? {
        Some(Advertised::Network(network)) => (in_network(network, bound), None),
        Some(Advertised::Address(Address { host: Some(host), port })) => {
            (configured(host, bound, seeds).await, port)
        }
        Some(Advertised::Address(Address { host: None, port })) => {
            (Ok(automatic(bound, seeds).await), port)
        }
        None => (Ok(automatic(bound, seeds).await), None),
    };
    let (mut address, origin, reason) = chosen.map_err(invalid)?;
    address.set_port(port.filter(|port| *port != 0).unwrap_or(bound.port()));
    tracing::info!(%address, "this node advertises the address {address}: {reason}");
    Ok((address, origin))
}

/// The problem of a node that listens to other hosts, and tells them an address that they cannot
/// reach.
pub(crate) fn problem(address: SocketAddr, bound: SocketAddr) -> Option<Problem> {
    if matches!(address.ip(), IpAddr::V6(ip) if ip.is_unicast_link_local()) {
        let message = format!(
            "other members cannot reach this node at the link-local address {address}, because they do not know its \
             interface"
        );
        let remedy = "advertise a global or a unique local address";
        return Some(ProblemKind::LocalAddress.public(message, remedy));
    }
    (address.ip().is_loopback() && !bound.ip().is_loopback()).then(|| {
        let message = format!("other hosts cannot reach this node at {address}");
        let remedy = format!("advertise an address that they reach, or bind to {address} if all members are on this host");
        ProblemKind::LocalAddress.public(message, remedy)
    })
}

async fn configured(host: &str, bound: SocketAddr, seeds: &[String]) -> Result<Chosen, String> {
    let address = of_host(host, bound, true).await?;
    let reason = "it is configured".to_owned();
    if !bound.ip().is_unspecified() || host.parse::<IpAddr>().is_ok() {
        return Ok((address, Origin::Fixed, reason));
    }

    // Debian maps a host's own name to 127.0.1.1, which no other host reaches.
    if address.ip().is_loopback() && host.contains(char::is_alphabetic) && !is_localhost(host) {
        let (address, origin, reason) = automatic(bound, seeds).await;
        return Ok((address, origin, format!("{host:?} resolves only to loopback, and {reason}")));
    }

    let name = host.to_owned();
    if address.is_ipv6()
        && interfaces::is_ipv4_only()
        && let Ok(ipv4 @ SocketAddr::V4(_)) = of_host(host, bound, false).await
    {
        let reason = format!("{reason}, and this host has no IPv6 address");
        return Ok((ipv4, Origin::NameWithoutIpv6 { name, ipv6: address }, reason));
    }
    Ok((address, Origin::Name(name), reason))
}

/// The address of a host name or an IP address, with the bound port. The error says what is wrong,
/// and what to write.
pub(crate) async fn of_host(
    host: &str,
    bound: SocketAddr,
    has_ipv6: bool,
) -> Result<SocketAddr, String> {
    let fix = "write an address that other members reach, a subnet such as 10.2.0.0/24, or interface:eth1";
    let found = lookup(&text::join(host, bound.port())).await;
    let found = found.map_err(|error| format!("does not resolve: {error}; {fix}"))?;
    // A dual-stack socket binds even on a host without IPv6.
    let names_ipv4 = found.iter().any(|address| address.is_ipv4() && !address.ip().is_loopback());
    let prefers_ipv4 = bound.is_ipv4() || (!has_ipv6 && names_ipv4);
    let same_family = found.iter().find(|address| address.is_ipv4() == prefers_ipv4);
    let mut address = same_family.or(found.first()).copied();
    if address.is_some_and(|it| it.ip().is_loopback()) && !bound.ip().is_loopback() {
        let listens_at = |it: &SocketAddr| {
            it.ip() == bound.ip()
                || (bound.ip().is_unspecified() && (bound.is_ipv6() || it.is_ipv4()))
        };
        address = beyond_loopback(host, &Vec::from_iter(found.into_iter().filter(listens_at)))
            .or(address);
    }
    let address = address.filter(|it| !it.ip().is_unspecified() && !it.ip().is_multicast());
    address.ok_or_else(|| format!("is not the address of one host; {fix}"))
}

/// The error says what is wrong, and what to do.
fn in_network(network: Network, bound: SocketAddr) -> Result<Chosen, String> {
    let found = interfaces::addresses_in(&network).map_err(|error| {
        format!(
            "needs the addresses of this host, which cannot be listed: {error}; under systemd, add AF_NETLINK to \
             RestrictAddressFamilies"
        )
    })?;
    let ip = bound.ip().to_canonical();
    let reason = format!("it matches {network}");
    if found.iter().any(|it| it.ip == ip) {
        return Ok((bound, Origin::Fixed, reason));
    }
    if !ip.is_unspecified() {
        return Err(format!(
            "does not include the bind address {ip}, so the node would not listen where it advertises; bind to :{}, \
             which stands for all addresses",
            bound.port()
        ));
    }
    Ok(match found.first() {
        Some(best) => (SocketAddr::new(best.ip, bound.port()), Origin::Network(network), reason),
        None => {
            let reason = format!("it is a placeholder until an address matches {network}");
            ((Ipv4Addr::LOCALHOST, bound.port()).into(), Origin::Unmatched(network), reason)
        }
    })
}

async fn automatic(bound: SocketAddr, seeds: &[String]) -> Chosen {
    if !bound.ip().is_unspecified() {
        return (bound, Origin::Fixed, "it is the bound address".to_owned());
    }
    let mut local = None;
    for (seed, source) in source_addresses(bound, seeds).await {
        let found = (SocketAddr::new(source, bound.port()), seed);
        if !source.is_loopback() {
            return (found.0, Origin::Route, format!("it reaches the seed {}", found.1));
        }
        local.get_or_insert(found);
    }
    if let Some((address, seed)) = local
        && seeds.iter().all(|seed| is_local(seed))
    {
        return (address, Origin::Route, format!("all seeds are on this host, for example {seed}"));
    }
    for outside in outside_addresses(bound) {
        if let Some(source) = usable_source(bound, outside) {
            let address = SocketAddr::new(source, bound.port());
            return (address, Origin::DefaultRoute, "it reaches other networks".to_owned());
        }
    }
    let reason = "this host has no route to other hosts; set `advertise` if it has one";
    (SocketAddr::from((Ipv4Addr::LOCALHOST, bound.port())), Origin::NoRoute, reason.to_owned())
}

/// Finds the local address from which each seed is reached, in the order of the seeds. Seeds that
/// are unreachable or not resolved in time are left out. All are resolved at once.
async fn source_addresses(bound: SocketAddr, seeds: &[String]) -> Vec<(&str, IpAddr)> {
    let mut lookups = JoinSet::new();
    for (index, seed) in seeds.iter().take(SEEDS_MAX).cloned().enumerate() {
        lookups.spawn(async move {
            let mut source_addresses = Vec::new();
            for to in resolve(&seed).await.unwrap_or_default() {
                source_addresses.extend(usable_source(bound, to));
            }
            let best = source_addresses
                .iter()
                .find(|source| !source.is_loopback())
                .or(source_addresses.first());
            (index, best.copied())
        });
    }
    let until = Instant::now() + LOOKUP_TIMEOUT;
    let mut found = Vec::new();
    while let Ok(Some(done)) = timeout_at(until, lookups.join_next()).await {
        if let Ok((index, Some(source))) = done {
            found.push((index, source));
        }
    }
    found.sort();
    found.into_iter().map(|(index, source)| (seeds[index].as_str(), source)).collect()
}

/// The local address from which `to` is reached, if a socket bound to all addresses of `bound`'s
/// family can use it. No datagram is sent.
pub(crate) fn usable_source(bound: SocketAddr, to: SocketAddr) -> Option<IpAddr> {
    let any: IpAddr =
        if to.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect(to).ok()?;
    let source = socket.local_addr().ok()?.ip();
    if source == to.ip() && interfaces::is_pass_through(to) {
        return None;
    }
    (!source.is_unspecified() && (bound.is_ipv6() || source.is_ipv4())).then_some(source)
}

/// Addresses reserved for documentation (RFC 5737, RFC 3849). They lie behind the default route,
/// and no host has them.
pub(crate) fn outside_addresses(bound: SocketAddr) -> Vec<SocketAddr> {
    let v4 = SocketAddr::from((Ipv4Addr::new(192, 0, 2, 1), 9));
    let v6 = SocketAddr::from((Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1), 9));
    if bound.is_ipv4() { vec![v4] } else { vec![v4, v6] }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(text: &str) -> SocketAddr {
        text.parse().expect("an address")
    }

    async fn chosen(setting: Option<&str>, bound: &str, seeds: &[&str]) -> SocketAddr {
        let seeds: Vec<String> = seeds.iter().map(|seed| (*seed).to_owned()).collect();
        choose(setting, at(bound), &seeds).await.expect("an address").0
    }

    #[tokio::test]
    async fn a_concrete_bound_address_is_advertised() {
        assert_eq!(chosen(None, "127.0.0.9:77", &[]).await, at("127.0.0.9:77"));
    }

    #[tokio::test]
    async fn a_configured_address_without_a_port_takes_the_bound_port() {
        assert_eq!(chosen(Some("10.9.8.7"), "0.0.0.0:77", &[]).await, at("10.9.8.7:77"));
        assert_eq!(chosen(Some("10.9.8.7:0"), "0.0.0.0:77", &[]).await, at("10.9.8.7:77"));
        assert_eq!(chosen(Some("10.9.8.7:5"), "0.0.0.0:77", &[]).await, at("10.9.8.7:5"));
        assert_eq!(chosen(Some("localhost"), "0.0.0.0:77", &[]).await, at("127.0.0.1:77"));
    }

    #[tokio::test]
    async fn a_configured_port_without_a_host_keeps_the_automatic_address() {
        assert_eq!(chosen(Some(":5"), "127.0.0.9:77", &[]).await, at("127.0.0.9:5"));
        assert_eq!(chosen(Some(":5"), "0.0.0.0:77", &["127.0.0.1:1"]).await, at("127.0.0.1:5"));
    }

    #[tokio::test]
    async fn a_subnet_must_include_a_concrete_bound_address() {
        for bound in ["0.0.0.0:77", "127.0.0.1:77"] {
            assert_eq!(chosen(Some("127.0.0.1/32"), bound, &[]).await, at("127.0.0.1:77"));
        }
        let error =
            choose(Some("10.2.0.0/24"), at("127.0.0.1:77"), &[]).await.expect_err("refused");
        assert!(error.to_string().contains("bind to :77"), "{error}");
    }

    #[tokio::test]
    async fn loopback_is_advertised_if_all_seeds_are_on_this_host() {
        for seeds in [["127.0.0.1:5", "127.0.0.1:6"], ["localhost:5", "127.0.0.1:6"]] {
            assert_eq!(chosen(None, "0.0.0.0:77", &seeds).await, at("127.0.0.1:77"));
        }
    }

    #[tokio::test]
    async fn a_seed_on_another_host_takes_precedence_over_a_local_one() {
        // The address detected without seeds; loopback on a host without a network.
        let outside_addresses = chosen(None, "0.0.0.0:77", &[]).await;
        for seed in ["192.0.2.7:5", "no-such-host.invalid:5"] {
            let address = chosen(None, "0.0.0.0:77", &["127.0.0.1:5", seed]).await;
            assert_eq!(address, outside_addresses, "{seed}");
        }
    }

    #[test]
    fn loopback_and_localhost_seeds_are_local() {
        for local in ["127.0.0.1:5", "127.9.9.9:5", "[::1]:5", "localhost:5", "LocalHost:5"] {
            assert!(is_local(local), "{local}");
        }
        for other in ["10.0.0.1:5", "[fe80::1]:5", "orders-1:5", "localhost.example.com:5"] {
            assert!(!is_local(other), "{other}");
        }
    }

    #[tokio::test]
    async fn a_wildcard_bind_advertises_a_concrete_address_even_if_no_seed_resolves() {
        for bound in ["0.0.0.0:77", "[::]:77"] {
            let address = chosen(None, bound, &["no-such-host.invalid:5"]).await;
            assert!(!address.ip().is_unspecified());
            assert_eq!(address.port(), 77);
        }
    }

    #[tokio::test]
    async fn an_error_about_an_invalid_address_names_the_setting() {
        for text in ["0.0.0.0", "[::]:5", "224.0.0.1", "no-such-host.invalid"] {
            let error = choose(Some(text), at("0.0.0.0:77"), &[]).await.expect_err("refused");
            assert!(error.to_string().starts_with("advertise: "), "{error}");
        }
    }
}
