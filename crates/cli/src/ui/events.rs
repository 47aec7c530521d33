//! The page's stream of events, made by polling the node.

use std::convert::Infallible;
use std::sync::Arc;

use axum::extract::State;
use axum::response::IntoResponse;
use axum::response::sse::{Event, KeepAlive, Sse};
use futures_util::{StreamExt, stream};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::poll::{CACHE_TTL, Poller};
use crate::agent::handlers::feed::{KEEP_ALIVE, UNBUFFERED, unix_ms};

/// The stream ends when the node does not answer. The page then says so, and connects again.
pub(super) async fn events(State(poller): State<Arc<Poller>>) -> impl IntoResponse {
    let first = poller.view().await.ok();
    let snapshot = json!({"at_ms": unix_ms(), "missed": 0}).to_string();
    let snapshot = Event::default().event("snapshot").data(snapshot);
    let batches = stream::unfold((poller, first), |(poller, before)| async move {
        let before = before?;
        sleep(CACHE_TTL).await;
        let after = poller.view().await.ok()?;
        let batch = after.events_since(&before, unix_ms()).into_iter().enumerate().map(event);
        Some((stream::iter(batch), (poller, Some(after))))
    });
    let events = stream::iter([snapshot]).chain(batches.flatten()).map(Ok::<_, Infallible>);
    (UNBUFFERED, Sse::new(events).keep_alive(KeepAlive::new().interval(KEEP_ALIVE)))
}

fn event((index, document): (usize, Value)) -> Event {
    let id = format!("{}-{index}", document["at_ms"]);
    let name = document["event"].as_str();
    Event::default().id(id).event(name.unwrap_or_default()).data(document.to_string())
}
