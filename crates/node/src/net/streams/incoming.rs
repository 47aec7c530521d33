//! Answers the requests of other members from what the driver has published, so that the protocol
//! task has no part in them.
//!
//! A connection holds a permit in each of its states: reading, answering, idle and closing. So
//! their number is bounded. A request without room is refused at once, because it would hold a
//! connection while it waited. Its caller waits.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use headcount_state::Name;
use headcount_wire::{
    CALL_FAILURE_BIT, ClusterId, MAX_REQUEST_BYTES, Operation, REQUEST_HEAD_BYTES, Refusal,
    Request, RequestHeader, STAYS_OPEN_BIT, Will, decode_request_head, encode_call_failure,
    encode_refusal, encode_store_message,
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout_at};

use crate::net::streams::inspections::Inspections;
use crate::net::streams::operations::Operations;
use crate::published::Shared;
use crate::published::remote_view;
use crate::published::voters::VotersView;
use crate::rpc::CallState;
use crate::rpc::admission::{Lane, Slots};
use crate::rpc::capacity::{Capacity, Class, PerClass};
use crate::rpc::pool::ANSWERER_TIME;
use crate::rpc::request::{self, PING_SERVICE, Reply, read};
use crate::rpc::service::{Call, CallScope, Services};
use crate::seeds::interfaces;
use crate::store::Store;
use crate::transport::connection::{Connection, ConnectionError};
use crate::transport::meter::SENDER_PATIENCE;

/// At most this many requests are read at once. Their class is not known before that.
const READING_MAX: usize = 160;

/// At most this many of them are large. A small request arrives together with its head, so large
/// ones never keep voters and the store out.
const READING_LARGE_MAX: usize = 128;

/// A large request counts once for each this many bytes, so that 64 MiB are read at once at most.
const READING_UNIT_BYTES: usize = 512 << 10;

const LARGE_BYTES: usize = 16 * 1024;

/// At most this many connections wait until the caller has read their last reply. Others are closed
/// at once.
const CLOSING_MAX: usize = 32;

/// What the answers are made of.
#[derive(Debug)]
pub(crate) struct Answers {
    pub(crate) cluster: ClusterId,
    pub(crate) name: Name,
    pub(crate) voters: VotersView,
    pub(crate) shared: Arc<Shared>,
    pub(crate) calls: Arc<CallState>,
    pub(crate) store: Store,
    pub(crate) services: Services,
    pub(crate) room: Room,
    pub(crate) inspections: Inspections,
}

/// The permits of the connections.
#[derive(Debug)]
pub(crate) struct Room {
    pub(crate) capacity: Capacity,
    reading: Semaphore,
    reading_large: Semaphore,
    answering: PerClass<Slots>,
    idle: PerClass<Semaphore>,
    closing: Semaphore,
    operations: Operations,
}

impl Room {
    pub(crate) fn new(capacity: Capacity) -> Room {
        Room {
            capacity,
            reading: Semaphore::new(READING_MAX),
            reading_large: Semaphore::new(READING_LARGE_MAX),
            answering: PerClass::new(|class| {
                Slots::new(capacity.slots(class), capacity.scale(class))
            }),
            idle: PerClass::new(|class| Semaphore::new(capacity.idle_max(class))),
            closing: Semaphore::new(CLOSING_MAX),
            operations: Operations::default(),
        }
    }
}

/// What becomes of a connection after a request.
enum Next<'a> {
    Idle(SemaphorePermit<'a>),
    Close,
    Will(Will),
    /// The request is an operator's, which has time limits of its own.
    Operation(Operation),
}

impl Answers {
    /// Answers the requests of a member, each within `limit`, which only a transfer of the store
    /// may exceed. If the member gives its will, returns that with the connection.
    pub(crate) async fn answer_all<S>(
        &self,
        mut connection: Connection<S>,
        from: SocketAddr,
        limit: Duration,
    ) -> Option<(Will, Connection<S>)>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let end = Instant::now() + ANSWERER_TIME;
        let meter = connection.meter().clone();
        // The member that asked notices errors itself.
        while let Some(Ok(next)) =
            meter.timeout(limit, self.answer(&mut connection, from, limit)).await
        {
            let _idle = match next {
                Next::Idle(permit) => permit,
                Next::Close => break,
                Next::Will(will) => return Some((will, connection)),
                Next::Operation(operation) => {
                    let (operations, node) = (&self.room.operations, self.inspections.node()?);
                    // Boxed, so that the tasks of other connections stay small.
                    Box::pin(operations.answer(&mut connection, operation, node, &self.calls))
                        .await?;
                    break;
                }
            };
            if !matches!(timeout_at(end, connection.first_bytes()).await, Ok(Ok(_))) {
                break;
            }
            #[cfg(feature = "testing")]
            self.shared.frozen.closed().await;
        }
        match self.room.closing.try_acquire() {
            Ok(_closing) => connection.close().await,
            Err(_) => connection.close_at_once().await,
        }
        None
    }

    /// Answers the next request.
    async fn answer<S>(
        &self,
        connection: &mut Connection<S>,
        from: SocketAddr,
        limit: Duration,
    ) -> Result<Next<'_>, ConnectionError>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        // Until a request is decoded, it may be a transfer.
        connection.meter().set_patience(limit);
        let began = Instant::now();
        let Ok(reading) = self.room.reading.try_acquire() else {
            return self.refuse_unread(connection).await;
        };

        let mut head = [0; REQUEST_HEAD_BYTES];
        if !connection.read_exact(&mut head).await? {
            return Ok(Next::Close);
        }
        let (cluster, length) = decode_request_head(head);
        if cluster != self.cluster {
            return Ok(Next::Close);
        }

        let units = length.min(MAX_REQUEST_BYTES).div_ceil(READING_UNIT_BYTES) as u32;
        let large = (length > LARGE_BYTES).then(|| self.room.reading_large.try_acquire_many(units));
        let Ok(large) = large.transpose() else { return self.refuse_unread(connection).await };
        let bytes = read(connection, length, MAX_REQUEST_BYTES).await?;
        let Ok((header, request)) = Request::decode(bytes.clone()) else {
            let operation = || Operation::decode_request(&bytes).map(Next::Operation);
            let will = Will::decode_request(&bytes).map(Next::Will);
            return Ok(will.or_else(operation).unwrap_or(Next::Close));
        };
        drop((bytes, large));

        connection.meter().set_patience(match request {
            Request::Store(_) if !header.is_inspection => limit * SENDER_PATIENCE,
            _ if began.elapsed() >= limit => return Ok(Next::Close),
            _ => Duration::ZERO,
        });
        if header.is_inspection {
            drop(reading);
            return self.answer_inspector(connection, from, header).await;
        }

        let (Some(caller), Some(callee)) = (&header.caller, &header.callee) else {
            return Ok(Next::Close);
        };
        let (class, lane) = self.classify(caller, header.depth, &request);
        let is_for_another = *callee != self.name;
        let is_application_call = class == Class::Application
            && matches!(&request, Request::Call { service, .. } if service != PING_SERVICE);
        let is_banned = is_application_call && self.shared.is_banned(caller);
        let is_download = matches!(&request, Request::Store(message) if !message.confirm);

        let weight = self.room.capacity.weight(class, &request, self.room.capacity);
        let take_slot = || self.room.answering[class].try_take(lane, weight);
        let slot = (!is_for_another && !is_banned).then(take_slot).flatten();
        // Until the reply is written.
        let _running = (is_application_call && slot.is_some()).then(|| self.calls.running.begin());
        let reply = if slot.is_some() {
            drop(reading);
            self.reply(caller, header.depth, request).await
        } else if is_for_another {
            Reply::Refused(Refusal::OtherMember(self.name.clone()))
        } else if is_banned {
            self.calls.overload.refused_banned();
            Reply::Refused(Refusal::Banned)
        } else {
            self.calls.overload.refused(Some(request::classify(&request).1));
            Reply::Refused(Refusal::Overloaded)
        };

        let (failed, reply) = match reply {
            Reply::Body(body) => (0, body),
            Reply::Failure(failure) => (CALL_FAILURE_BIT, encode_call_failure(&failure).into()),
            Reply::Refused(refusal) => (CALL_FAILURE_BIT, encode_refusal(&refusal).into()),
            _ => return Ok(Next::Close),
        };

        let idle = self.room.idle[class].try_acquire().ok().filter(|_| !is_for_another);
        let stays_open = if idle.is_some() { STAYS_OPEN_BIT } else { 0 };
        tokio::select! {
            biased;
            () = self.store.hand_over_begun(), if is_download && reply.len() > LARGE_BYTES => {
                return Ok(Next::Close);
            }
            written = request::write_reply(connection, failed | stays_open, &reply) => written?,
        }
        Ok(idle.map_or(Next::Close, Next::Idle))
    }

    /// An inspector takes none of the members' slots, and its connection is not kept open.
    async fn answer_inspector<S>(
        &self,
        connection: &mut Connection<S>,
        from: SocketAddr,
        header: RequestHeader,
    ) -> Result<Next<'_>, ConnectionError>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let Some(_admitted) = self.inspections.admit() else {
            self.calls.overload.refused_inspector();
            return refuse(connection).await;
        };
        let members = self.shared.members().len() + self.shared.read().missing.len();
        let is_local = || from.ip().to_canonical().is_loopback() || interfaces::is_present(from);
        let is_trusted = header.order.is_some() && (connection.is_encrypted() || is_local());
        if let Some(reply) = self.inspections.reply(&self.name, members, header, is_trusted).await {
            request::write_reply(connection, 0, &reply).await?;
        }
        Ok(Next::Close)
    }

    async fn refuse_unread<S>(
        &self,
        connection: &mut Connection<S>,
    ) -> Result<Next<'_>, ConnectionError>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        self.calls.overload.refused(None);
        refuse(connection).await
    }

    fn classify(&self, caller: &Name, depth: u8, request: &Request) -> (Class, Lane) {
        let (class, service) = request::classify(request);
        let is_from_voter = || self.voters.names.iter().any(|voter| voter == caller.as_str());
        let class = if class == Class::Leases && is_from_voter() { Class::Internal } else { class };
        (class, Lane { service: service.into(), peer: Some(caller.id()), depth })
    }

    fn is_member(&self, caller: &Name) -> bool {
        self.shared.member(caller.as_str()).is_some_and(|caller| caller.is_live())
    }

    async fn reply(&self, caller: &Name, depth: u8, request: Request) -> Reply {
        Reply::Body(match request {
            Request::View => {
                remote_view::encoded_reply(&self.name, &self.shared, self.voters.clone()).into()
            }
            // As with datagrams, only members may write. One that has just joined sends its entries
            // again.
            Request::Store(message) if !message.updates.is_empty() && !self.is_member(caller) => {
                return Reply::Closed;
            }
            Request::Store(message) => encode_store_message(&self.store.answer(&message)).into(),
            Request::Call { service, .. } if service == PING_SERVICE => self.room.capacity.encode(),
            Request::Call { service, body } => {
                let scope = CallScope::of_handler(depth);
                let call = Call { caller: Some(caller.clone()), body, scope };
                match self.services.answer_peer(service, call).await {
                    Some(Ok(body)) => body,
                    Some(Err(failure)) => return Reply::Failure(failure),
                    None => return Reply::Closed,
                }
            }
        })
    }
}

/// Tells the caller that there is no room for its request.
async fn refuse<S>(connection: &mut Connection<S>) -> Result<Next<'static>, ConnectionError>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let refusal = encode_refusal(&Refusal::Overloaded);
    request::write_reply(connection, CALL_FAILURE_BIT, &refusal).await?;
    Ok(Next::Close)
}

#[cfg(test)]
mod tests;
