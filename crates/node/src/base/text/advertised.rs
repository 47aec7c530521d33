//! The syntax of the `advertise` setting: an address, a subnet or an interface.

use std::fmt;
use std::net::IpAddr;

use super::address::{Address, INTERFACE_PREFIX};
use super::ambiguous::zero_padded;
use super::clean;

const NO_PORT: &str = "and set the port in the bind address";

/// What a node is told to advertise.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Advertised<'a> {
    /// An address, which need not belong to this host.
    Address(Address<'a>),
    /// Any address that this host has in a network.
    Network(Network),
}

/// A choice among the addresses of a host.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Network {
    /// An IP address and the length of its prefix in bits.
    Subnet(IpAddr, u32),
    /// The name of a network interface.
    Interface(String),
}

impl<'a> Advertised<'a> {
    /// Parses the setting. Unlike in other options, `fd00::1:5` is an IPv6 address without a port.
    ///
    /// # Errors
    /// Says what is wrong, and what to write.
    pub fn parse(text: &'a str) -> Result<Advertised<'a>, String> {
        let text = clean(text);
        zero_padded(text).map_or(Ok(()), Err)?;
        match (text.strip_prefix(INTERFACE_PREFIX), text.split_once('/')) {
            // `interface:7946` is a host with that name.
            (Some(name), _) if name.parse::<u16>().is_err() => interface(name).map(Self::Network),
            (_, Some((ip, bits))) if !text.contains("://") => subnet(ip, bits).map(Self::Network),
            _ => Address::parse_ip_first(text).map(Self::Address).map_err(|problem| {
                format!("{problem}; write 10.2.0.5, 10.2.0.5:7946, 10.2.0.0/24 or interface:eth1")
            }),
        }
    }
}

fn interface(name: &str) -> Result<Network, String> {
    match name.is_empty() || name.contains([':', '/', ',']) {
        true => Err(format!("is not one interface; write it as interface:eth1, {NO_PORT}")),
        false => Ok(Network::Interface(name.to_owned())),
    }
}

fn subnet(ip: &str, bits: &str) -> Result<Network, String> {
    let ip = ip.strip_circumfix('[', ']').unwrap_or(ip);
    match (ip.parse(), bits.parse()) {
        (Ok(ip @ IpAddr::V4(_)), Ok(bits @ ..=32))
        | (Ok(ip @ IpAddr::V6(_)), Ok(bits @ ..=128)) => Ok(Network::Subnet(ip, bits)),
        _ => Err(format!("is not one subnet; write it as 10.2.0.0/24 or fd00::/64, {NO_PORT}")),
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Network::Subnet(ip, bits) => write!(f, "{ip}/{bits}"),
            Network::Interface(name) => write!(f, "{INTERFACE_PREFIX}{name}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn an_ipv6_address_without_brackets_has_a_port_only_if_it_must() {
        for (typed, host, port) in [
            ("::1:7001", Some("::1:7001"), None),
            ("[::1]:7001", Some("::1"), Some(7001)),
            ("[::1]", Some("::1"), None),
            ("fd00::1:31000", Some("fd00::1"), Some(31000)),
            ("fe80::1%lo:7", Some("fe80::1%lo"), Some(7)),
            (":7", None, Some(7)),
            ("interface:80", Some("interface"), Some(80)),
        ] {
            assert_eq!(Advertised::parse(typed), Ok(Advertised::Address(Address { host, port })));
        }
    }

    #[test]
    fn a_network_is_a_subnet_or_an_interface_without_a_port() {
        for (typed, shown) in [
            ("10.2.0.0/24", "10.2.0.0/24"),
            ("[fd00::]/64", "fd00::/64"),
            (" 'interface:eth1.5' ", "interface:eth1.5"),
        ] {
            let parsed = Advertised::parse(typed);
            assert_matches!(parsed, Ok(Advertised::Network(it)) if it.to_string() == shown);
        }
        for (typed, hint) in [
            ("10.2.0.0/33", "10.2.0.0/24"),
            ("fd00::/129", "fd00::/64"),
            ("10.2.0.0/24:7946", "bind address"),
            ("10.2.0.0/24,10.3.0.0/24", "one subnet"),
            ("interface:", "interface:eth1"),
            ("interface:eth1:7946", "bind address"),
            ("http://a", "is a URL"),
            ("", "no host"),
        ] {
            assert!(Advertised::parse(typed).is_err_and(|error| error.contains(hint)), "{typed}");
        }
    }
}
