//! Protection against DNS rebinding: a malicious web page can point its own host name at this
//! address, so that the browser treats the API as part of the page. Such requests carry the page's
//! name in the `Host` header. Only IP addresses and `localhost` are accepted.
//!
//! The few routes that the web UI may use for changes also check which page sends the request.

use std::net::IpAddr;

use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::header::{HOST, ORIGIN};
use axum::http::uri::Authority;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use crate::agent::handlers::error::Refusal;
use crate::api::error::Code;

/// Refuses requests whose `Host` header is neither an IP address nor `localhost`.
pub(crate) async fn only_addresses(request: Request, next: Next) -> Response {
    let mut hosts = request.headers().get_all(HOST).iter();
    if hosts.all(|host| host.to_str().is_ok_and(is_address)) {
        return next.run(request).await;
    }
    let text = "use an IP address or localhost as the host name; probes and scrapers of other hosts \
                use the address of --observe, which accepts any name\n";
    (StatusCode::FORBIDDEN, text).into_response()
}

/// Refuses requests of all web pages except those of this server: an `Origin` must have the host
/// and the port that the request was sent to. Use it together with [`only_addresses`].
pub(crate) async fn only_own_origin(request: Request, next: Next) -> Response {
    let headers = request.headers();
    let own = headers.get(HOST).map(|host| [b"http://".as_slice(), host.as_bytes()].concat());
    if headers.get_all(ORIGIN).iter().all(|origin| own.as_deref() == Some(origin.as_bytes())) {
        return next.run(request).await;
    }
    let message = "requests from the web pages of other servers are refused".to_owned();
    let remedy = "use this server's web UI, or a program, which sends no Origin header";
    Refusal::explained(StatusCode::FORBIDDEN, Code::WebPage, message, remedy).into_response()
}

fn is_address(host: &str) -> bool {
    let Ok(authority) = host.parse::<Authority>() else { return false };
    let host = authority.host();
    let bare = host.strip_circumfix('[', ']').unwrap_or(host);
    bare.eq_ignore_ascii_case("localhost") || bare.parse::<IpAddr>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_and_localhost_are_accepted_but_other_names_are_not() {
        for good in ["127.0.0.1", "127.0.0.1:7947", "[::1]:7947", "[::1]", "LocalHost:80"] {
            assert!(is_address(good), "{good}");
        }
        for bad in ["page.example", "localhost.page.example:7947", "127.0.0.1.page.example", ""] {
            assert!(!is_address(bad), "{bad}");
        }
    }
}
