//! Passes calls to the clients that serve them, and their answers back. The agent runs no handler
//! itself.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::mem::DropGuard;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::response::Response;
use futures_util::StreamExt;
use futures_util::stream::{iter, unfold};
use headcount::internal::NodeInternals;
use headcount::{Call, Node};
use serde::Deserialize;
use tokio::sync::{mpsc, oneshot};
use utoipa::IntoParams;

use super::{check_encryption, stream};
use crate::agent::handlers::App;
use crate::agent::handlers::change::parse;
use crate::agent::handlers::document::RawBytes;
use crate::agent::handlers::error::Refusal;
use crate::agent::handlers::feed::unix_ms;
use crate::api::error::Code;
use crate::api::messaging::{self, HandlerEvent, IncomingCall, PAYLOAD_BYTES, Payload};

/// The part of a call's timeout that is reserved for delivering the answer.
const ANSWER_TIME: Duration = Duration::from_millis(500);

/// The text of a failure is cut to this length.
const FAILURE_BYTES: usize = 1_000;

type Answer = Result<Bytes, String>;

/// The services that have a client, and the calls that wait for one. The node limits the number of
/// calls.
#[derive(Clone, Default)]
pub(super) struct Services(Arc<Mutex<Registry>>);

#[derive(Default)]
struct Registry {
    served: BTreeSet<String>,
    waiting: BTreeMap<String, oneshot::Sender<Answer>>,
}

/// The node serves the name until this is dropped with the client's connection.
struct Registration {
    node: Node,
    services: Services,
    name: String,
    calls: mpsc::Receiver<IncomingCall>,
}

impl Services {
    fn lock(&self) -> MutexGuard<'_, Registry> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn register(&self, node: &Node, name: String) -> Result<Registration, Refusal> {
        if !self.lock().served.insert(name.clone()) {
            let message = format!("another client of this agent serves {name}");
            let remedy = "stop it first, or choose another name";
            return Err(Refusal::explained(StatusCode::CONFLICT, Code::NameTaken, message, remedy));
        }
        let (client, calls) = mpsc::channel(1);
        let services = self.clone();
        let weak = node.downgrade();
        node.try_serve(name.clone(), move |call| {
            let limit = weak.upgrade().map(|node| handler_time(&node)).unwrap_or_default();
            services.clone().forward(call, client.clone(), limit)
        });
        Ok(Registration { node: node.clone(), services: self.clone(), name, calls })
    }

    async fn forward(
        self,
        call: Call,
        client: mpsc::Sender<IncomingCall>,
        limit: Duration,
    ) -> Answer {
        if call.body.len() > PAYLOAD_BYTES {
            return Err(format!("the request exceeds {PAYLOAD_BYTES} bytes"));
        }

        // Random, so that an answer from before a restart of the agent fits no call.
        let id = format!("{:016x}", RandomState::new().hash_one(()));
        let (reply, answer) = oneshot::channel();
        self.lock().waiting.insert(id.clone(), reply);
        // The call can be answered until this guard is dropped.
        let _waiting = DropGuard::new(id.clone(), |id| _ = self.lock().waiting.remove(&id));

        let time_ms =
            u64::try_from(limit.saturating_sub(ANSWER_TIME).as_millis()).unwrap_or(u64::MAX);
        let call = IncomingCall {
            id,
            member: call.caller.map(|name| name.to_string()),
            deadline_ms: unix_ms().saturating_add(time_ms),
            payload: Payload::new(&call.body),
        };
        // If this fails, the channel is closed.
        let _ = client.send(call).await;

        tokio::select! {
            biased;
            Ok(answer) = answer => answer,
            () = client.closed() => Err("the handler has ended before it answered".to_owned()),
        }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        // In this order, so that the handler of the next client is not removed.
        self.node.stop_serving(&self.name);
        self.services.lock().served.remove(&self.name);
    }
}

/// The time after which the node cancels a handler: see [`Node::serve`].
pub(super) fn handler_time(node: &Node) -> Duration {
    (node.parameters().period * 10).max(Duration::from_secs(5))
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct ServeQuery {
    /// Refuses or ends the stream if the agent accepts unencrypted traffic. Set it if calls run
    /// commands.
    #[param(required = false)]
    require_encryption: bool,
}

/// Serves a name for as long as the connection lasts. Calls arrive as server-sent events. Only on the Unix socket
#[utoipa::path(
    post,
    path = "/v1/services/{service}/serve",
    params(("service" = String, Path, description = "The name, percent-encoded"), ServeQuery),
    responses((status = 200, body = HandlerEvent, content_type = "text/event-stream"))
)]
pub(super) async fn serve(
    State(app): State<Arc<App>>,
    Path(service): Path<String>,
    Query(ServeQuery { require_encryption }): Query<ServeQuery>,
) -> Result<Response, Refusal> {
    let service = parse("service", &service, messaging::service)?;
    check_encryption(&app.node, require_encryption)?;
    let permit = app.messaging.admit()?;
    let registration = app.messaging.services.register(&app.node, service)?;
    let calls = unfold(registration, move |mut registration| async move {
        let call = registration.calls.recv().await?;
        check_encryption(&registration.node, require_encryption).ok()?;
        Some((HandlerEvent::Call(call), registration))
    });
    let first = HandlerEvent::Serving { member: app.node.name().to_owned() };
    Ok(stream(&app, permit, iter([first]).chain(calls)))
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct AnswerQuery {
    /// The call has failed, and the body says why.
    #[param(required = false)]
    failed: bool,
}

/// Answers a call that a served name has received. Only on the Unix socket
#[utoipa::path(
    put,
    path = "/v1/answers/{id}",
    params(("id" = String, Path, description = "The id of the call"), AnswerQuery),
    request_body(content = inline(RawBytes), content_type = "application/octet-stream", description = "Up to 1 MiB"),
    responses((status = 204, description = "The answer is on its way to the caller"))
)]
pub(super) async fn answer(
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
    Query(AnswerQuery { failed }): Query<AnswerQuery>,
    body: Bytes,
) -> Result<StatusCode, Refusal> {
    let cause = || String::from_utf8_lossy(&body[..body.len().min(FAILURE_BYTES)]).into_owned();
    let answer = if failed { Err(cause()) } else { Ok(body.clone()) };
    let reply = app.messaging.services.lock().waiting.remove(&id);
    reply.and_then(|reply| reply.send(answer).ok()).map(|()| StatusCode::NO_CONTENT).ok_or_else(
        || {
            let message = format!("no call with the id {id} waits for an answer");
            Refusal::not_found(
                Code::UnknownCall,
                message,
                "answer each call once, before its deadline",
            )
        },
    )
}
