//! The HTTP API of sessions. `docs/reference.md` documents it for users.
//!
//! A PUT whose body exceeds 4 KiB gets 413. A PUT without settings restores those of a session that
//! expired less than ten minutes ago. If the agent does not know the session, the defaults apply
//! and the agent logs a warning.
//!
//! A restarted agent accepts the names of its earlier sessions. If it has restarted at another
//! address, it must first take over its own name, so such a PUT waits for up to six periods.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use axum::Json;
use axum::body::Bytes;
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use headcount::internal::SESSION_TAG;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::routes;

use super::{SessionInfo, Sessions, Settings};
use crate::agent::handlers::document::Routes;
use crate::agent::handlers::error::{Refusal, object};
use crate::api::change::LeaveAnswer;
use crate::input;

/// Default time after which a session expires without a renewal.
pub(crate) const DEFAULT_TTL: Duration = Duration::from_secs(10);

const TTL_MIN: Duration = Duration::from_secs(1);
const TTL_MAX: Duration = Duration::from_secs(3_600);

/// Query parameters of a PUT request.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct PutQuery {
    ttl: Option<String>,
    zone: Option<String>,
    serving: Option<String>,
    load: Option<u8>,
}

/// JSON body of a PUT request. It overrides the query. A renewal keeps what it leaves out. After an
/// expiry, a request without any setting restores the earlier ones, and any other request starts
/// from the defaults.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
struct PutBody {
    /// How long the session lives without a renewal, 1s to 1h. Default: 10s.
    ttl: Option<String>,
    /// Failure zone, fixed until the session ends. Default: the agent's.
    zone: Option<String>,
    /// `starting`, `serving` (the default), `draining` or `not_serving`.
    serving: Option<String>,
    /// Load of the process in percent, 0 to 100.
    load: Option<u8>,
    /// All its tags: at most 256 bytes, including `session`, which has the name of the agent.
    tags: Option<BTreeMap<String, String>>,
}

/// A session as JSON.
#[derive(Debug, Serialize, ToSchema)]
struct SessionView {
    /// The member's name.
    id: String,
    /// The member's status as the agent sees it (`joining`, `alive`, `suspect`, `failed`, `left`),
    /// or `expired` for ten minutes after its time to live.
    status: &'static str,
    /// How long the session lives without a renewal, in seconds.
    ttl_s: f64,
    /// Seconds left without a renewal. Null after the session has expired.
    expires_in_s: Option<f64>,
    /// Where its node gossips. Null after the session has expired.
    #[schema(value_type = Option<String>)]
    address: Option<SocketAddr>,
}

impl From<SessionInfo> for SessionView {
    fn from(info: SessionInfo) -> SessionView {
        let SessionInfo { id, status, ttl, expires_in, address } = info;
        let expires_in_s = expires_in.map(|time| time.as_secs_f64());
        SessionView { id, status, ttl_s: ttl.as_secs_f64(), expires_in_s, address }
    }
}

/// The routes for sessions.
pub(crate) fn routes(sessions: Sessions) -> Routes {
    Routes::new()
        .routes(|| routes!(list))
        .routes(|| routes!(show, renew, delete))
        .map(|router| router.with_state(sessions))
}

/// The sessions of this agent, sorted by id
#[utoipa::path(
    get,
    path = "/v1/sessions",
    operation_id = "list_sessions",
    responses((status = 200, body = Vec<SessionView>))
)]
async fn list(State(sessions): State<Sessions>) -> Json<Vec<SessionView>> {
    Json(sessions.list().await.into_iter().map(SessionView::from).collect())
}

/// One session
#[utoipa::path(
    get,
    path = "/v1/sessions/{id}",
    params(("id" = String, Path, description = "Name of the session's member")),
    responses((status = 200, body = SessionView))
)]
async fn show(
    State(sessions): State<Sessions>,
    Path(id): Path<String>,
) -> Result<Json<SessionView>, Refusal> {
    Ok(Json(sessions.get(&id).await?.into()))
}

/// Creates or renews a session, which is a member without a node of its own
#[utoipa::path(
    put,
    path = "/v1/sessions/{id}",
    params(("id" = String, Path, description = "Name of the session's member"), PutQuery),
    request_body = Option<PutBody>,
    responses(
        (status = 200, description = "Renewed", body = SessionView),
        (status = 201, description = "Created", body = SessionView)
    )
)]
async fn renew(
    State(sessions): State<Sessions>,
    Path(id): Path<String>,
    Query(query): Query<PutQuery>,
    body: Bytes,
) -> Result<(StatusCode, Json<SessionView>), Refusal> {
    let (new, info) = sessions.renew(&id, settings(query, &body)?).await?;
    Ok((if new { StatusCode::CREATED } else { StatusCode::OK }, Json(info.into())))
}

/// Makes a session's member leave the cluster
#[utoipa::path(
    delete,
    path = "/v1/sessions/{id}",
    operation_id = "delete_session",
    params(("id" = String, Path, description = "Name of the session's member")),
    responses((status = 200, body = LeaveAnswer))
)]
async fn delete(
    State(sessions): State<Sessions>,
    Path(id): Path<String>,
) -> Result<Json<LeaveAnswer>, Refusal> {
    Ok(Json(LeaveAnswer { acknowledged: sessions.delete(&id).await? }))
}

fn settings(query: PutQuery, body: &[u8]) -> Result<Settings, Refusal> {
    let body: PutBody = match body.iter().all(u8::is_ascii_whitespace) {
        true => PutBody::default(),
        false => object(body)?,
    };
    let ttl = body.ttl.or(query.ttl).map(|text| ttl(&text)).transpose()?;
    let serving = body.serving.or(query.serving).map(|text| {
        text.parse().map_err(|_| {
            Refusal::invalid(format!(
                "serving: {text:?} is not valid; use starting, serving, draining or not_serving"
            ))
        })
    });
    let load = body.load.or(query.load);
    if let Some(load) = load.filter(|load| *load > 100) {
        return Err(Refusal::invalid(format!("load: {load} is out of range; use 0 to 100")));
    }
    if body.tags.as_ref().is_some_and(|tags| tags.contains_key(SESSION_TAG)) {
        return Err(Refusal::invalid(format!(
            "tags: {SESSION_TAG} is reserved for the agent's name; use another key"
        )));
    }
    let zone = body.zone.or(query.zone);
    Ok(Settings { ttl, tags: body.tags, zone, serving: serving.transpose()?, load })
}

fn ttl(text: &str) -> Result<Duration, Refusal> {
    let ttl = input::duration(text)
        .map_err(|problem| Refusal::invalid(format!("ttl: {text:?}: {problem}")))?;
    match (TTL_MIN..=TTL_MAX).contains(&ttl) {
        true => Ok(ttl),
        false => Err(Refusal::invalid(format!("ttl: {text:?} is out of range; use 1s to 1h"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::error::Code;

    fn refusal(query: PutQuery, body: &str) -> String {
        let error = settings(query, body.as_bytes()).expect_err("refused").error;
        assert_eq!(error.code, Code::InvalidRequest);
        error.to_string()
    }

    #[test]
    fn the_body_overrides_the_query_and_both_are_optional() {
        let none = settings(PutQuery::default(), b" \n").expect("an empty request is valid");
        assert!(none.ttl.is_none() && none.tags.is_none() && none.serving.is_none());
        let query = PutQuery { ttl: Some("3s".to_owned()), load: Some(7), ..PutQuery::default() };
        let body = br#"{"ttl": "1m", "serving": "draining", "tags": {"role": "api"}}"#;
        let both = settings(query, body).expect("valid");
        assert_eq!(both.ttl, Some(Duration::from_secs(60)));
        assert_eq!((both.load, both.serving), (Some(7), Some(headcount::Serving::Draining)));
        assert_eq!(both.tags.expect("given")["role"], "api");
    }

    #[test]
    fn an_invalid_setting_is_refused_with_the_valid_values() {
        for (body, hint) in [
            ("{", "openapi.json"),
            (r#"{"tll": "1s"}"#, "unknown field"),
            (r#"{"ttl": "5"}"#, "5s"),
            (r#"{"ttl": "999ms"}"#, "1s to 1h"),
            (r#"{"ttl": "61m"}"#, "1s to 1h"),
            (r#"{"serving": "yes"}"#, "not_serving"),
            (r#"{"load": 101}"#, "0 to 100"),
            (r#"{"tags": {"session": "me"}}"#, "another key"),
        ] {
            let text = refusal(PutQuery::default(), body);
            assert!(text.contains(hint), "{body}: {text}");
        }
    }
}
