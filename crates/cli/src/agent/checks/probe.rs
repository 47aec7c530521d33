//! One attempt of a service check.

use std::future::pending;
use std::time::Duration;

use http_body_util::{BodyExt, Empty};
use hyper::Request;
use hyper::body::Bytes;
use hyper::client::conn::http1;
use hyper::header::{ACCEPT, AUTHORIZATION, CONNECTION, HOST, USER_AGENT};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;

use super::target::{HttpTarget, Target};

/// The size of the read buffer, and so the limit for the headers of a reply.
const BUFFER_BYTES: usize = 64 << 10;

/// This much of a body is read and discarded, so that the service does not see its connection reset.
const BODY_BYTES_MAX: usize = 10 << 10;

/// Makes one attempt over a new connection. The error quotes nothing from the request or the reply but its status.
pub(crate) async fn probe(target: &Target, timeout: Duration) -> Result<(), String> {
    let attempt = async {
        let stream = TcpStream::connect(&target.address).await;
        let stream = stream.map_err(|error| format!("cannot connect: {error}"))?;
        // If nothing listens on a local port, the kernel may choose it as the source port, and connect it to itself.
        if stream.local_addr().is_ok_and(|local| stream.peer_addr().is_ok_and(|peer| peer == local))
        {
            return Err("cannot connect: nothing listens there".to_owned());
        }
        match &target.http {
            Some(http) => get(stream, http).await,
            None => Ok(()),
        }
    };
    let result = tokio::time::timeout(timeout, attempt).await;
    result.unwrap_or_else(|_| Err(format!("no complete answer within {timeout:?}")))
}

async fn get(stream: TcpStream, target: &HttpTarget) -> Result<(), String> {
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
    let request = request.map_err(|error| format!("cannot make the request: {error}"))?;
    let invalid = |error: hyper::Error| format!("no valid HTTP answer: {error}");
    let handshake =
        http1::Builder::new().max_buf_size(BUFFER_BYTES).handshake(TokioIo::new(stream));
    let (mut sender, connection) = handshake.await.map_err(invalid)?;
    let exchange = async {
        let response = sender.send_request(request).await.map_err(invalid)?;
        let status = response.status();
        if !status.is_success() && !status.is_redirection() {
            return Err(format!("status {}", status.as_u16()));
        }
        let (mut body, mut bytes) = (response.into_body(), 0);
        while bytes < BODY_BYTES_MAX
            && let Some(frame) = body.frame().await
        {
            bytes += frame.map_err(invalid)?.data_ref().map_or(0, Bytes::len);
        }
        Ok(())
    };
    // Not a task of its own, so that the timeout closes the connection. The exchange reports its errors too.
    let transfer = async {
        let _ = connection.await;
        pending().await
    };
    tokio::select! {
        result = exchange => result,
        result = transfer => result,
    }
}
