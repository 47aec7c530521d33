//! Requests of one member to another, and their replies.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use headcount_swim::StreamEnd;
use headcount_wire::{
    CALL_FAILURE_BIT, CallFailure, EncodedRequest, MAX_REPLY_BYTES, Refusal, Request,
    STAYS_OPEN_BIT, decode_call_failure, decode_refusal,
};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::rpc::capacity::Class;
use crate::transport::connection::{Connection, ConnectionError};

/// Selects the length in a reply's 32-bit prefix. The other bits are flags.
const LENGTH_MASK: u32 = !(CALL_FAILURE_BIT | STAYS_OPEN_BIT);

/// A service whose reply is the member's capacity, or an error in release 0.3.0. Servers close new
/// connections that stay silent, so a connection without a request calls this service. Either reply
/// promises to keep the connection open.
pub(crate) const PING_SERVICE: &str = "(headcount ping)";

/// Timeouts of a stream.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StreamLimits {
    /// Timeout for opening a stream, and for the first frame of a peer that opened one.
    pub(crate) dial: Duration,
    /// Timeout for the whole stream, or for one request on it.
    pub(crate) total: Duration,
}

impl StreamLimits {
    /// Dial: 3 periods, within 1 to 5 seconds. Total: 10 periods, at least 5 seconds.
    pub(crate) fn for_period(period: Duration) -> StreamLimits {
        let second = Duration::from_secs(1);
        StreamLimits {
            dial: (period * 3).clamp(second, second * 5),
            total: (period * 10).max(second * 5),
        }
    }
}

/// The outcome of one attempt to send a request.
#[derive(Debug)]
pub(crate) enum Reply {
    Body(Bytes),
    Failure(CallFailure),
    /// The member refused the request without running it.
    Refused(Refusal),
    /// The member closed the connection without a reply.
    Closed,
    /// The pooled connection closed before any byte of the request was sent.
    NotSent,
    /// The new connection for the request could not be opened.
    NotOpened(StreamEnd),
}

/// The traffic class of a request, and the service name under which it is admitted.
pub(crate) fn classify(request: &Request) -> (Class, &str) {
    match request {
        Request::View => (Class::Application, "(views)"),
        Request::Store(_) => (Class::Internal, "(store)"),
        Request::Call { service, .. } => (Class::of_service(service), service),
    }
}

/// Sends an encoded request. Returns the reply, and whether the server has promised to read another
/// request.
pub(crate) async fn ask<S>(
    connection: &mut Connection<S>,
    request: &EncodedRequest,
) -> Result<(Reply, bool), ConnectionError>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let Err(error) = connection.write_parts(&request.start, &request.rest).await else {
        return read_reply(connection).await;
    };
    // An overloaded server refuses a large request and closes the connection unread, so a reply may
    // still be there.
    match read_reply(connection).await {
        Ok((refused @ Reply::Refused(_), _)) => Ok((refused, false)),
        _ => Err(error),
    }
}

pub(crate) async fn read_reply<S>(
    connection: &mut Connection<S>,
) -> Result<(Reply, bool), ConnectionError>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let mut word = [0; 4];
    if !connection.read_exact(&mut word).await? {
        return Ok((Reply::Closed, false));
    }
    let word = u32::from_be_bytes(word);
    let length = usize::try_from(word & LENGTH_MASK).unwrap_or(usize::MAX);
    let bytes = read(connection, length, MAX_REPLY_BYTES).await?;
    let reply = if word & CALL_FAILURE_BIT == 0 {
        Reply::Body(bytes)
    } else if let Some(refusal) = decode_refusal(&bytes) {
        Reply::Refused(refusal)
    } else {
        Reply::Failure(decode_call_failure(&bytes).map_err(io::Error::other)?)
    };
    Ok((reply, word & STAYS_OPEN_BIT != 0))
}

/// Sends a reply, with `flags` set in its length prefix.
pub(crate) async fn write_reply<S>(
    connection: &mut Connection<S>,
    flags: u32,
    reply: &[u8],
) -> Result<(), ConnectionError>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let word = flags | u32::try_from(reply.len()).unwrap_or(u32::MAX).min(LENGTH_MASK);
    connection.write_parts(&word.to_be_bytes(), reply).await
}

/// Reads a message of this length, unless it is longer than `max`.
pub(crate) async fn read<S>(
    connection: &mut Connection<S>,
    length: usize,
    max: usize,
) -> Result<Bytes, ConnectionError>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    if length > max {
        return Err(io::Error::other("its message is too long").into());
    }
    connection.read(length).await
}

pub(crate) fn timed_out(what: &str, after: Duration) -> StreamEnd {
    StreamEnd::Failed(format!("{what} within {after:?}"))
}

/// Describes why a request got no reply, for an error message.
pub(crate) fn describe(end: StreamEnd) -> String {
    match end {
        StreamEnd::Refused => "nothing listens at its address".to_owned(),
        StreamEnd::Finished => "it closed the connection".to_owned(),
        StreamEnd::OtherProtocol => "another protocol is spoken at its address".to_owned(),
        StreamEnd::NoCommonKey(problem) | StreamEnd::Failed(problem) => problem,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_follow_the_period_within_their_bounds() {
        for (period_ms, expected_s) in [(100, (1, 5)), (1_000, (3, 10)), (2_000, (5, 20))] {
            let limits = StreamLimits::for_period(Duration::from_millis(period_ms));
            assert_eq!((limits.dial.as_secs(), limits.total.as_secs()), expected_s);
        }
    }
}
