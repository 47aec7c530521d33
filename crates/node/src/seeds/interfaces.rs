//! Finds the addresses that this host has in a subnet or on an interface.
//!
//! Among several matches, the node prefers an interface other than `lo`, then an interface that is
//! up, then IPv4, then (on Linux) an address that is neither temporary nor deprecated, and then the
//! oldest address. If that address leaves the host, the node moves only to another match.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv6Addr, SocketAddr, UdpSocket};

use crate::base::text::Network;

/// Linux lists its IPv6 addresses here with their flags, which `getifaddrs` leaves out.
const IPV6_LIST: &str = "/proc/thread-self/net/if_inet6";

/// `IFA_F_TEMPORARY` and `IFA_F_DEPRECATED`.
const UNSTABLE_FLAGS: u32 = 0x01 | 0x20;

/// An address of this host.
#[derive(Debug)]
pub(crate) struct HostAddress {
    interface: String,
    pub(crate) ip: IpAddr,
    is_up: bool,
    /// The address is temporary or deprecated. Floating addresses are often added as deprecated.
    is_unstable: bool,
}

impl HostAddress {
    /// Whether the address is likely to leave this host, or to be shared with other hosts.
    pub(crate) fn is_last_resort(&self) -> bool {
        self.is_on_loopback() || self.is_unstable
    }

    /// All hosts behind a direct-return load balancer have its address there.
    fn is_on_loopback(&self) -> bool {
        matches!(self.interface.split(':').next(), Some("lo" | "lo0"))
    }
}

/// The usable addresses of this host in `network`, the best first.
pub(crate) fn addresses_in(network: &Network) -> io::Result<Vec<HostAddress>> {
    let list = std::fs::read_to_string(IPV6_LIST).unwrap_or_default();
    let unstable: Vec<IpAddr> = list.lines().filter_map(unstable_address).collect();
    let all = if_addrs::get_if_addrs()?.into_iter().map(|it| HostAddress {
        ip: it.ip(),
        is_up: it.is_oper_up(),
        is_unstable: unstable.contains(&it.ip()),
        interface: it.name,
    });
    let mut all: Vec<HostAddress> = all.collect();
    if cfg!(target_os = "linux") {
        // Linux lists the oldest IPv4 address of an interface first, but the oldest IPv6 address
        // last.
        all.chunk_by_mut(|a, b| a.interface == b.interface && a.ip.is_ipv6() && b.ip.is_ipv6())
            .for_each(<[HostAddress]>::reverse);
    }
    let mut found = select(network, all);
    // An IPv6 address is listed before duplicate address detection has released it.
    found.retain(|it| !is_missing(SocketAddr::new(it.ip, 9)));
    Ok(found)
}

/// Whether this host has addresses beyond loopback and link-local, and all are IPv4. A host without
/// any may get IPv6 next.
pub(crate) fn is_ipv4_only() -> bool {
    let all = if_addrs::get_if_addrs().unwrap_or_default();
    let routable = || all.iter().map(|interface| interface.ip()).filter(|ip| is_routable(*ip));
    routable().next().is_some() && routable().all(|ip| ip.is_ipv4())
}

/// The address in a line of [`IPV6_LIST`], if it is temporary or deprecated.
fn unstable_address(line: &str) -> Option<IpAddr> {
    let mut fields = line.split_whitespace();
    let ip = Ipv6Addr::from_bits(u128::from_str_radix(fields.next()?, 16).ok()?);
    let flags = u32::from_str_radix(fields.nth(3)?, 16).ok()?;
    (flags & UNSTABLE_FLAGS != 0).then_some(ip.into())
}

fn select(network: &Network, mut addresses: Vec<HostAddress>) -> Vec<HostAddress> {
    addresses.retain(|HostAddress { interface, ip, .. }| match network {
        // A wide subnet such as 0.0.0.0/0 does not mean loopback.
        Network::Subnet(base, bits) => {
            shares_prefix(*base, *ip, *bits) && (is_routable(*ip) || !is_routable(*base))
        }
        // Linux lists an address with a label under a name such as `eth1:0`.
        Network::Interface(name) => {
            interface.split(':').next() == Some(name) && (is_routable(*ip) || ip.is_loopback())
        }
    });
    // The sort is stable, so the host's own address stays before the floating addresses that were
    // added later.
    addresses.sort_by_key(|it| {
        (it.is_on_loopback(), !it.is_up, it.ip.is_loopback(), it.ip.is_ipv6(), it.is_unstable)
    });
    addresses
}

fn shares_prefix(one: IpAddr, other: IpAddr, bits: u32) -> bool {
    match (one, other) {
        (IpAddr::V4(a), IpAddr::V4(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros() >= bits,
        (IpAddr::V6(a), IpAddr::V6(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros() >= bits,
        _ => false,
    }
}

/// Whether the host says that it does not have this address. No datagram is sent.
pub(crate) fn is_missing(address: SocketAddr) -> bool {
    match is_own_source(address) {
        Ok(is_own) => !is_own,
        Err(error) => matches!(
            error.kind(),
            ErrorKind::AddrNotAvailable
                | ErrorKind::NetworkUnreachable
                | ErrorKind::HostUnreachable
        ),
    }
}

/// Whether the host says that it has this address. After an error, an address may be neither
/// present nor missing.
pub(crate) fn is_present(address: SocketAddr) -> bool {
    is_own_source(address).unwrap_or(false)
}

/// Whether `ip` is on `lo`, on the interface of `own`, or has a host prefix such as /32. Such an
/// address shows no other network, and may be that of a load balancer or float between hosts.
pub(crate) fn is_beside(ip: IpAddr, own: IpAddr) -> bool {
    let all = if_addrs::get_if_addrs().unwrap_or_default();
    let interface = |ip: IpAddr| all.iter().find(|it| it.ip() == ip)?.name.split(':').next();
    let has_host_prefix = all.iter().filter(|it| it.ip() == ip).any(|it| match &it.addr {
        if_addrs::IfAddr::V4(address) => address.prefixlen == 32,
        if_addrs::IfAddr::V6(address) => address.prefixlen == 128,
    });
    has_host_prefix
        || interface(ip)
            .is_some_and(|name| matches!(name, "lo" | "lo0") || Some(name) == interface(own))
}

/// Whether the host takes this address for its own, although no interface has it. The hosts behind a
/// pass-through load balancer have such a local route, so each of them reaches only itself there.
pub(crate) fn is_pass_through(address: SocketAddr) -> bool {
    let ip = address.ip().to_canonical();
    is_routable(ip)
        && is_present(address)
        && if_addrs::get_if_addrs().is_ok_and(|all| all.iter().all(|it| it.ip() != ip))
}

fn is_own_source(address: SocketAddr) -> io::Result<bool> {
    // A host may allow binding to any address (`ip_nonlocal_bind`). With IPv4, it still finds no
    // route from a foreign one. With IPv6, it chooses the destination as the source only if it has
    // that address (RFC 6724, section 5, rule 1).
    let ip = address.ip();
    let from = if ip.to_canonical().is_ipv6() { Ipv6Addr::UNSPECIFIED.into() } else { ip };
    let socket = UdpSocket::bind((from, 0))?;
    socket.connect(address)?;
    Ok(socket.local_addr()?.ip() == ip)
}

/// A host without a DHCP lease may give itself a link-local address.
pub(crate) fn is_routable(ip: IpAddr) -> bool {
    let is_link_local = match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    };
    !ip.is_loopback() && !is_link_local
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::text::Advertised;

    #[test]
    fn matches_are_ordered_by_interface_then_family_then_stability() {
        let host = [
            ("lo", "127.0.0.1"),
            ("lo", "192.0.2.1"),
            ("down0", "10.1.0.1"),
            ("eth1", "fe80::1"),
            ("eth1", "fd00::7"),
            ("eth1", "fd00::1"),
            ("eth1", "169.254.0.1"),
            ("eth1", "10.2.0.9"),
            ("eth1:0", "10.2.0.5"),
            ("eth10", "10.2.1.1"),
        ];
        for (setting, expected) in [
            ("10.2.0.0/24", "10.2.0.9 10.2.0.5"),
            ("10.2.0.77/23", "10.2.0.9 10.2.0.5 10.2.1.1"),
            ("10.2.0.5/32", "10.2.0.5"),
            ("0.0.0.0/0", "10.2.0.9 10.2.0.5 10.2.1.1 10.1.0.1 192.0.2.1"),
            ("192.0.2.0/24", "192.0.2.1"),
            ("::/0", "fd00::1 fd00::7"),
            ("127.0.0.0/8", "127.0.0.1"),
            ("10.3.0.0/16", ""),
            ("interface:eth1", "10.2.0.9 10.2.0.5 fd00::1 fd00::7"),
            ("interface:lo", "192.0.2.1 127.0.0.1"),
            ("interface:eth", ""),
        ] {
            let Ok(Advertised::Network(network)) = Advertised::parse(setting) else {
                panic!("{setting} is no network");
            };
            let addresses = host.map(|(interface, ip)| HostAddress {
                interface: interface.to_owned(),
                ip: ip.parse().expect("an address"),
                is_up: interface != "down0",
                is_unstable: ip == "fd00::7",
            });
            let found = select(&network, addresses.into());
            let found: Vec<String> = found.iter().map(|it| it.ip.to_string()).collect();
            assert_eq!(found.join(" "), expected, "{setting}");
        }
    }
}
