//! What clients may change: this agent's member, the cluster's parameters, and who may be a member.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use headcount::Serving;
use headcount::config::Parameters;
use headcount::join::SeedReport;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::App;
use super::error::{JsonBody, Refusal};
use crate::agent::LEAVE_DEADLINE;
use crate::input;

/// How long `POST /v1/join` waits for the seeds.
const JOIN_DEADLINE: Duration = Duration::from_secs(5);

/// The detector settings of the cluster.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct ParametersView {
    /// The failure detector: `observers`, `lifeguard` or `swim`.
    pub(crate) detector: String,
    /// How long a member may be silent before it is declared failed, in seconds.
    pub(crate) detection_time_s: f64,
    /// The protocol period, in seconds.
    pub(crate) period_s: f64,
}

impl From<Parameters> for ParametersView {
    fn from(parameters: Parameters) -> ParametersView {
        ParametersView {
            detector: parameters.detector.as_str().to_owned(),
            detection_time_s: parameters.detection_time.as_secs_f64(),
            period_s: parameters.period.as_secs_f64(),
        }
    }
}

/// New detector settings. What is left out stays as it is.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct NewParameters {
    /// `observers`, `lifeguard` or `swim`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) detector: Option<String>,
    /// With its unit: `2s`. From 1 s to 60 s.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) detection_time: Option<String>,
}

/// Whether this member takes work.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ServingView {
    /// `starting`, `serving`, `draining` or `not_serving`.
    pub(crate) serving: String,
}

/// Seeds to join through.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct JoinRequest {
    /// Addresses of members, as `host:port`.
    pub(crate) seeds: Vec<String>,
}

/// The outcome of a join.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct JoinAnswer {
    /// Whether any seed let this node in.
    pub(crate) joined: bool,
    /// Number of live members that this node knows now; 0 if no seed let it in.
    pub(crate) members: usize,
    /// A sentence for each address that was tried.
    pub(crate) seeds: Vec<String>,
}

/// The answer to a leave.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct LeaveAnswer {
    /// Number of peers that acknowledged the leave.
    pub(crate) acknowledged: usize,
}

/// A member to evict.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Evict {
    /// Name of the member.
    pub(crate) name: String,
    /// How long its name stays out, such as `1h`.
    #[serde(rename = "for")]
    pub(crate) duration: String,
    /// Why, for other operators.
    #[serde(default)]
    pub(crate) reason: String,
}

/// A member that may return.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Unban {
    /// Name of the member.
    pub(crate) name: String,
}

/// A ban.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct BanView {
    /// Name of the member.
    pub(crate) name: String,
    /// When the ban ends, in Unix milliseconds.
    pub(crate) until_ms: u64,
    /// Why, in the operator's words.
    pub(crate) reason: String,
}

type Tags = BTreeMap<String, String>;
/// New values of tags. Null removes a tag.
pub(crate) type TagChanges = BTreeMap<String, Option<String>>;

/// The detector settings of the cluster
#[utoipa::path(get, path = "/v1/parameters", responses((status = 200, body = ParametersView)))]
pub(super) async fn parameters(State(app): State<Arc<App>>) -> Json<ParametersView> {
    Json(app.node.parameters().into())
}

/// Changes the detector settings of the whole cluster
#[utoipa::path(
    put,
    path = "/v1/parameters",
    request_body = NewParameters,
    responses((status = 200, body = ParametersView))
)]
pub(super) async fn set_parameters(
    State(app): State<Arc<App>>,
    JsonBody(new): JsonBody<NewParameters>,
) -> Result<Json<ParametersView>, Refusal> {
    let now = app.node.parameters();
    let detector = match new.detector {
        Some(name) => parse("detector", &name, input::detector)?,
        None => now.detector,
    };
    let detection_time = match new.detection_time {
        Some(time) => parse("detection_time", &time, input::duration)?,
        None => now.detection_time,
    };
    Ok(Json(app.node.set_parameters(detector, detection_time).await?.into()))
}

/// Whether this member takes work
#[utoipa::path(get, path = "/v1/serving", responses((status = 200, body = ServingView)))]
pub(super) async fn serving(State(app): State<Arc<App>>) -> Result<Json<ServingView>, Refusal> {
    let own = app.node.own().ok_or_else(no_member)?;
    Ok(Json(ServingView { serving: own.serving().as_str().to_owned() }))
}

/// Sets whether this member takes work, for example before and after maintenance
#[utoipa::path(
    put,
    path = "/v1/serving",
    request_body = ServingView,
    responses((status = 200, body = ServingView))
)]
pub(super) async fn set_serving(
    State(app): State<Arc<App>>,
    JsonBody(new): JsonBody<ServingView>,
) -> Result<Json<ServingView>, Refusal> {
    let serving: Serving = new.serving.parse().map_err(Refusal::invalid)?;
    app.node.set_serving(serving).await?;
    Ok(Json(ServingView { serving: serving.as_str().to_owned() }))
}

/// The tags of this member
#[utoipa::path(get, path = "/v1/tags", responses((status = 200, body = inline(Tags))))]
pub(super) async fn tags(State(app): State<Arc<App>>) -> Result<Json<Tags>, Refusal> {
    Ok(Json(app.node.own().ok_or_else(no_member)?.tags().clone()))
}

/// Replaces all tags of this member
#[utoipa::path(put, path = "/v1/tags", request_body = inline(Tags), responses((status = 200, body = inline(Tags))))]
pub(super) async fn set_tags(
    State(app): State<Arc<App>>,
    JsonBody(tags): JsonBody<Tags>,
) -> Result<Json<Tags>, Refusal> {
    app.node.set_tags(tags.clone()).await?;
    Ok(Json(tags))
}

/// Sets some tags of this member, and removes those that are null
#[utoipa::path(
    patch,
    path = "/v1/tags",
    request_body = inline(TagChanges),
    responses((status = 200, body = inline(TagChanges)))
)]
pub(super) async fn change_tags(
    State(app): State<Arc<App>>,
    JsonBody(changes): JsonBody<TagChanges>,
) -> Result<Json<TagChanges>, Refusal> {
    app.node.change_tags(changes.clone()).await?;
    Ok(Json(changes))
}

/// Joins a cluster through other seeds
#[utoipa::path(
    post,
    path = "/v1/join",
    request_body = JoinRequest,
    responses((status = 200, body = JoinAnswer))
)]
pub(super) async fn join(
    State(app): State<Arc<App>>,
    JsonBody(request): JsonBody<JoinRequest>,
) -> Result<Json<JoinAnswer>, Refusal> {
    let seeds = request.seeds.iter().map(|seed| parse("seeds", seed, input::host_port));
    let seeds: Vec<String> = seeds.collect::<Result<_, _>>()?;
    if seeds.is_empty() {
        return Err(Refusal::invalid("seeds: the list is empty; name a member as host:port"));
    }
    let report = app.node.join(&seeds, JOIN_DEADLINE).await;
    let seeds = report.seeds.iter().map(SeedReport::to_string).collect();
    Ok(Json(JoinAnswer { joined: report.joined(), members: report.members(), seeds }))
}

/// Makes this agent's sessions and the agent itself leave the cluster, and ends its process
#[utoipa::path(post, path = "/v1/leave", responses((status = 200, body = LeaveAnswer)))]
pub(super) async fn leave(State(app): State<Arc<App>>) -> Result<Json<LeaveAnswer>, Refusal> {
    // A separate task, so that the leave finishes even if the client disconnects.
    let leaving = tokio::spawn(async move {
        tracing::info!(reason = "HTTP request", "leaving");
        app.sessions.leave().await;
        let left = app.node.leave(LEAVE_DEADLINE).await;
        tracing::info!(acknowledged = left.acknowledged, "left");
        app.stop.send_replace(true);
        left.acknowledged
    });
    let acknowledged = leaving.await.map_err(Refusal::unavailable)?;
    Ok(Json(LeaveAnswer { acknowledged }))
}

/// Removes a member from the cluster and keeps its name out for a while
#[utoipa::path(post, path = "/v1/evict", request_body = Evict, responses((status = 200, body = Evict)))]
pub(super) async fn evict(
    State(app): State<Arc<App>>,
    JsonBody(request): JsonBody<Evict>,
) -> Result<Json<Evict>, Refusal> {
    let duration = parse("for", &request.duration, input::duration)?;
    app.node.evict(&request.name, duration, request.reason.clone()).await?;
    Ok(Json(request))
}

/// Lets an evicted member return
#[utoipa::path(post, path = "/v1/unban", request_body = Unban, responses((status = 200, body = Unban)))]
pub(super) async fn unban(
    State(app): State<Arc<App>>,
    JsonBody(request): JsonBody<Unban>,
) -> Result<Json<Unban>, Refusal> {
    if app.node.unban(&request.name).await? {
        return Ok(Json(request));
    }
    Err(Refusal::not_found(
        "unknown_ban",
        format!("there is no ban of {}; GET /v1/bans lists all", request.name),
    ))
}

/// The members that are kept out
#[utoipa::path(get, path = "/v1/bans", responses((status = 200, body = Vec<BanView>)))]
pub(super) async fn bans(State(app): State<Arc<App>>) -> Json<Vec<BanView>> {
    let view = |ban: headcount::member::Ban| BanView {
        name: ban.name.to_string(),
        until_ms: ban.until_ms,
        reason: ban.reason,
    };
    Json(app.node.bans().into_iter().map(view).collect())
}

pub(super) fn parse<T>(
    field: &str,
    text: &str,
    parser: impl Fn(&str) -> Result<T, String>,
) -> Result<T, Refusal> {
    parser(text).map_err(|problem| Refusal::invalid(format!("{field}: {text:?} {problem}")))
}

fn no_member() -> Refusal {
    Refusal::unavailable("this node is not a member; GET /readyz gives the reason")
}
