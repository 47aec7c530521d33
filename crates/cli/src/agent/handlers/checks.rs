//! The service checks of any member, and the persistent drain of this one. No route sets a check.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use headcount::{CallError, CallFailure};

use super::App;
use super::error::Refusal;
use crate::agent::serving::CHECKS_SERVICE;
use crate::api::checks::{ChecksView, PersistentDrainView};
use crate::api::error::Code;

/// How long another member may take to report its checks.
const CHECKS_DEADLINE: Duration = Duration::from_secs(2);

/// The service checks of a member, and whether it is drained. This agent asks it
#[utoipa::path(
    get,
    path = "/v1/members/{name}/checks",
    params(("name" = String, Path, description = "Name of the member")),
    responses((status = 200, body = ChecksView))
)]
pub(super) async fn checks_of(
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
) -> Result<Json<ChecksView>, Refusal> {
    if name == app.node.name() {
        return Ok(Json(app.serving.view()));
    }

    let conflict =
        |code, message, remedy| Refusal::explained(StatusCode::CONFLICT, code, message, remedy);
    if let Some(member) = app.node.member(&name).filter(|member| !member.is_live()) {
        let message = format!("{name} is {}", member.status().as_str());
        return Err(conflict(Code::NotLive, message, "only live members answer"));
    }

    let reply = app.node.try_call_within(&name, CHECKS_SERVICE, "", CHECKS_DEADLINE).await;
    let message = match reply {
        Ok(reply) => match serde_json::from_slice(&reply) {
            Ok(view) => return Ok(Json(view)),
            Err(_) => format!("{name} sent a report that this agent cannot read"),
        },
        Err(CallError::Service { failure: CallFailure::UnknownService, .. }) => {
            format!("{name} has no service checks: it is an embedded node or a session")
        }
        Err(error) => return Err(headcount::NodeError::from(error).into()),
    };
    Err(conflict(Code::Refused, message, "its own program sets its serving state"))
}

/// Whether this member stays drained across restarts
#[utoipa::path(get, path = "/v1/persistent-drain", responses((status = 200, body = PersistentDrainView)))]
pub(super) async fn persistent_drain(State(app): State<Arc<App>>) -> Json<PersistentDrainView> {
    Json(PersistentDrainView { active: app.serving.view().persistent_drain })
}

/// Drains this member, also across restarts and whatever its checks and `PUT /v1/serving` say. Needs a state file
#[utoipa::path(put, path = "/v1/persistent-drain", responses((status = 200, body = PersistentDrainView)))]
pub(super) async fn begin_persistent_drain(
    State(app): State<Arc<App>>,
) -> Result<Json<PersistentDrainView>, Refusal> {
    set_persistent_drain(&app, true).await
}

/// Ends the persistent drain
#[utoipa::path(delete, path = "/v1/persistent-drain", responses((status = 200, body = PersistentDrainView)))]
pub(super) async fn end_persistent_drain(
    State(app): State<Arc<App>>,
) -> Result<Json<PersistentDrainView>, Refusal> {
    set_persistent_drain(&app, false).await
}

async fn set_persistent_drain(
    app: &App,
    active: bool,
) -> Result<Json<PersistentDrainView>, Refusal> {
    let result = app.serving.set_persistent_drain(active).await;
    result.map_err(|text| Refusal::new(StatusCode::CONFLICT, Code::Refused, text))?;
    Ok(Json(PersistentDrainView { active }))
}
