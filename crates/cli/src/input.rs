//! Parsers for values on the command line, in configuration files and in HTTP queries.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;
use std::time::{Duration, SystemTime};

use headcount::Name;
use headcount::config::{Detector, Exchange, GossipMode};
use headcount::internal::text;

/// A ticket is much shorter than this.
pub(crate) const TICKET_BYTES_MAX: u64 = 16 * 1024;

const OBSERVE_PORT: u16 = 7948;

/// Reads the text of a ticket from a file, or from the standard input if the path is `-`.
pub(crate) fn read_ticket(path: &Path) -> Result<String, String> {
    let text = match path.to_str() {
        Some("-") => text::decode(std::io::stdin(), TICKET_BYTES_MAX)
            .map_err(|error| format!("- cannot be read: {error}")),
        _ => text::read(path, TICKET_BYTES_MAX).map_err(|error| unreadable_ticket(path, &error)),
    };
    refuse_empty_ticket(path, text?)
}

/// A shell leaves such a file if the command that should print the ticket fails.
pub(crate) fn refuse_empty_ticket(path: &Path, text: String) -> Result<String, String> {
    if text::items(&text).next().is_some() {
        return Ok(text);
    }
    let state = if text.trim().is_empty() { "is empty" } else { "has only comments" };
    Err(format!(
        "{} {state}; copy the cluster's ticket into it, or the output of `headcount ticket --new` for a new cluster",
        path.display()
    ))
}

pub(crate) fn unreadable_ticket(path: &Path, error: &std::io::Error) -> String {
    let (path, problem) = headcount::internal::unreadable_key_file(path, error);
    format!("{path} {problem}")
}

/// The value of a variable, unless it is empty. Bytes that are no text become U+FFFD, so that the
/// value is refused instead of ignored.
pub(crate) fn variable(name: &str) -> Option<String> {
    let value = std::env::var_os(name).filter(|value| !value.is_empty())?;
    Some(value.to_string_lossy().into_owned())
}

/// Parses a duration with its unit: `200ms`, `5s`, `1m 30s`.
pub fn duration(text: &str) -> Result<Duration, String> {
    let text = text::clean(text);
    let lower_case = text.to_lowercase();
    match (humantime::parse_duration(text), humantime::parse_duration(&lower_case)) {
        (Ok(months), Ok(minutes)) if months != minutes => {
            let months = text.replace('M', "months");
            Err(format!("is ambiguous; write {lower_case} for minutes, or {months}"))
        }
        (Ok(duration), _) | (_, Ok(duration)) => Ok(duration),
        (Err(error), _) => {
            Err(format!("{error}; write a number with its unit, for example 200ms or 5s"))
        }
    }
}

/// Parses the lifetime of a shared map. `for_ever` says how to ask for a map without one.
pub(crate) fn lifetime(text: &str, for_ever: &str) -> Result<Duration, String> {
    match duration(text) {
        Ok(lifetime) if !lifetime.is_zero() => Ok(lifetime),
        Err(problem) if text::clean(text) != "0" => Err(problem),
        _ => Err(format!(
            "would keep no entry; use 1s or more, or {for_ever} to keep entries for ever"
        )),
    }
}

/// Parses a moment: `2026-12-21T08:30:00Z`, or Unix milliseconds.
pub fn time(text: &str) -> Result<SystemTime, String> {
    let unix_ms = text.parse().ok().map(Duration::from_millis);
    unix_ms
        .and_then(|since| SystemTime::UNIX_EPOCH.checked_add(since))
        .or_else(|| humantime::parse_rfc3339(text).ok())
        .ok_or_else(|| {
            "is not a time; write it in UTC, as 2026-12-21T08:30:00Z, or as Unix milliseconds"
                .to_owned()
        })
}

/// Parses the address of a listener as `host:port`. A missing host or port is that of `default`.
fn listener(text: &str, default: SocketAddr) -> Result<String, String> {
    let address = text::with_defaults(text, default)?;
    // The resolver may prefer `::1`.
    Ok(address
        .strip_prefix("localhost:")
        .map(|port| format!("127.0.0.1:{port}"))
        .unwrap_or(address))
}

/// Parses the address that a node listens on.
pub(crate) fn bind(text: &str) -> Result<String, String> {
    listener(text, text::DEFAULT_BIND)
}

/// Parses the address of an HTTP listener. A missing host or port is that of `default`.
pub(crate) fn http_listener(text: &str, default: SocketAddr) -> Result<SocketAddr, String> {
    listener(text, default)?.parse().map_err(|_| {
        "has no IP address; write ip:port, ip or :port, for example 127.0.0.1:8000".to_owned()
    })
}

/// Parses the address of a web UI. The default is a free port on loopback.
pub fn address(text: &str) -> Result<SocketAddr, String> {
    http_listener(text, (Ipv4Addr::LOCALHOST, 0).into())
}

/// Parses the address of `--observe`. The default is port 7948 on all addresses.
pub(crate) fn observe(text: &str) -> Result<SocketAddr, String> {
    http_listener(text, (Ipv6Addr::UNSPECIFIED, OBSERVE_PORT).into())
}

/// Parses the address that a command connects to. The default is this port on loopback.
pub(crate) fn server(text: &str, default_port: u16) -> Result<String, String> {
    host_port(&text::with_defaults(text, (Ipv4Addr::LOCALHOST, default_port).into())?)
}

/// Parses the address of `--node`.
pub(crate) fn node(text: &str) -> Result<String, String> {
    server(text, text::DEFAULT_PORT)
}

/// Parses the address of a member: `10.0.0.5:7946`, `seeds.example.org`, `[::1]:7946`. The default
/// port is 7946.
pub fn host_port(text: &str) -> Result<String, String> {
    text::host_port(text)
}

/// Checks the command line of `--seed-command`.
pub(crate) fn seed_command(text: &str) -> Result<String, String> {
    match text.trim() {
        "" => Err("is empty; write a shell command that prints seeds".to_owned()),
        _ => Ok(text.to_owned()),
    }
}

/// Parses a number of things.
pub fn count(text: &str) -> Result<usize, String> {
    text.parse().map_err(|_| "is not a number; write a number such as 3".to_owned())
}

/// Parses `true` or `false`, and the words that mean the same elsewhere.
pub fn boolean(text: &str) -> Result<bool, String> {
    match text::clean(text).to_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => Ok(true),
        "false" | "no" | "off" | "0" => Ok(false),
        _ => Err("is neither true nor false; write true or false".to_owned()),
    }
}

/// Checks a member's name.
pub fn name(text: &str) -> Result<String, String> {
    Name::new(text)
        .map(|name| name.to_string())
        .map_err(|error| format!("is not a valid name: {error}"))
}

/// Checks one name in a list of voters.
pub(crate) fn voter(text: &str) -> Result<String, String> {
    without_list_marks(text)?;
    name(text.trim())
}

/// Refuses an item that is a piece of a list in another syntax.
pub(crate) fn without_list_marks(text: &str) -> Result<(), String> {
    match text.contains(text::LIST_MARKS) {
        true => {
            Err("has a quote or a bracket; write the list with commas alone, as in a,b,c"
                .to_owned())
        }
        false => Ok(()),
    }
}

/// Parses the name of a gossip mode.
pub(crate) fn gossip(text: &str) -> Result<GossipMode, String> {
    GossipMode::from_name(text)
        .ok_or_else(|| "is not a gossip mode; use changes or tables".to_owned())
}

/// Parses the name of an anti-entropy mode.
pub fn exchange(text: &str) -> Result<Exchange, String> {
    let unknown = || "is not an anti-entropy mode; use auto, full, sketch or stream".to_owned();
    Exchange::from_name(text).ok_or_else(unknown)
}

/// Parses the name of a failure detector.
pub fn detector(text: &str) -> Result<Detector, String> {
    Detector::from_name(text)
        .ok_or_else(|| "is not a failure detector; use observers, lifeguard or swim".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_may_have_quotes_blanks_and_other_spellings() {
        for yes in ["true", "TRUE", "yes", "on", "1", " 'true' "] {
            assert_eq!(boolean(yes), Ok(true), "{yes}");
        }
        for no in ["false", "No", "off", "0"] {
            assert_eq!(boolean(no), Ok(false), "{no}");
        }
        assert!(boolean("maybe").is_err() && boolean("").is_err());
        let local = SocketAddr::from(([127, 0, 0, 1], 80));
        assert_eq!(address("localhost:80"), Ok(local));
        assert_eq!(address(" \"127.0.0.1:80\""), Ok(local));
        assert_eq!(duration("5S"), Ok(Duration::from_secs(5)));
        assert_eq!(duration("200MS"), Ok(Duration::from_millis(200)));
    }

    #[test]
    fn each_option_has_its_own_default_host_and_port() {
        let shown = |address: Result<SocketAddr, String>| address.map(|it| it.to_string());
        for (parsed, address) in [
            (bind(":1"), "0.0.0.0:1"),
            (bind("localhost"), "127.0.0.1:7946"),
            (bind("web-1"), "web-1:7946"),
            (shown(observe(":1")), "[::]:1"),
            (shown(observe("0.0.0.0")), "0.0.0.0:7948"),
            (shown(address(":1")), "127.0.0.1:1"),
            (shown(address("::1")), "[::1]:0"),
            (node(":1"), "127.0.0.1:1"),
            (node("::1"), "[::1]:7946"),
        ] {
            assert_eq!(parsed.as_deref(), Ok(address));
        }
        assert!(observe("web-1:1").is_err_and(|error| error.contains("ip:port")));
        assert!(node(":0").is_err_and(|error| error.contains("1 to 65535")));
    }

    #[test]
    fn a_duration_needs_its_unit() {
        assert_eq!(duration("1m 30s"), Ok(Duration::from_secs(90)));
        assert!(duration("5").is_err_and(|error| error.contains("5s")));
    }

    #[test]
    fn a_capital_m_is_refused_unless_the_other_units_are_capitals_too() {
        for (text, spellings) in [("30M", "30m for minutes, or 30months"), ("1h 5M", "1h 5m for")] {
            assert!(duration(text).is_err_and(|error| error.contains(spellings)), "{text}");
        }
        for (text, seconds) in [("1H30M", 5_400), ("30MIN", 1_800), ("1month", 2_630_016)] {
            assert_eq!(duration(text), Ok(Duration::from_secs(seconds)));
        }
    }

    #[test]
    fn a_time_is_a_date_in_utc_or_unix_milliseconds() {
        let expected = SystemTime::UNIX_EPOCH + Duration::from_millis(1_766_305_800_500);
        for good in ["2025-12-21T08:30:00.5Z", "1766305800500"] {
            assert_eq!(time(good), Ok(expected), "{good}");
        }
        for bad in ["", "-1", "2025-12-21", "2025-12-21T08:30:00+02:00"] {
            assert!(time(bad).is_err_and(|error| error.contains("in UTC")), "{bad}");
        }
    }
}
