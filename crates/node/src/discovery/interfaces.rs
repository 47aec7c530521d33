//! Finds the addresses that this host has in a subnet or on an interface.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr, UdpSocket};

use crate::text::Network;

/// An address of this host.
#[derive(Debug)]
struct HostAddress {
    interface: String,
    ip: IpAddr,
    is_up: bool,
}

/// The usable addresses of this host in `network`, the best first.
pub(crate) fn addresses_in(network: &Network) -> io::Result<Vec<IpAddr>> {
    let all = if_addrs::get_if_addrs()?.into_iter().map(|it| HostAddress {
        ip: it.ip(),
        is_up: it.is_oper_up(),
        interface: it.name,
    });
    let mut found = select(network, all.collect());
    // An IPv6 address is listed before duplicate address detection has released it.
    found.retain(|ip| !is_missing(SocketAddr::new(*ip, 9)));
    Ok(found)
}

fn select(network: &Network, mut addresses: Vec<HostAddress>) -> Vec<IpAddr> {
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
    // The sort is stable. The system lists the primary IPv4 address of an interface before its floating addresses.
    addresses.sort_by_key(|it| (!it.is_up, it.ip.is_loopback(), it.ip.is_ipv6()));
    addresses.into_iter().map(|it| it.ip).collect()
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
    // A host may allow binding to any address (`ip_nonlocal_bind`). It still finds no route from a foreign one.
    let routed = UdpSocket::bind((address.ip(), 0)).and_then(|socket| socket.connect(address));
    routed.is_err_and(|error| {
        matches!(error.kind(), ErrorKind::AddrNotAvailable | ErrorKind::NetworkUnreachable)
    })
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
    use crate::text::Advertised;

    #[test]
    fn matches_are_ordered_by_link_state_then_family_then_as_the_system_lists_them() {
        let host = [
            ("lo", "127.0.0.1"),
            ("lo", "192.0.2.1"),
            ("down0", "10.1.0.1"),
            ("eth1", "fe80::1"),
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
            ("0.0.0.0/0", "192.0.2.1 10.2.0.9 10.2.0.5 10.2.1.1 10.1.0.1"),
            ("::/0", "fd00::1"),
            ("127.0.0.0/8", "127.0.0.1"),
            ("10.3.0.0/16", ""),
            ("interface:eth1", "10.2.0.9 10.2.0.5 fd00::1"),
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
            });
            let found = select(&network, addresses.into());
            let found: Vec<String> = found.iter().map(IpAddr::to_string).collect();
            assert_eq!(found.join(" "), expected, "{setting}");
        }
    }
}
