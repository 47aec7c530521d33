use std::fmt;
use std::net::SocketAddr;

use headcount::internal::text;

use crate::api::DEFAULT_HTTP;
use crate::input;

/// Where the HTTP API listens on loopback.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum HttpAddress {
    Off,
    At(SocketAddr),
}

impl HttpAddress {
    pub(super) fn parse(text: &str) -> Result<HttpAddress, String> {
        match text::clean(text) {
            off if off.eq_ignore_ascii_case("off") => Ok(HttpAddress::Off),
            _ => input::http_listener(text, DEFAULT_HTTP)
                .map(HttpAddress::At)
                .map_err(|problem| format!("{problem}, or off")),
        }
    }
}

impl fmt::Display for HttpAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            HttpAddress::Off => f.write_str("off"),
            HttpAddress::At(address) => address.fmt(f),
        }
    }
}
