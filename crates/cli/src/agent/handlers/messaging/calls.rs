//! Calls a service of the selected members, and streams their results.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::{Path, Query, State};
use axum::response::Response;
use futures_util::StreamExt;
use futures_util::stream::iter;
use headcount::view::MemberView;
use headcount::{CallError, CallFailure, NodeError};
use tokio::time::Instant;

use super::services::handler_time;
use super::{not_joined, stream};
use crate::agent::handlers::App;
use crate::agent::handlers::change::parse;
use crate::agent::handlers::document::RawBytes;
use crate::agent::handlers::error::Refusal;
use crate::api::messaging::{self, CallEvent, Payload};
use crate::assessment::{Distrust, State as MemberState};
use crate::child::redact_tickets;
use crate::filter::Filter;

/// Calls a service of the selected members. Their results arrive as server-sent events. Only on the Unix socket
#[utoipa::path(
    post,
    path = "/v1/services/{service}/call",
    params(
        ("service" = String, Path, description = "The name, percent-encoded"),
        ("status" = Option<Vec<String>>, Query, description = "As for `/v1/members`. Default: `alive` and `suspect`"),
        ("tag" = Option<Vec<String>>, Query, description = "As for `/v1/members`"),
        ("zone" = Option<Vec<String>>, Query, description = "As for `/v1/members`"),
        ("serving" = Option<bool>, Query, description = "As for `/v1/members`"),
        ("timeout" = Option<String>, Query, description = "How long to wait, such as `2s`. Default: the time limit of a handler"),
    ),
    request_body(content = inline(RawBytes), content_type = "application/octet-stream", description = "Up to 64,000 bytes"),
    responses((status = 200, body = CallEvent, content_type = "text/event-stream"))
)]
pub(super) async fn call(
    State(app): State<Arc<App>>,
    Path(service): Path<String>,
    Query(mut parameters): Query<Vec<(String, String)>>,
    payload: Bytes,
) -> Result<Response, Refusal> {
    let service = parse("service", &service, messaging::service)?;
    let mut deadline = handler_time(&app.node);
    for (_, value) in parameters.extract_if(.., |(name, _)| name == "timeout") {
        deadline = parse("timeout", &value, messaging::call_timeout)?;
    }
    let filter = Filter::from_query(parameters).map_err(Refusal::invalid)?;

    if !app.node.is_ready() {
        return Err(not_joined());
    }
    let permit = app.messaging.admit()?;

    let cluster = app.fresh_view(Duration::MAX).await;
    let warning =
        Distrust::of(&cluster).map(|it| format!("{}: {}", it.title(), it.sentence(&cluster)));

    let (mut selected, mut down, mut left_out) = (Vec::new(), Vec::new(), Vec::new());
    for view in cluster.members {
        let state = MemberState::of(&view);
        let is_wanted = filter.matches(&view) && (filter.has_status() || state.is_live());
        match app.node.member(&view.name).filter(|_| is_wanted) {
            Some(member) => selected.push(member),
            None if state == MemberState::Down && filter.matches_tags_and_zone(&view) => {
                down.push(view.name)
            }
            None => {
                let healthy = MemberView { unreachable: false, recovering: false, ..view };
                left_out
                    .extend((state.is_live() && filter.matches(&healthy)).then_some(healthy.name));
            }
        }
    }

    let members: BTreeSet<_> = selected.iter().map(|it| it.name().to_string()).collect();
    let late_at = Instant::now() + deadline;
    let results = app.node.call_each(&selected, &service, payload, deadline);
    let results =
        results.map(move |(member, result)| describe(member.to_string(), result, late_at));
    let asked = CallEvent::Asked { members, down, left_out, warning };
    Ok(stream(&app, permit, iter([asked]).chain(results)))
}

fn describe(member: String, result: Result<Bytes, CallError>, late_at: Instant) -> CallEvent {
    match result {
        Ok(answer) => CallEvent::Answer { member, payload: Payload::new(&answer) },
        Err(CallError::Service { failure: CallFailure::UnknownService, .. }) => {
            CallEvent::NoHandler { member }
        }
        Err(CallError::Service { failure: CallFailure::Failed(error), .. }) => {
            // The handler may be any program.
            CallEvent::Failed { member, error: redact_tickets(&error) }
        }
        Err(CallError::Node(NodeError::NoAnswer { .. }) | CallError::Closed { .. })
            if Instant::now() >= late_at =>
        {
            CallEvent::TimedOut { member }
        }
        Err(error) => CallEvent::Failed { member, error: error.to_string() },
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn the_error_of_any_handler_loses_its_ticket() {
        let failure = CallFailure::Failed(format!("uses hc1_{}", "Abcd".repeat(20)));
        let error = CallError::Service { member: "b".into(), service: "s".into(), failure };
        let event = describe("b".into(), Err(error), Instant::now());
        assert_matches!(event, CallEvent::Failed { error, .. } if error == "uses [secret]");
    }
}
