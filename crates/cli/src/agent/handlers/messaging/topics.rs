//! Publishes the messages of the store, and streams them to subscribers.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::body::Bytes;
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::response::Response;
use futures_util::stream::unfold;
use headcount::store::Error;
use headcount::{Member, Node, Status};
use serde::Deserialize;
use tokio::time::{Instant, sleep};
use utoipa::IntoParams;

use super::subscription::Subscription;
use super::{check_encryption, not_joined, stream};
use crate::agent::handlers::App;
use crate::agent::handlers::change::parse;
use crate::agent::handlers::error::Refusal;
use crate::api::SESSION_TAG;
use crate::api::error::Code;
use crate::api::messaging::{self, PublishAnswer, TopicEvent};

/// How long a publisher waits for the first confirmation.
const CONFIRM_DEADLINE: Duration = Duration::from_secs(3);

/// The first round of requests for a confirmation takes this long, and each further round twice as long as the last.
const FIRST_ROUND: Duration = Duration::from_millis(10);

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct SubscribeQuery {
    /// Refuses or ends the subscription if the agent accepts unencrypted traffic. Set it if messages run commands.
    #[param(required = false)]
    require_encryption: bool,
}

/// Publishes a message to all subscribers of a topic. Only on the Unix socket
#[utoipa::path(
    post,
    path = "/v1/topics/{topic}",
    params(("topic" = String, Path, description = "The topic, percent-encoded")),
    request_body(content = Vec<u8>, content_type = "application/octet-stream", description = "Up to 64,000 bytes"),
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
    let (revision, deadline) = (node.store().message_revision(), Instant::now() + CONFIRM_DEADLINE);
    // The sessions of this agent end with it.
    let is_peer = |it: &&Member| {
        let is_here = it.name().as_str() == node.name()
            || it.tags().get(SESSION_TAG).is_some_and(|agent| agent == node.name());
        !is_here && it.status() != Status::Left
    };
    let mut round = FIRST_ROUND;
    loop {
        let before = node.members();
        let unconfirmed = node.store().spread(revision, round).await;
        let peers: Vec<_> = before.iter().filter(is_peer).collect();
        // The list has only the members that are live at its end.
        let confirmed = peers.iter().any(|peer| {
            let is_live = || node.member(peer.name().as_str()).is_some_and(|it| it.is_live());
            peer.is_live() && !unconfirmed.contains(peer.name()) && is_live()
        });
        let left = deadline.saturating_duration_since(Instant::now());
        if confirmed || left.is_zero() || !peers.iter().any(|peer| peer.is_live()) {
            return PublishAnswer { confirmed, peers: peers.len() };
        }
        if unconfirmed.is_empty() {
            // `spread` has returned at once, because the snapshot is about to change.
            sleep(FIRST_ROUND).await;
        }
        round = left.min(round * 2);
    }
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
