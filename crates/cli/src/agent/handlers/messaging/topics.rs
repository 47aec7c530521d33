//! Publishes the messages of the store, and streams them to subscribers.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::body::Bytes;
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::response::Response;
use futures_util::stream::unfold;
use headcount::internal::{SESSION_TAG, StoreInternals};
use headcount::store::Error;
use headcount::{Member, Node, Status};
use serde::Deserialize;
use tokio::time::timeout;
use utoipa::IntoParams;

use super::subscription::Subscription;
use super::{check_encryption, not_joined, stream};
use crate::agent::handlers::App;
use crate::agent::handlers::change::parse;
use crate::agent::handlers::document::RawBytes;
use crate::agent::handlers::error::Refusal;
use crate::api::error::Code;
use crate::api::messaging::{self, PublishAnswer, TopicEvent};

/// How long a publisher waits for the first confirmation.
const CONFIRM_DEADLINE: Duration = Duration::from_secs(3);

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct SubscribeQuery {
    /// Refuses or ends the subscription if the agent accepts unencrypted traffic. Set it if
    /// messages run commands.
    #[param(required = false)]
    require_encryption: bool,
}

/// Publishes a message to all subscribers of a topic. Only on the Unix socket
#[utoipa::path(
    post,
    path = "/v1/topics/{topic}",
    params(("topic" = String, Path, description = "The topic, percent-encoded")),
    request_body(content = inline(RawBytes), content_type = "application/octet-stream", description = "Up to 64,000 bytes"),
    responses((status = 200, description = "Published; waits up to 3 s for a confirmation", body = PublishAnswer))
)]
pub(super) async fn publish(
    State(app): State<Arc<App>>,
    Path(topic): Path<String>,
    payload: Bytes,
) -> Result<Json<PublishAnswer>, Refusal> {
    let topic = parse("topic", &topic, messaging::topic)?;
    if !app.node.is_ready() {
        return Err(not_joined());
    }
    app.node.store().publish(&topic, payload).map_err(|error| {
        let text = match error {
            Error::TooFast => error.to_string(),
            Error::Total { max, .. } => format!(
                "the keys of this member and its messages of the last 5 s would exceed {max} bytes; wait, send less, or delete keys"
            ),
            error => return Refusal::from(error),
        };
        Refusal::new(StatusCode::TOO_MANY_REQUESTS, Code::TooFast, text)
    })?;
    Ok(Json(await_confirmation(&app.node).await))
}

async fn await_confirmation(node: &Node) -> PublishAnswer {
    // The sessions of this agent end with it.
    let is_peer = |it: &Member| {
        let is_here = it.name().as_str() == node.name()
            || it.tags().get(SESSION_TAG).is_some_and(|agent| agent == node.name());
        !is_here && it.status() != Status::Left
    };
    let confirmed = timeout(CONFIRM_DEADLINE, node.store().confirm_message(is_peer)).await;
    let peers = node.members().iter().filter(|it| is_peer(it)).count();
    PublishAnswer { confirmed: confirmed.unwrap_or(false), peers }
}

/// Follows the new messages of a topic, as server-sent events. Only on the Unix socket
#[utoipa::path(
    get,
    path = "/v1/topics/{topic}",
    params(("topic" = String, Path, description = "The topic, percent-encoded"), SubscribeQuery),
    responses((status = 200, body = TopicEvent, content_type = "text/event-stream"))
)]
pub(super) async fn subscribe(
    State(app): State<Arc<App>>,
    Path(topic): Path<String>,
    Query(SubscribeQuery { require_encryption }): Query<SubscribeQuery>,
) -> Result<Response, Refusal> {
    let topic = parse("topic", &topic, messaging::topic)?;
    check_encryption(&app.node, require_encryption)?;
    let permit = app.messaging.admit()?;
    let start = (Subscription::new(&app.node, &topic), app.node.clone());
    let events = unfold(start, move |(mut subscription, node)| async move {
        let event = subscription.next().await?;
        check_encryption(&node, require_encryption).ok()?;
        Some((event, (subscription, node)))
    });
    Ok(stream(&app, permit, events))
}
