//! One attempt of a service check.
//!
//! An HTTP attempt sends a GET request. The headers of the reply (up to 300 KiB) and the first
//! 10 KiB of its body must arrive within the timeout. A configured header replaces the default
//! header of that name, and `user:password@` in the URL is sent as basic authentication.

use std::future::pending;
use std::io;

use http_body_util::{BodyExt, Empty};
use hyper::body::Bytes;
use hyper::client::conn::http1;
use hyper::header::{ACCEPT, AUTHORIZATION, CONNECTION, HOST, USER_AGENT};
use hyper::{HeaderMap, Request};
use hyper_util::rt::TokioIo;
use rustix::io::Errno;
use tokio::io::{AsyncBufReadExt, BufReader, copy_bidirectional, duplex};
use tokio::net::{TcpSocket, TcpStream};

use super::target::{HttpTarget, Target};
use super::{Header, Settings};

/// The size of the read buffer, and so the limit for the headers of a reply.
const BUFFER_BYTES: usize = 300 << 10;
const HEADERS_MAX: usize = 1_000;

/// This much of a body is read and discarded, so that the service does not see its connection
/// reset.
const BODY_BYTES_MAX: usize = 10 << 10;

/// Why an attempt has not passed.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Error {
    /// The text quotes nothing from the request or the reply but its status.
    Failed(String),
    /// The agent has no file descriptor left, which says nothing about the service.
    NoDescriptor,
}

/// Makes one attempt over a new connection.
pub(crate) async fn probe(target: &Target, settings: &Settings) -> Result<(), Error> {
    let mut lacks_descriptor = false;
    let result = attempt(target, settings, &mut lacks_descriptor).await;
    result.map_err(|text| if lacks_descriptor { Error::NoDescriptor } else { Error::Failed(text) })
}

fn is_out_of_descriptors(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}

async fn attempt(
    target: &Target,
    settings: &Settings,
    lacks_descriptor: &mut bool,
) -> Result<(), String> {
    let Settings { timeout, headers, .. } = settings;
    let mut bad_status = None;
    let attempt = async {
        let stream = TcpStream::connect(&target.address).await.map_err(|error| {
            // The lookup of a name does not report that cause, so a new socket must show it.
            *lacks_descriptor = match error.raw_os_error() {
                Some(_) => is_out_of_descriptors(&error),
                None => TcpSocket::new_v4().is_err_and(|error| is_out_of_descriptors(&error)),
            };
            format!("cannot connect: {error}")
        })?;
        // If nothing listens on a local port, the kernel may choose it as the source port, and
        // connect it to itself.
        if stream.local_addr().is_ok_and(|local| stream.peer_addr().is_ok_and(|peer| peer == local))
        {
            return Err("cannot connect: nothing listens there".to_owned());
        }
        match &target.http {
            Some(http) => get(stream, http, headers, &mut bad_status).await,
            None => Ok(()),
        }
    };
    let result = tokio::time::timeout(*timeout, attempt).await;
    match bad_status {
        Some(status) => Err(format!("status {status}")),
        None => result.unwrap_or_else(|_| Err(format!("no complete answer within {timeout:?}"))),
    }
}

/// Sets `bad_status` before it reads the body, so that the status is known even if the body never
/// arrives.
async fn get(
    mut stream: TcpStream,
    target: &HttpTarget,
    headers: &[Header],
    bad_status: &mut Option<u16>,
) -> Result<(), String> {
    let HttpTarget { host, path, query, authorization } = target;
    let uri = query.as_ref().map_or_else(|| path.clone(), |query| format!("{path}?{query}"));
    let mut request = Request::get(uri)
        .header(HOST, host)
        .header(USER_AGENT, "headcount-check")
        .header(ACCEPT, "*/*")
        .header(CONNECTION, "close");
    if let Some(authorization) = authorization {
        request = request.header(AUTHORIZATION, authorization);
    }
    let request = request.body(Empty::<Bytes>::new());
    let mut request = request.map_err(|error| format!("cannot make the request: {error}"))?;
    // This replaces the headers of the same names.
    request.headers_mut().extend(headers.iter().cloned().collect::<HeaderMap>());

    let invalid = |error: hyper::Error| format!("no valid HTTP answer: {error}");
    let (client_end, relay_end) = duplex(BUFFER_BYTES);
    // As tolerant as curl, because many health ports are shell scripts.
    let handshake = http1::Builder::new()
        .max_buf_size(BUFFER_BYTES)
        .max_headers(HEADERS_MAX)
        .title_case_headers(true)
        .allow_spaces_after_header_name_in_responses(true)
        .allow_obsolete_multiline_headers_in_responses(true)
        .ignore_invalid_headers_in_responses(true)
        .handshake(TokioIo::new(client_end));
    let (mut sender, connection) = handshake.await.map_err(invalid)?;

    let exchange = async {
        let response = sender.send_request(request).await.map_err(invalid)?;
        let status = response.status();
        if !status.is_success() && !status.is_redirection() {
            *bad_status = Some(status.as_u16());
        }
        let mut body = response.into_body();
        let mut bytes = 0;
        while bytes < BODY_BYTES_MAX
            && let Some(frame) = body.frame().await
        {
            bytes += frame.map_err(invalid)?.data_ref().map_or(0, Bytes::len);
        }
        Ok(())
    };

    // Some services answer without waiting for the request. hyper refuses bytes that arrive before
    // it has written.
    let relay = async {
        let mut relay_end = BufReader::new(relay_end);
        let _ = relay_end.fill_buf().await;
        let _ = copy_bidirectional(&mut relay_end, &mut stream).await;
    };

    // Not a task of its own, so that the timeout closes the connection. The exchange reports its
    // errors too.
    let transfer = async {
        let _ = tokio::join!(connection, relay);
        pending().await
    };
    tokio::select! {
        result = exchange => result,
        result = transfer => result,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::io::{AsyncWriteExt, copy, sink};
    use tokio::net::TcpListener;

    use super::*;

    /// Checks a service that sends this reply and nothing more.
    async fn probe_reply(reply: String) -> Result<(), String> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let target = Target::parse(&format!("http://{}/", listener.local_addr().unwrap())).unwrap();
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            // The check may close the connection at any time.
            let _ = stream.write_all(reply.as_bytes()).await;
            let _ = stream.shutdown().await;
            // An unread request would reset the connection.
            let _ = copy(&mut stream, &mut sink()).await;
        });
        let settings = Settings { timeout: Duration::from_secs(60), ..Settings::default() };
        attempt(&target, &settings, &mut false).await
    }

    #[tokio::test]
    async fn only_a_status_from_200_to_399_passes() {
        for status in [200, 204, 399, 400, 404, 429, 500] {
            let reply = format!("HTTP/1.1 {status} X\r\nContent-Length: 0\r\n\r\n");
            let expected = if status < 400 { Ok(()) } else { Err(format!("status {status}")) };
            assert_eq!(probe_reply(reply).await, expected);
        }
    }

    #[tokio::test]
    async fn headers_of_300_kib_pass_and_much_longer_headers_fail() {
        let reply = |bytes: usize| format!("HTTP/1.1 204 X\r\nLong: {}\r\n\r\n", "x".repeat(bytes));
        assert_eq!(probe_reply(reply((300 << 10) - reply(0).len())).await, Ok(()));
        // hyper may read past its limit, as far as its buffer has capacity.
        let error = probe_reply(reply(1 << 20)).await.unwrap_err();
        assert!(error.contains("too large"), "{error}");
    }

    #[tokio::test]
    async fn only_the_first_10_kib_of_the_body_must_arrive() {
        let head = "HTTP/1.1 200 OK\r\nContent-Length: 20000\r\n\r\n";
        for (bytes, passes) in [(10_239, false), (10_240, true)] {
            let result = probe_reply(format!("{head}{}", "x".repeat(bytes))).await;
            assert_eq!(result.is_ok(), passes, "{bytes} bytes: {result:?}");
        }
    }
}
