//! Groups with positions or a pause, and what the commands of this program send to their ledgers.

use std::sync::Arc;

use axum::Json;
use axum::extract::{DefaultBodyLimit, Path, State};
use axum::routing::post;
use headcount_lead::ledger::{Advice, Keeper, Order, Report, Rule, Status};
use serde::{Deserialize, Serialize};
use utoipa_axum::routes;

use super::App;
use super::document::Routes;
use super::error::{JsonBody, Refusal};
use super::leaders::{check_lease, refusal};
use crate::agent::groups::GroupView;
use crate::agent::warnings;

/// The most hosts of a group. Their names are in the voters' log.
const HOSTS_MAX: usize = 64;

/// The longest name of a host.
const NAME_BYTES: usize = 255;

/// Enough for a report with the longest names and warnings.
const REPORT_BYTES: usize = 32 << 10;

/// What `headcount lead` sends to its agent. Agents of earlier releases ignore the warnings.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ReportRequest {
    #[serde(flatten)]
    pub(crate) report: Report,
    /// The lasting problems that its hooks have found.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) warnings: Vec<String>,
}

pub(super) fn routes() -> Routes<Arc<App>> {
    // The paths of ledgers are no part of the API.
    Routes::new().routes(|| routes!(groups)).map(|router| {
        router
            .route(
                "/ledgers/{group}/report",
                post(report).layer(DefaultBodyLimit::max(REPORT_BYTES)),
            )
            .route("/ledgers/{group}/order", post(order))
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
    JsonBody(ReportRequest { mut report, warnings }): JsonBody<ReportRequest>,
) -> Result<Json<Advice>, Refusal> {
    check_lease(report.lease).map_err(|problem| Refusal::invalid(format!("lease {problem}")))?;
    check_rule(report.rule.as_ref()).map_err(Refusal::invalid)?;
    report.member = app.node.name().to_owned();
    app.leases.reported(&group, &report);
    warnings::publish(&app.node, &group, &warnings, report.lease);
    app.contest.report(&group, &report).await.map(Json).map_err(refusal)
}

async fn order(
    State(app): State<Arc<App>>,
    Path(group): Path<String>,
    JsonBody(order): JsonBody<Order>,
) -> Result<Json<Status>, Refusal> {
    app.contest.order(&group, &order).await.map(Json).map_err(refusal)
}

/// # Errors
/// No group can follow this rule.
pub(crate) fn check_rule(rule: Option<&Rule>) -> Result<(), String> {
    let Some(Rule { hosts, sync, .. }) = rule else { return Ok(()) };
    if hosts.len() > HOSTS_MAX || hosts.iter().any(|it| it.is_empty() || it.len() > NAME_BYTES) {
        return Err(format!("hosts: name up to {HOSTS_MAX} members, separated by commas"));
    }
    if *sync >= hosts.len() {
        return Err(format!(
            "sync: --hosts must name more than {sync} members, the leader included"
        ));
    }
    Ok(())
}
