//! One attempt of a service check.

use std::future::pending;

use http_body_util::{BodyExt, Empty};
use hyper::body::Bytes;
use hyper::client::conn::http1;
use hyper::header::{ACCEPT, AUTHORIZATION, CONNECTION, HOST, USER_AGENT};
use hyper::{HeaderMap, Request};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncBufReadExt, BufReader, copy_bidirectional, duplex};
use tokio::net::TcpStream;

use super::target::{HttpTarget, Target};
use super::{Header, Settings};

/// The size of the read buffer, and so the limit for the headers of a reply.
const BUFFER_BYTES: usize = 300 << 10;
const HEADERS_MAX: usize = 1_000;

/// This much of a body is read and discarded, so that the service does not see its connection reset.
const BODY_BYTES_MAX: usize = 10 << 10;

/// Makes one attempt over a new connection. The error quotes nothing from the request or the reply but its status.
pub(crate) async fn probe(target: &Target, settings: &Settings) -> Result<(), String> {
    let Settings { timeout, headers, .. } = settings;
    let mut bad_status = None;
    let attempt = async {
        let stream = TcpStream::connect(&target.address).await;
        let stream = stream.map_err(|error| format!("cannot connect: {error}"))?;
        // If nothing listens on a local port, the kernel may choose it as the source port, and connect it to itself.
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

/// Sets `bad_status` before it reads the body, so that the status is known even if the body never arrives.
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
        let (mut body, mut bytes) = (response.into_body(), 0);
        while bytes < BODY_BYTES_MAX
            && let Some(frame) = body.frame().await
        {
            bytes += frame.map_err(invalid)?.data_ref().map_or(0, Bytes::len);
        }
        Ok(())
    };
    // Some services answer without waiting for the request. hyper refuses bytes that arrive before it has written.
    let relay = async {
        let mut relay_end = BufReader::new(relay_end);
        let _ = relay_end.fill_buf().await;
        let _ = copy_bidirectional(&mut relay_end, &mut stream).await;
    };
    // Not a task of its own, so that the timeout closes the connection. The exchange reports its errors too.
    let transfer = async {
        let _ = tokio::join!(connection, relay);
        pending().await
    };
    tokio::select! {
        result = exchange => result,
        result = transfer => result,
    }
}
