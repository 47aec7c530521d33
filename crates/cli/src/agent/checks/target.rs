//! The URL of a service check.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use headcount::internal::text;
use hyper::Uri;
use percent_encoding::percent_decode_str;

const EXAMPLES: &str = "write http://127.0.0.1:8080/health or tcp://127.0.0.1:5432";

/// What a check connects to. `Display` and `Debug` show neither credentials nor the query.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Target {
    /// `host:port`, with brackets around an IPv6 address.
    pub(super) address: String,
    /// `None`: it is enough that the connection opens.
    pub(super) http: Option<HttpTarget>,
}

#[derive(Clone, PartialEq, Eq)]
pub(super) struct HttpTarget {
    /// The value of the `Host` header.
    pub(super) host: String,
    pub(super) path: String,
    pub(super) query: Option<String>,
    /// The value of the `Authorization` header.
    pub(super) authorization: Option<String>,
}

impl Target {
    /// Parses a URL. The error repeats no part of it, because it may hold a password.
    pub(crate) fn parse(text: &str) -> Result<Target, String> {
        let not_a_url = || format!("is not the URL of a check; {EXAMPLES}");
        let text = text::clean(text);
        let uri: Uri = text.parse().map_err(|_| not_a_url())?;
        let (scheme, authority) = uri.scheme_str().zip(uri.authority()).ok_or_else(not_a_url)?;
        let is_http = match scheme.to_ascii_lowercase().as_str() {
            "http" => true,
            "tcp" => false,
            "https" => {
                return Err("needs TLS, which checks do not support; use an http:// URL of the service, or \
                            tcp://HOST:PORT to check that its port is open"
                    .to_owned());
            }
            _ => return Err(not_a_url()),
        };

        // An unescaped `/` in a password would turn the credentials into the host and path, which
        // are shown.
        if text.matches('@').count() != authority.as_str().matches('@').count() {
            return Err("has an @ after its host; write %40 for it, and percent-encode passwords"
                .to_owned());
        }
        let (credentials, host) = match authority.as_str().rsplit_once('@') {
            Some((credentials, host)) => (Some(credentials), host),
            None => (None, authority.as_str()),
        };

        if authority.host().is_empty() {
            return Err(format!("has no host; {EXAMPLES}"));
        }
        let port = match authority.port_u16() {
            Some(port @ 1..) => port,
            None if is_http && host == authority.host() => 80,
            _ => return Err(format!("needs a port from 1 to 65535; {EXAMPLES}")),
        };

        let has_path = !matches!(uri.path(), "" | "/");
        if !is_http && (has_path || uri.query().is_some() || credentials.is_some()) {
            return Err(format!("has more than a host and a port after tcp://; {EXAMPLES}"));
        }
        let http = is_http.then(|| HttpTarget {
            host: host.to_owned(),
            path: uri.path().to_owned(),
            query: uri.query().map(str::to_owned),
            authorization: credentials.map(basic_authorization),
        });
        let address = format!("{}:{port}", authority.host());
        match headcount::internal::text::ambiguity(&address) {
            Some(problem) => Err(format!("has an address that {problem}")),
            None => Ok(Target { address, http }),
        }
    }
}

/// RFC 7617, from the `user:password` of a URL.
fn basic_authorization(credentials: &str) -> String {
    let mut bytes = Vec::from_iter(percent_decode_str(credentials));
    if !credentials.contains(':') {
        bytes.push(b':');
    }
    format!("Basic {}", STANDARD.encode(bytes))
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.http {
            Some(http) => write!(f, "http://{}{}", self.address, http.path),
            None => write!(f, "tcp://{}", self.address),
        }
    }
}

impl fmt::Debug for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_shows_its_host_port_and_path_only() {
        for (url, shown) in [
            ("http://me:secret@db:81/health?token=secret#secret", "http://db:81/health"),
            ("HTTP://localhost", "http://localhost:80/"),
            ("http://[::1]?secret", "http://[::1]:80/"),
            ("tcp://[::1]:5432", "tcp://[::1]:5432"),
        ] {
            let target = Target::parse(url).expect(url);
            assert_eq!(format!("{target} {target:?}"), format!("{shown} {shown}"));
        }
    }

    #[test]
    fn a_bad_url_gets_a_next_step_and_is_not_repeated() {
        for (url, hint) in [
            ("https://me:secret@db/", "tcp://HOST:PORT"),
            ("127.0.0.1:8080", "write http://"),
            ("/health", "write http://"),
            ("", "write http://"),
            ("redis://db:6379", "write http://"),
            ("http://db/a secret", "write http://"),
            ("http://:80/", "no host"),
            ("tcp://10.0.0.010:80", "10.0.0.8:80"),
            ("http://db:0/", "port"),
            ("http://db:65536/", "port"),
            ("http://db:secret/", "port"),
            ("http://me:12/secret@db/", "%40"),
            ("tcp://db", "port"),
            ("tcp://db:1/secret", "more than"),
        ] {
            let error = Target::parse(url).expect_err(url);
            assert!(error.contains(hint) && !error.contains("secret"), "{url}: {error}");
        }
    }

    #[test]
    fn credentials_are_percent_decoded() {
        let expected = format!("Basic {}", STANDARD.encode("a/b@:%zz%"));
        assert_eq!(basic_authorization("a%2Fb%40:%zz%"), expected);
        assert_eq!(basic_authorization("a"), "Basic YTo=");
    }
}
