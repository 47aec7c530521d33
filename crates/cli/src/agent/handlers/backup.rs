//! The entries of all shared maps with their timestamps, for backups.

use std::sync::Arc;

use axum::Json;
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, State};
use axum::response::Response;
use headcount::internal::operation;
use utoipa_axum::routes;

use super::document::Routes;
use super::error::{Refusal, object};
use super::maps::{BATCH_BODY_BYTES, write_batch};
use super::{App, pieces};
use crate::api::backup::{MapEntry, RestoreBatch};
use crate::api::state::BatchOutcome;

pub(super) fn routes() -> Routes<Arc<App>> {
    Routes::new()
        .routes(|| routes!(export, restore))
        .map(|router| router.layer(DefaultBodyLimit::max(BATCH_BODY_BYTES)))
}

/// The entries of all shared maps, with their timestamps. The answer is 503 if this agent may lack the cluster's data
#[utoipa::path(get, path = "/v1/map-entries", responses((status = 200, body = Vec<MapEntry>)))]
async fn export(State(app): State<Arc<App>>) -> Result<Response, Refusal> {
    app.first_sync().await;
    let entries = operation::export(&app.node, || app.store_turns.take(|| ())).await;
    let entries = entries.map_err(|doubt| {
        Refusal::unavailable(format!(
            "this agent may not have the cluster's data ({doubt}); try again, ask another agent, or run \
             `headcount doctor`"
        ))
    })?;
    Ok(pieces::list(entries.map(|entry| MapEntry::from(&entry))))
}

/// Restores and deletes entries of shared maps, all or none, in a body of up to 2 MiB. Then waits up to 3 s until all writes of this agent are safe
#[utoipa::path(
    post,
    path = "/v1/map-entries",
    request_body = RestoreBatch,
    responses((status = 200, body = BatchOutcome))
)]
async fn restore(State(app): State<Arc<App>>, body: Bytes) -> Result<Json<BatchOutcome>, Refusal> {
    let entries = object::<RestoreBatch>(&body)?.into_entries().map_err(Refusal::invalid)?;
    write_batch(&app, entries).await
}
