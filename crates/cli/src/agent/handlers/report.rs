//! `GET /v1/report`: how reliable the members were.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Query, State};
use headcount::Node;
use headcount::view::{MemberReport, ReportView};
use headcount_state::MemberId;
use serde::{Deserialize, Serialize};
use utoipa::IntoParams;

use super::App;
use super::error::Refusal;

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct ReportQuery {
    /// Includes the last events of each member.
    #[param(required = false)]
    events: bool,
    /// Lists only the member with this name. The totals still cover all members.
    #[param(required = false, value_type = String)]
    member: Option<String>,
    /// Includes only this many of the latest events, and lists only their members.
    #[param(required = false, value_type = usize)]
    last: Option<usize>,
}

#[derive(Serialize)]
pub(super) struct Report {
    #[serde(flatten)]
    report: ReportView,
    #[serde(skip_serializing_if = "Option::is_none")]
    earlier_events: Option<usize>,
}

/// How reliable the members were: failures, MTBF, MTTR, availability
///
/// With `last`, the answer also has `earlier_events`, the number of events that it omits.
#[utoipa::path(get, path = "/v1/report", params(ReportQuery), responses((status = 200, body = ReportView)))]
pub(super) async fn report(
    State(app): State<Arc<App>>,
    Query(query): Query<ReportQuery>,
) -> Result<Json<Report>, Refusal> {
    let node = app.node.clone();
    // On a blocking thread, because it takes long in a large cluster.
    let report = tokio::task::spawn_blocking(move || select(&node, &query));
    report.await.map(Json).map_err(Refusal::unavailable)
}

fn select(node: &Node, ReportQuery { events, member, last }: &ReportQuery) -> Report {
    let mut reliability = node.reliability();
    reliability.members.retain(|it| member.as_ref().is_none_or(|name| it.name.as_str() == name));
    let Some(last) = *last else {
        let report = ReportView::new(node.name(), &reliability);
        let report = if *events { report.with_events(&node.history()) } else { report };
        return Report { report, earlier_events: None };
    };

    // The latest events belong to the members whose own last events are the latest.
    let history = node.history();
    let events_of = |name: &str| history.member(MemberId::of(name)).map(|it| it.events());
    let members = &mut reliability.members;
    let all: usize = members.iter().filter_map(|it| events_of(&it.name)).map(Iterator::count).sum();
    members.sort_by_cached_key(|it| {
        (events_of(&it.name).and_then(Iterator::last).map(|event| event.at_ms), it.name.clone())
    });
    members.drain(..members.len().saturating_sub(last));

    let mut report = ReportView::new(node.name(), &reliability).with_events(&history);
    keep_last_events(&mut report.members, last);
    Report { report, earlier_events: Some(all.saturating_sub(last)) }
}

/// Events at the same time are in the order of their members' names.
fn keep_last_events(members: &mut Vec<MemberReport>, count: usize) {
    members.sort_by(|one, other| one.name.cmp(&other.name));
    let mut all = Vec::new();
    for (index, member) in members.iter_mut().enumerate() {
        all.extend(member.events.drain(..).map(|event| (index, event)));
    }
    all.sort_by_key(|(_, event)| event.at_ms);
    for (index, event) in all.split_off(all.len().saturating_sub(count)) {
        members[index].events.push(event);
    }
    members.retain(|member| !member.events.is_empty());
}
