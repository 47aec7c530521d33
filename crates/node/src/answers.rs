//! Answers the requests of other members from what the driver has published, so that the protocol task has no part in
//! them.

use std::time::Duration;

use headcount_state::Name;
use headcount_wire::{
    CALL_FAILURE_BIT, ClusterId, MAX_REQUEST_BYTES, REQUEST_HEAD_BYTES, Request, Will,
    decode_request_from, decode_request_head, encode_call_failure, encode_store_message,
    encode_view_reply,
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout};

use crate::connection::{Connection, ConnectionError};
use crate::kept::ANSWERER_TIME;
use crate::remote_view;
use crate::request::{Reply, read};
use crate::service::{Call, Services};
use crate::shared::Shared;
use crate::store::Store;

/// What the answers are made of.
#[derive(Clone, Debug)]
pub(crate) struct Answers {
    pub(crate) cluster: ClusterId,
    pub(crate) name: Name,
    pub(crate) shared: std::sync::Arc<Shared>,
    pub(crate) store: Store,
    pub(crate) services: Services,
}

/// What became of a request.
enum Outcome {
    Answered,
    /// It has no answer, as one for another cluster.
    Unanswered,
    Will(Will),
}

impl Answers {
    /// Answers the requests of a member, each within `limit`, until it closes the connection or that must make room.
    /// If it gives its will, returns that with the connection.
    pub(crate) async fn answer_all<S>(
        self,
        mut connection: Connection<S>,
        limit: Duration,
        room: &Notify,
    ) -> Option<(Will, Connection<S>)>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let end = Instant::now() + ANSWERER_TIME;
        // The member that asked notices errors itself.
        while let Ok(Ok(outcome)) = timeout(limit, self.answer(&mut connection)).await {
            match outcome {
                Outcome::Answered => {}
                Outcome::Unanswered => break,
                Outcome::Will(will) => return Some((will, connection)),
            }
            let goes_on = tokio::select! {
                next = connection.first_bytes() => next.is_ok(),
                () = room.notified() => false,
                () = sleep_until(end) => false,
            };
            if !goes_on {
                break;
            }
        }
        connection.close().await;
        None
    }

    /// Answers the next request.
    async fn answer<S>(&self, connection: &mut Connection<S>) -> Result<Outcome, ConnectionError>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let mut head = [0; REQUEST_HEAD_BYTES];
        if !connection.read_exact(&mut head).await? {
            return Ok(Outcome::Unanswered);
        }
        let (cluster, length) = decode_request_head(head);
        if cluster != self.cluster {
            return Ok(Outcome::Unanswered);
        }
        let request = read(connection, length, MAX_REQUEST_BYTES).await?;
        let Ok((caller, request)) = decode_request_from(&request) else {
            return Ok(Will::decode_request(&request).map_or(Outcome::Unanswered, Outcome::Will));
        };
        let (flag, reply) = match self.reply(caller, request).await {
            Reply::Body(body) => (0, body),
            Reply::Failure(failure) => (CALL_FAILURE_BIT, encode_call_failure(&failure)),
            Reply::Closed => return Ok(Outcome::Unanswered),
        };
        let length = flag | u32::try_from(reply.len()).unwrap_or(u32::MAX).min(!CALL_FAILURE_BIT);
        connection.write_all(&[&length.to_be_bytes()[..], &reply].concat()).await?;
        Ok(Outcome::Answered)
    }

    async fn reply(&self, caller: Option<Name>, request: Request) -> Reply {
        let reads_failures = caller.is_some();
        Reply::Body(match request {
            Request::View => encode_view_reply(&remote_view::reply(&self.name, &self.shared)),
            Request::Store(message) => encode_store_message(&self.store.answer(&message)),
            Request::Call { service, body } => {
                match self.services.answer(&service, Call { caller, body }).await {
                    Ok(body) => body.into(),
                    Err(failure) if reads_failures => return Reply::Failure(failure),
                    Err(_) => return Reply::Closed,
                }
            }
        })
    }
}
