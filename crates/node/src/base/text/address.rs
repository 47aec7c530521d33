//! The address syntax of all options: `HOST`, `HOST:PORT` or `:PORT`. An IPv6 address may have
//! brackets. Each option supplies its own defaults for the part that is left out.
//!
//! - Without a port, `--advertise` takes the port of `--bind`. The HTTP options accept no host name
//!   other than `localhost`.
//! - A seed must have a host. A seed that is only a number is skipped and reported as a problem,
//!   and an agent refuses to start if it has no other source of seeds.
//! - An address with two readings is refused: an IPv6 address without brackets whose last group may
//!   be a port, as in `fd00::1:7001`, and an IPv4 address whose leading zeros would change it as
//!   octal numbers, as in `10.0.0.010`. In a seed file, the output of a seed command or a ticket,
//!   only that entry is skipped and reported.
//! - `--advertise` reads `fd00::1:7001` as an address without a port, so that it takes a pod's
//!   address as it is.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use super::{ambiguity, clean};

/// The port of a member whose address is given without one.
pub const DEFAULT_PORT: u16 = 7946;

/// Where a node listens by default.
pub const DEFAULT_BIND: SocketAddr =
    SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), DEFAULT_PORT);

/// Loki and Thanos mark a name with this prefix if all its addresses are meant. For a seed, they
/// always are.
const DNS_PREFIX: &str = "dns+";

pub(super) const INTERFACE_PREFIX: &str = "interface:";

/// An address as it was written. At least one of its parts is present.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Address<'a> {
    /// A host name, or an IP address without brackets.
    pub host: Option<&'a str>,
    /// The port, which may be 0.
    pub port: Option<u16>,
}

impl<'a> Address<'a> {
    /// Parses an address. Where both readings are valid, as in `::1:7001`, the last group is the
    /// port. [`host_port`] and [`with_defaults`] refuse such an address.
    ///
    /// # Errors
    /// Says what is wrong. The caller adds an example that suits its option.
    pub fn parse(text: &'a str) -> Result<Address<'a>, &'static str> {
        let text = clean(text);
        if text.contains("://") {
            return Err("is a URL");
        }
        if text.contains(|c: char| c == ',' || c.is_whitespace()) {
            return Err("is more than one address");
        }
        let split = match text.rsplit_once(':') {
            Some((host, port)) if !port.ends_with(']') => Address::from_parts(host, Some(port)),
            _ => Address::from_parts(text, None),
        };
        split.or_else(|problem| match Address::bare_ipv6(text) {
            Some(address) => Ok(address),
            None if is_network(text) => {
                Err("is a subnet or an interface, which only `advertise` takes")
            }
            None => Err(problem),
        })
    }

    /// Like [`Address::parse`], but `::1:7001` is an IPv6 address without a port.
    pub(crate) fn parse_ip_first(text: &'a str) -> Result<Address<'a>, &'static str> {
        Address::bare_ipv6(clean(text)).map_or_else(|| Address::parse(text), Ok)
    }

    fn bare_ipv6(text: &'a str) -> Option<Address<'a>> {
        is_ipv6(text).then_some(Address { host: Some(text), port: None })
    }

    fn from_parts(host: &'a str, port: Option<&str>) -> Result<Address<'a>, &'static str> {
        let port = port.map(str::parse).transpose();
        let port = port.map_err(|_| "has no port from 1 to 65535 after the colon")?;
        let host = match host.strip_circumfix('[', ']') {
            Some(ip) if ip.split('%').next().is_some_and(|ip| ip.parse::<IpAddr>().is_ok()) => {
                Some(ip)
            }
            None if host.is_empty() && port.is_some() => None,
            None if is_ipv6(host) => Some(host),
            None if !host.is_empty() && !host.contains([':', '[', ']', '/']) => Some(host),
            _ => return Err("has no host name or IP address"),
        };
        Ok(Address { host, port })
    }
}

/// Whether a text is an IPv6 address, with or without a zone such as `%eth0`.
fn is_ipv6(text: &str) -> bool {
    let (ip, zone) = text.split_once('%').unwrap_or((text, ""));
    ip.parse::<Ipv6Addr>().is_ok() && !zone.contains(':')
}

fn is_network(text: &str) -> bool {
    text.starts_with(INTERFACE_PREFIX)
        || text.split_once('/').is_some_and(|(ip, _)| ip.parse::<IpAddr>().is_ok())
}

/// `host:port` in the form that the resolver takes.
pub(crate) fn join(host: &str, port: u16) -> String {
    // The standard library resolves a zone with a name only if the address has no brackets.
    let bracketed = format!("[{host}]:{port}");
    if bracketed.parse::<SocketAddr>().is_ok() { bracketed } else { format!("{host}:{port}") }
}

/// An address as `host:port`. A missing host or port is that of `default`.
///
/// # Errors
/// Says what is wrong, and what to write.
pub fn with_defaults(text: &str, default: SocketAddr) -> Result<String, String> {
    let fix = "write ip:port, ip or :port, for example 127.0.0.1:8000";
    ambiguity(clean(text)).map_or(Ok(()), Err)?;
    let Address { host, port } =
        Address::parse(text).map_err(|problem| format!("{problem}; {fix}"))?;
    match (host, port) {
        // The resolver would take the number for an IPv4 address.
        (Some(number), None) if number.parse::<u16>().is_ok() => {
            Err(format!("is only a number; for a port, write :{number}"))
        }
        (Some(host), _) => Ok(join(host, port.unwrap_or(default.port()))),
        (None, _) => Ok(SocketAddr::new(default.ip(), port.unwrap_or(default.port())).to_string()),
    }
}

/// The address of a member as `host:port`. Without a port, it gets [`DEFAULT_PORT`].
///
/// # Errors
/// Says what is wrong, and what to write.
pub fn host_port(text: &str) -> Result<String, String> {
    let fix = "write host:port, for example 10.0.0.5:7946, [fd00::5]:7946 or seeds.example.org";
    let text = clean(text);
    let name = text.strip_prefix(DNS_PREFIX).filter(|name| name.starts_with(char::is_alphanumeric));
    let text = name.unwrap_or(text);
    let address = match Address::parse(text) {
        // No member has port 0, so `fd00::1:0` has only one reading.
        Ok(Address { port: Some(0), .. }) => Address::parse_ip_first(text),
        parsed => ambiguity(text).map_or(Ok(parsed), Err)?,
    };
    match address.map_err(|problem| format!("{problem}; {fix}"))? {
        Address { port: Some(0), .. } => {
            Err(format!("has no port from 1 to 65535 after the colon; {fix}"))
        }
        Address { host: Some(host), port } => Ok(join(host, port.unwrap_or(DEFAULT_PORT))),
        // With loopback as the default, an empty variable in `$SEED:7946` would start a second
        // cluster.
        Address { host: None, port } => {
            let port = port.unwrap_or(DEFAULT_PORT);
            Err(format!("has no host; write host:port, or 127.0.0.1:{port} for this host"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_addresses_and_bind_addresses_accept_the_same_syntax() {
        for (typed, address) in [
            ("10.0.0.5:1", "10.0.0.5:1"),
            ("10.0.0.5", "10.0.0.5:7946"),
            ("[10.0.0.5]:1", "10.0.0.5:1"),
            (" \"seeds.example.org\" ", "seeds.example.org:7946"),
            ("[::1]:2", "[::1]:2"),
            ("[::1]", "[::1]:7946"),
            ("::1", "[::1]:7946"),
            ("::", "[::]:7946"),
            (":::2", "[::]:2"),
            ("fd00::1:31000", "[fd00::1]:31000"),
            ("fd00::1:a", "[fd00::1:a]:7946"),
            ("1:2:3:4:5:6:7:8", "[1:2:3:4:5:6:7:8]:7946"),
            ("1:2:3:4:5:6:7:8:9", "[1:2:3:4:5:6:7:8]:9"),
            ("::ffff:10.0.0.5", "[::ffff:10.0.0.5]:7946"),
            ("fe80::1%2", "[fe80::1%2]:7946"),
            ("fe80::1%eth0:3", "fe80::1%eth0:3"),
            ("[fe80::1%eth0]:3", "fe80::1%eth0:3"),
        ] {
            assert_eq!(host_port(typed).as_deref(), Ok(address));
            assert_eq!(with_defaults(typed, DEFAULT_BIND).as_deref(), Ok(address));
            assert_eq!(host_port(address).as_deref(), Ok(address), "parsed again");
        }
        for (typed, cause) in [
            ("", "no host"),
            (":", "no port"),
            ("::1:7001", "ambiguous"),
            (" '10.0.0.010' ", "ambiguous"),
            ("host:", "no port"),
            ("host:65536", "no port"),
            ("[host]:1", "no host"),
            ("[::1", "no host"),
            ("a:b:1", "no host"),
            ("a/b", "no host"),
            ("10.2.0.0/24", "only `advertise`"),
            ("interface:eth1", "only `advertise`"),
            ("a:1,b:2", "more than one"),
            ("a b:1", "more than one"),
            ("http://a:1", "is a URL"),
        ] {
            for parsed in [host_port(typed), with_defaults(typed, DEFAULT_BIND)] {
                let error = parsed.expect_err(typed);
                assert!(error.contains(cause) && error.contains("; write "), "{typed}: {error}");
            }
        }
    }

    #[test]
    fn a_listener_may_leave_out_its_host_and_take_any_port() {
        for (typed, default, address) in [
            (":1", "0.0.0.0:9", "0.0.0.0:1"),
            (":0", "127.0.0.1:9", "127.0.0.1:0"),
            (":1", "[::]:9", "[::]:1"),
            ("[::1]:0", "0.0.0.0:9", "[::1]:0"),
            ("0:1", "0.0.0.0:9", "0:1"),
        ] {
            let default = default.parse().expect("an address");
            assert_eq!(with_defaults(typed, default).as_deref(), Ok(address));
        }
        let error = with_defaults("8000", DEFAULT_BIND).expect_err("no colon");
        assert!(error.ends_with("write :8000"), "{error}");
    }

    #[test]
    fn a_member_needs_a_host_and_a_real_port() {
        assert!(host_port(":7001").is_err_and(|error| error.contains("127.0.0.1:7001")));
        assert!(host_port("host:0").is_err_and(|error| error.contains("no port")));
        assert_eq!(host_port("fd00::1:0").as_deref(), Ok("[fd00::1:0]:7946"));
    }

    #[test]
    fn the_dns_prefix_is_dropped_and_other_prefixes_are_not_refused() {
        assert_eq!(host_port("dns+seeds.test:1").as_deref(), Ok("seeds.test:1"));
        assert_eq!(host_port("dns+seeds.test").as_deref(), Ok("seeds.test:7946"));
        assert_eq!(host_port("dns+:1").as_deref(), Ok("dns+:1"));
        assert_eq!(host_port("dnssrv+_a._tcp.test").as_deref(), Ok("dnssrv+_a._tcp.test:7946"));
    }
}
