//! Groups with positions or a pause, and what the commands of this program send to their ledgers.

use std::sync::Arc;

use axum::Json;
use axum::extract::{DefaultBodyLimit, Path, State};
use axum::routing::post;
use headcount_lead::ledger::{Advice, Keeper, Order, Status};
use utoipa_axum::routes;

use super::App;
use super::document::Routes;
use super::error::{JsonBody, Refusal};
use super::leaders::refusal;
use crate::agent::warnings;
use crate::api::groups::{GroupView, ReportRequest, check_rule};
use crate::api::leaders::check_lease;

/// Enough for a report with the longest names and warnings, and for an order with the longest
/// value.
const REQUEST_BYTES: usize = 32 << 10;

pub(super) fn routes() -> Routes<Arc<App>> {
    // The paths of ledgers are no part of the API.
    Routes::new().routes(|| routes!(groups)).map(|router| {
        router
            .route(
                "/ledgers/{group}/report",
                post(report).layer(DefaultBodyLimit::max(REQUEST_BYTES)),
            )
            .route(
                "/ledgers/{group}/order",
                post(order).layer(DefaultBodyLimit::max(REQUEST_BYTES)),
            )
    })
}

/// The groups that have positions or are paused: the lag of their members, and the hosts that they wait for
#[utoipa::path(get, path = "/v1/groups", responses((status = 200, body = Vec<GroupView>)))]
async fn groups(State(app): State<Arc<App>>) -> Json<Vec<GroupView>> {
    Json(GroupView::all(&app.node))
}

async fn report(
    State(app): State<Arc<App>>,
    Path(group): Path<String>,
    JsonBody(ReportRequest { mut report, findings }): JsonBody<ReportRequest>,
) -> Result<Json<Advice>, Refusal> {
    check_lease(report.lease).map_err(|problem| Refusal::invalid(format!("lease {problem}")))?;
    check_rule(report.rule.as_ref()).map_err(Refusal::invalid)?;
    report.member = app.node.name().to_owned();
    app.leases.reported(&group, &report);
    warnings::publish(&app.node, &group, &findings, report.lease);
    app.contest.report(&group, &report).await.map(Json).map_err(refusal)
}

async fn order(
    State(app): State<Arc<App>>,
    Path(group): Path<String>,
    JsonBody(order): JsonBody<Order>,
) -> Result<Json<Status>, Refusal> {
    app.contest.order(&group, &order).await.map(Json).map_err(refusal)
}
