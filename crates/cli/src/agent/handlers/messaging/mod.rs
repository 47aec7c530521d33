//! Events and queries. Their subscribers and handlers run commands, so only the Unix socket serves
//! these routes.

mod calls;
mod departures;
mod services;
mod subscription;
mod topics;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{DefaultBodyLimit, Request};
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn};
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use futures_util::{Stream, StreamExt};
use headcount::Node;
use headcount_state::KeyId;
use serde::Serialize;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use utoipa_axum::router::UtoipaMethodRouter;
use utoipa_axum::routes;

use super::App;
use super::document::Routes;
use super::error::Refusal;
use super::feed::UNBUFFERED;
use crate::api::SOCKET_REMEDY;
use crate::api::error::Code;
use crate::api::messaging::{ANSWER_BYTES, PAYLOAD_BYTES};

/// At most this many subscribers, handlers and callers are served at once. TCP clients do not
/// count.
const STREAMS_MAX: usize = 256;

/// An idle stream sends an SSE comment at this interval, so that the client knows that the agent is
/// still running.
const KEEP_ALIVE: Duration = Duration::from_secs(5);

/// The extension of a request that has come through the Unix socket.
#[derive(Clone, Copy)]
pub(crate) struct ViaSocket;

/// What these routes share.
pub(super) struct Messaging {
    streams: Arc<Semaphore>,
    services: services::Services,
}

impl Default for Messaging {
    fn default() -> Messaging {
        Messaging { streams: Arc::new(Semaphore::new(STREAMS_MAX)), services: Default::default() }
    }
}

impl Messaging {
    /// Room for one more stream.
    fn admit(&self) -> Result<OwnedSemaphorePermit, Refusal> {
        Arc::clone(&self.streams).try_acquire_owned().map_err(|_| {
            Refusal::unavailable(format!(
                "this agent has {STREAMS_MAX} subscribers, handlers and callers; stop some of them"
            ))
        })
    }
}

pub(super) fn routes() -> Routes<Arc<App>> {
    let answers = Routes::new()
        .routes(|| guarded(routes!(services::answer)))
        .map(|router| router.layer(DefaultBodyLimit::max(ANSWER_BYTES)));
    Routes::new()
        .routes(|| guarded(routes!(topics::publish, topics::subscribe)))
        .routes(|| guarded(routes!(calls::call)))
        .routes(|| guarded(routes!(services::serve)))
        .map(|router| router.layer(DefaultBodyLimit::max(PAYLOAD_BYTES)))
        .merge(answers)
}

/// Restricts routes to the Unix socket. Other methods of the same path still get 405.
fn guarded(
    (schemas, paths, handlers): UtoipaMethodRouter<Arc<App>>,
) -> UtoipaMethodRouter<Arc<App>> {
    (schemas, paths, handlers.route_layer(from_fn(only_via_socket)))
}

async fn only_via_socket(request: Request, next: Next) -> Response {
    match request.extensions().get::<ViaSocket>() {
        Some(_) => next.run(request).await,
        None => socket_only("events and queries").into_response(),
    }
}

/// The refusal of a request over TCP. `what` is a plural noun.
pub(super) fn socket_only(what: &str) -> Refusal {
    let message =
        format!("{what} need the Unix socket, which only root and the agent's user can open");
    Refusal::explained(StatusCode::FORBIDDEN, Code::SocketOnly, message, SOCKET_REMEDY)
}

/// Refuses a client that requires encryption if this node accepts unencrypted traffic. A key file
/// can allow that at any time, so streams check it before each event.
fn check_encryption(node: &Node, is_required: bool) -> Result<(), Refusal> {
    if !is_required {
        return Ok(());
    }
    let own = node.own().ok_or_else(not_joined)?;
    if !own.keys().contains(KeyId::PLAIN) {
        return Ok(());
    }
    let message = "the cluster accepts unencrypted traffic, so anybody who reaches a member's gossip port could run the command";
    let remedy = "give the agents a ticket or a key file without `plain`, or pass --allow-plain";
    Err(Refusal::explained(StatusCode::FORBIDDEN, Code::Unencrypted, message.to_owned(), remedy))
}

fn not_joined() -> Refusal {
    Refusal::unavailable("this agent is not part of its cluster; `headcount doctor` says why")
}

/// Answers with server-sent events, until they end or the agent stops.
fn stream(
    app: &App,
    permit: OwnedSemaphorePermit,
    events: impl Stream<Item = impl Serialize> + Send + 'static,
) -> Response {
    let mut stop = app.stop.subscribe();
    let stopped = async move {
        let _permit = permit;
        // An error means that all senders are gone, which also ends the server.
        let _ = stop.wait_for(|stop| *stop).await;
    };
    // These types are always valid JSON.
    let encode = |event| Ok::<_, Infallible>(Event::default().json_data(event).unwrap_or_default());
    let events = events.take_until(stopped).map(encode);
    (UNBUFFERED, Sse::new(events).keep_alive(KeepAlive::new().interval(KEEP_ALIVE))).into_response()
}
