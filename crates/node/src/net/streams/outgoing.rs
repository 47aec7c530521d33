//! The tasks of the connections that carry this node's requests.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use headcount_swim::StreamEnd;
use headcount_wire::CallFailure;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout_at};

use crate::net::streams::faults::Outcome;
use crate::rpc::attempt::Attempt;
use crate::rpc::dial::{Dial, KeepAlive};
use crate::rpc::pool::{CALLER_TIME, Destination, Kept, REPLACEMENT_AGE};
use crate::rpc::progress::Stage;
use crate::rpc::request::{self, Reply, timed_out};
use crate::transport::cause::Failure;
use crate::transport::connection::Connection;
use crate::transport::meter::SENDER_PATIENCE;

/// After a caller has given up, its connection waits for the late answer for this time, plus the
/// time that the connection took to open. Closing the connection at once would make the next call
/// wait for a handshake.
const LATE_ANSWER_TIME: Duration = Duration::from_secs(1);

/// A request that ends without an answer after this time was stuck.
const STUCK_TIME: Duration = Duration::from_secs(1);

/// On a slow link, a longer request may stay in the send buffer for much of the time for its reply.
const UPLOAD_BYTES: usize = 32 << 10;

/// What the connections of one class share.
#[derive(Clone, Debug)]
pub(crate) struct Outgoing {
    pub(crate) kept: Kept,
    /// Tells the connection that has been idle longest to close.
    pub(crate) room: Arc<Notify>,
    /// The time for a reply.
    pub(crate) limit: Duration,
}

/// An open connection.
struct Carrier<S> {
    outgoing: Outgoing,
    connection: Connection<S>,
    to: Destination,
    opened: Instant,
    /// The time for an answer after its caller has given up.
    late_answer_time: Duration,
    /// The member has promised to read another request.
    is_promised: bool,
}

/// Why a request has no reply.
enum Unanswered {
    Abandoned,
    TimedOut,
    Failed(StreamEnd),
}

impl Outgoing {
    /// Opens a connection for a request, and carries further calls until it is old, fails, or must
    /// make room. `report` is told how the first request went.
    pub(crate) async fn run<S>(
        self,
        dial: Dial,
        connect: impl Future<Output = Result<Connection<S>, StreamEnd>>,
        report: impl FnOnce(Outcome),
    ) where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let Dial { to, mut attempt, keep_alive, transfer } = dial;
        let began = Instant::now();
        let is_call = keep_alive.is_some();

        // A call's connection goes on opening, or callers with short deadlines would never get one.
        let grace = async {
            if is_call {
                pending().await
            }
        };
        let connected = tokio::select! {
            biased;
            () = abandoned(&mut attempt, Stage::Connection, grace) => return,
            connected = connect => connected,
        };
        let connect_time = began.elapsed();
        let mut connection = match connected {
            Ok(connection) => connection,
            Err(end) => {
                report(Outcome::NotOpened(request::describe(end.clone())));
                attempt.slot.record_end(connect_time >= STUCK_TIME, None);
                return attempt.finish(Ok(Reply::NotOpened(end)));
            }
        };
        attempt.slot.record_connect(connect_time);

        if !attempt.claim() {
            let Some(keep_alive) = &keep_alive else { return };
            attempt.request = keep_alive.ping.clone();
            attempt.is_ping = true;
        }
        if let Some(meter) = transfer {
            let is_upload = attempt.request.total_bytes() > UPLOAD_BYTES;
            meter.set_patience(self.limit * if is_upload { SENDER_PATIENCE } else { 1 });
            connection.set_meter(meter);
        }

        let mut carrier = Carrier {
            outgoing: self,
            connection,
            to,
            opened: Instant::now(),
            late_answer_time: if is_call {
                LATE_ANSWER_TIME + connect_time
            } else {
                Duration::ZERO
            },
            is_promised: false,
        };
        let reply = carrier.ask(&mut attempt).await;
        match &reply {
            Ok(Reply::Body(body)) => {
                report(Outcome::Opened {
                    largest_bytes: body.len().max(attempt.request.total_bytes()),
                });
            }
            Err(Unanswered::Abandoned) if !is_call => {}
            Err(Unanswered::TimedOut) if !is_call => {
                report(Outcome::of_timeout(carrier.connection.meter()));
            }
            _ => report(Outcome::Opened { largest_bytes: 0 }),
        }

        match keep_alive {
            Some(keep_alive) => carrier.carry_calls(attempt, reply, keep_alive).await,
            None => carrier.finish(attempt, reply),
        }
    }
}

/// Resolves when the caller has given up, and the request has had its `grace` if it may go on.
async fn abandoned(attempt: &mut Attempt, stage: Stage, grace: impl Future<Output = ()>) {
    if attempt.is_ping {
        return grace.await;
    }
    let completed = attempt.slot.progress(stage, |it| it.completed);
    attempt.reply.closed().await;
    if let Some(_permission) = attempt.slot.progress(stage, |it| it.try_continue(completed)) {
        grace.await;
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Carrier<S> {
    /// Passes on the reply to the first call, and carries further calls.
    async fn carry_calls(
        mut self,
        mut attempt: Attempt,
        mut reply: Result<Reply, Unanswered>,
        mut keep_alive: KeepAlive,
    ) {
        let mut predecessor = keep_alive.predecessor.take();
        keep_alive.has_impatient_callers |= predecessor.is_none() && attempt.reply.is_closed();
        let replaced = Arc::new(Notify::new());
        let mut has_successor = false;

        while self.is_promised {
            // Before the reply, so that the caller's next request finds the connection.
            let mut offer = self.outgoing.kept.offer(self.to);
            self.finish(attempt, reply);
            if let Some(predecessor) = predecessor.take() {
                predecessor.notify_one();
            }

            attempt = loop {
                let end = self.opened + CALLER_TIME;
                let retired = async { _ = timeout_at(end, replaced.notified()).await };
                let room = &self.outgoing.room;
                let idle_max = keep_alive.idle_max();
                match offer.next_attempt(&mut self.connection, retired, room, idle_max).await {
                    Some(next) if next.claim() => break next,
                    Some(_withdrawn) => offer = self.outgoing.kept.offer(self.to),
                    None => return,
                }
            };

            if !has_successor && self.opened.elapsed() >= REPLACEMENT_AGE {
                has_successor = keep_alive.open_successor(self.to, &replaced);
            }
            reply = self.ask(&mut attempt).await;
        }

        self.finish(attempt, reply);
    }

    /// Sends a request, reads its reply, and tells the request's lane how that went.
    async fn ask(&mut self, attempt: &mut Attempt) -> Result<Reply, Unanswered> {
        let sent = Instant::now();
        let limit = self.outgoing.limit;
        let request = attempt.request.clone();
        let late_answer_time = self.late_answer_time;
        let grace = async { sleep(late_answer_time).await };
        let meter = self.connection.meter().clone();
        let answer = tokio::select! {
            biased;
            answer = meter.timeout(limit, request::ask(&mut self.connection, &request)) => match answer {
                Some(answer) => answer.map_err(|error| Unanswered::Failed(Failure::from(error).end)),
                None => Err(Unanswered::TimedOut),
            },
            () = abandoned(attempt, Stage::Answer, grace) => Err(Unanswered::Abandoned),
        };
        self.is_promised = matches!(answer, Ok((_, true)));
        let reply = answer.map(|(reply, _)| reply);
        let time = sent.elapsed();
        match &reply {
            Ok(Reply::Refused(_) | Reply::Failure(CallFailure::UnknownService)) => {
                attempt.slot.record_end(false, None);
            }
            Ok(Reply::Body(_) | Reply::Failure(_)) => attempt.slot.record_end(false, Some(time)),
            _ => attempt.slot.record_end(time >= STUCK_TIME, None),
        }
        reply
    }

    fn finish(&self, attempt: Attempt, reply: Result<Reply, Unanswered>) {
        attempt.finish(reply.map_err(|unanswered| match unanswered {
            Unanswered::Failed(end) => end,
            Unanswered::Abandoned | Unanswered::TimedOut => {
                timed_out("no answer came", self.outgoing.limit)
            }
        }));
    }
}

#[cfg(test)]
mod tests;
