//! The tasks of the connections that carry this node's requests.

use std::sync::Arc;
use std::time::Duration;

use headcount_swim::StreamEnd;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use crate::rpc::client::Dial;
use crate::rpc::pool::{CALLER_TIME, Kept, Turn};
use crate::rpc::request::{self, Reply, end_of_error, timed_out};
use crate::streams::faults::Outcome;
use crate::transport::connection::Connection;

/// What the connections of one class share.
#[derive(Clone, Debug)]
pub(crate) struct Outgoing {
    pub(crate) kept: Kept,
    /// Tells the connection that has been idle longest to close.
    pub(crate) room: Arc<Notify>,
    /// The time for a reply.
    pub(crate) limit: Duration,
}

impl Outgoing {
    /// Opens a connection for a request, and carries further ones until it is old, fails, or must make room. `report` is
    /// told how the first request went.
    pub(crate) async fn run<S>(
        self,
        dial: Dial,
        connect: impl Future<Output = Result<Connection<S>, StreamEnd>>,
        report: impl FnOnce(Outcome),
    ) where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let Dial { to, mut turn, is_call } = dial;
        let connected = tokio::select! {
            biased;
            () = turn.reply.closed() => return,
            connected = connect => connected,
        };
        // Sending a reply fails only if the caller has just stopped waiting.
        let mut connection = match connected {
            Ok(connection) => connection,
            Err(end) => {
                report(Outcome::NotOpened(request::describe(end.clone())));
                let _ = turn.reply.send(Ok(Reply::NotOpened(end)));
                return;
            }
        };
        let (end, mut report) = (Instant::now() + CALLER_TIME, Some(report));
        loop {
            let Turn { request, mut reply } = turn;
            let answer = tokio::select! {
                biased;
                // An answer may still come, so the connection is of no more use.
                () = reply.closed() => return,
                answer = timeout(self.limit, request::ask(&mut connection, &request)) => answer,
            };
            if let Some(report) = report.take() {
                report(match &answer {
                    Ok(Ok((Reply::Body(body), _))) => {
                        Outcome::Opened { largest_bytes: body.len().max(request.len()) }
                    }
                    Err(_) if !is_call => Outcome::Stalled,
                    _ => Outcome::Opened { largest_bytes: 0 },
                });
            }
            drop(request);
            let answer = answer.map_err(|_| timed_out("no answer came", self.limit));
            let (answer, is_promised) = match answer.and_then(|it| it.map_err(end_of_error)) {
                Ok(answer) => answer,
                Err(end) => {
                    let _ = reply.send(Err(end));
                    return;
                }
            };
            let may_stay = is_promised || matches!(answer, Reply::Body(_) | Reply::Failure(_));
            // Before the reply, so that the caller's next request finds the connection.
            let offer = (is_call && may_stay).then(|| self.kept.offer(to, is_promised));
            let _ = reply.send(Ok(answer));
            let Some(offer) = offer else { return };
            let Some(next) = offer.next_turn(&mut connection, end, &self.room).await else {
                return;
            };
            turn = next;
        }
    }
}
