//! What probes, load balancers and scrapers ask. Nothing here changes the node, or names a member.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use axum::routing::get;
use headcount::Node;
use headcount::health::{Condition, Standing};
use headcount_lead::{leader, time_since_boot};

use crate::agent::leases::Leases;
use crate::agent::metrics::Metrics;
use crate::api::groups::GroupView;

pub(crate) fn routes(node: Node, metrics: Arc<Metrics>, leases: Leases) -> Router {
    // HAProxy asks with OPTIONS unless it is told otherwise.
    let health = Router::new()
        .route("/healthz", get(healthz).options(healthz))
        .route("/readyz", get(readyz).options(readyz))
        .with_state(node.clone())
        .route("/leads/{group}", get(leads).options(leads))
        .with_state((node, leases));
    Router::new().route("/metrics", get(scrape)).with_state(metrics).merge(health)
}

/// Whether `/healthz` passes.
pub(crate) fn is_healthy(condition: &Condition) -> bool {
    condition.running && !condition.stalled
}

async fn healthz(State(node): State<Node>) -> (StatusCode, String) {
    let condition = node.condition();
    let age = condition.last_tick.as_millis();
    if is_healthy(&condition) {
        (StatusCode::OK, format!("ok: last tick {age} ms ago\n"))
    } else if condition.running {
        (StatusCode::SERVICE_UNAVAILABLE, format!("stalled: last tick {age} ms ago\n"))
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "stopped: the node has ended\n".to_owned())
    }
}

async fn readyz(State(node): State<Node>) -> (StatusCode, &'static str) {
    let condition = node.condition();
    let not_ready = StatusCode::SERVICE_UNAVAILABLE;
    match condition.standing {
        _ if !condition.running => (not_ready, "stopped: the node has ended\n"),
        Standing::Left => (not_ready, "left: the node has left the cluster\n"),
        Standing::Member if condition.ready => (StatusCode::OK, "ready\n"),
        Standing::Member => {
            (not_ready, "joining: no seed has accepted this node yet; see the log\n")
        }
        Standing::BackingOff => (
            not_ready,
            "backing off: the other members declared this node failed; it rejoins once its links are good\n",
        ),
        Standing::Evicted => (not_ready, "evicted: an operator removed this node\n"),
        Standing::Displaced { .. } => (
            not_ready,
            "displaced: another live process uses the same name; give each process its own\n",
        ),
    }
}

async fn leads(
    State((node, leases)): State<(Node, Leases)>,
    Path(group): Path<String>,
) -> (StatusCode, &'static str) {
    let is_kept = |token| {
        leader(&node, &group).is_none_or(|leader| leader.token <= token)
            && GroupView::of(&node, &group)
                .is_none_or(|it| it.leader.as_deref() == Some(node.name()))
    };
    match leases.leads(time_since_boot(), &group, is_kept) {
        true => (StatusCode::OK, "leads\n"),
        false => (StatusCode::SERVICE_UNAVAILABLE, "does not lead\n"),
    }
}

async fn scrape(State(metrics): State<Arc<Metrics>>, headers: HeaderMap) -> Response {
    metrics.answer(&headers)
}
