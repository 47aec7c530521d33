//! The leaders of groups, and claims of processes on this host.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use headcount::{Node, Problem};
use headcount_lead::ledger::{Keeper, Order};
use headcount_lead::{
    Answer, ArbiterError, Candidate, Claim, Fitness, Leader, Token, ask_to_resign, followers,
    time_since_boot,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use utoipa_axum::routes;

use super::App;
use super::document::Routes;
use super::error::{JsonBody, Refusal};
use crate::agent::groups::GroupView;

/// What to do if the arbiter gives no answer.
const CHECK_VOTERS: &str = "check that most voters run and reach each other, and ask again";

/// The shortest and the longest lease, in milliseconds.
const LEASE_MS: RangeInclusive<u64> = 200..=600_000;

/// The leader of a group.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct LeaderView {
    /// Name of the group.
    pub(crate) group: String,
    /// Name of the member that leads it.
    pub(crate) member: String,
    /// Each new leader has a larger one. Resources refuse requests with an older one.
    pub(crate) token: u64,
    /// Since when, in Unix milliseconds.
    pub(crate) since_ms: u64,
    /// The other members that stand for the seat. If there are none, nobody takes over when the leader fails. Agents of
    /// the first release do not tell them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) followers: Option<Vec<String>>,
}

impl From<Leader> for LeaderView {
    fn from(leader: Leader) -> LeaderView {
        let Leader { group, member, token: Token(token), since_ms } = leader;
        LeaderView { group, member, token, since_ms, followers: None }
    }
}

impl LeaderView {
    fn new(node: &Node, leader: Leader) -> LeaderView {
        let mut followers = match GroupView::of(node, &leader.group) {
            // These candidates ask for the seat only when it is their turn.
            Some(GroupView { members, paused, .. }) => {
                members.into_iter().filter(|it| it.stands || paused).map(|it| it.member).collect()
            }
            None => followers(node, &leader.group),
        };
        followers.retain(|follower| *follower != leader.member);
        LeaderView { followers: Some(followers), ..leader.into() }
    }

    /// The leaders of all groups.
    pub(crate) fn all(node: &Node) -> Vec<LeaderView> {
        headcount_lead::leaders(node).into_iter().map(|it| LeaderView::new(node, it)).collect()
    }

    /// What to say if nobody can replace this leader.
    pub(crate) fn warning(&self) -> Option<String> {
        self.problem().map(|problem| format!("WARNING: {problem}"))
    }

    /// The problem of a leader that nobody can replace.
    pub(crate) fn problem(&self) -> Option<Problem> {
        let LeaderView { group, member, .. } = self;
        self.followers.as_ref().filter(|followers| followers.is_empty()).map(|_| {
            let text = format!(
                "{member} leads {group}, and nobody takes over if it fails: no other host is a candidate; \
                 start `headcount lead --group {group}` on another host, or see there why its check fails"
            );
Problem::custom("no_follower", text)
        })
    }
}

/// Asks for the seat of a group, or to keep it.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ClaimRequest {
    /// A random number, a new one after each seat that was lost or given back.
    pub(crate) term: u64,
    /// The seat is granted for this time. Count it from before the request.
    pub(crate) lease_ms: u64,
    /// The fittest candidate asks first when the seat is free. Default: 0.
    #[serde(default)]
    #[schema(value_type = f64)]
    pub(crate) fitness: Fitness,
}

/// The answer to a claim.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(tag = "answer", rename_all = "snake_case")]
pub(crate) enum ClaimAnswer {
    /// This member leads.
    Granted {
        /// The token of its seat.
        token: u64,
    },
    /// This member still leads. Somebody asked it to give its seat back.
    Resign,
    /// Another member leads. Ask again.
    Taken {
        /// Name of the leader.
        member: String,
        /// The token of its seat.
        token: u64,
    },
}

/// Which seat to give back, or was given back.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct SeatToken {
    /// The token with which the seat was granted.
    pub(crate) token: u64,
}

pub(super) fn routes() -> Routes<Arc<App>> {
    Routes::new()
        .routes(|| routes!(leaders))
        .routes(|| routes!(claim))
        .routes(|| routes!(release))
        .routes(|| routes!(resign))
}

/// The leaders of all groups
#[utoipa::path(get, path = "/v1/leaders", responses((status = 200, body = Vec<LeaderView>)))]
async fn leaders(State(app): State<Arc<App>>) -> Json<Vec<LeaderView>> {
    Json(LeaderView::all(&app.node))
}

/// Asks for the seat of a group, or to keep it. While another member leads, the answer takes up to twice the lease
#[utoipa::path(
    post,
    path = "/v1/leaders/{group}/claim",
    params(("group" = String, Path, description = "The group, percent-encoded")),
    request_body = ClaimRequest,
    responses((status = 200, body = ClaimAnswer))
)]
async fn claim(
    State(app): State<Arc<App>>,
    Path(group): Path<String>,
    JsonBody(request): JsonBody<ClaimRequest>,
) -> Result<Json<ClaimAnswer>, Refusal> {
    let ClaimRequest { term, lease_ms, fitness } = request;
    let lease = Duration::from_millis(lease_ms);
    check_lease(lease).map_err(|problem| Refusal::invalid(format!("lease_ms {problem}")))?;
    let candidate = Candidate { name: app.node.name().to_owned(), term };
    let claim = Claim { group, candidate, lease };
    let asked = time_since_boot();
    let answer = app.contest.compete(&claim, fitness).await.map_err(refusal)?;
    if let Answer::Granted(token) = answer {
        app.leases.granted(asked, &claim, token);
    }
    Ok(Json(match answer {
        Answer::Granted(Token(token)) => ClaimAnswer::Granted { token },
        Answer::Resign => ClaimAnswer::Resign,
        Answer::Taken { holder, token, .. } => {
            ClaimAnswer::Taken { member: holder.name, token: token.0 }
        }
    }))
}

/// Gives the seat of a group back, so that another member takes it at once
#[utoipa::path(
    post,
    path = "/v1/leaders/{group}/release",
    params(("group" = String, Path, description = "The group, percent-encoded")),
    request_body = SeatToken,
    responses((status = 200, body = SeatToken, description = "Given back, or another member has it"))
)]
async fn release(
    State(app): State<Arc<App>>,
    Path(group): Path<String>,
    JsonBody(seat): JsonBody<SeatToken>,
) -> Result<Json<SeatToken>, Refusal> {
    app.leases.released(&group, Token(seat.token));
    app.contest.release(&group, Token(seat.token)).await.map_err(refusal)?;
    Ok(Json(seat))
}

/// Asks the leader of a group to give its seat to another candidate
#[utoipa::path(
    post,
    path = "/v1/leaders/{group}/resign",
    params(("group" = String, Path, description = "The group, percent-encoded")),
    responses((status = 200, body = LeaderView, description = "The leader that was asked"))
)]
async fn resign(
    State(app): State<Arc<App>>,
    Path(group): Path<String>,
) -> Result<Json<LeaderView>, Refusal> {
    if GroupView::of(&app.node, &group).is_some_and(|it| it.paused) {
        // Gossip may not know yet that the pause is over.
        let status = app.contest.order(&group, &Order::Look).await.map_err(refusal)?;
        if status.is_paused {
            return Err(refusal(ArbiterError::Refused(format!(
                "{group} is paused; resume it first"
            ))));
        }
    }
    let asked = ask_to_resign(&app.node, &group).map_err(Refusal::invalid)?;
    asked.map(|leader| Json(LeaderView::new(&app.node, leader))).ok_or_else(|| {
        let text = format!("nobody leads the group {group}; see GET /v1/leaders");
        Refusal::not_found("unknown_group", text)
    })
}

/// # Errors
/// The lease is too short or too long.
pub(crate) fn check_lease(lease: Duration) -> Result<(), String> {
    let is_valid = u64::try_from(lease.as_millis()).is_ok_and(|ms| LEASE_MS.contains(&ms));
    if is_valid { Ok(()) } else { Err("must be from 200 ms to 10 min".to_owned()) }
}

pub(super) fn refusal(error: ArbiterError) -> Refusal {
    match error {
        ArbiterError::Refused(_) => Refusal::new(StatusCode::CONFLICT, "refused", error),
        error => {
            // The error lists the voters with semicolons. In a refusal, the first semicolon begins the remedy.
            let problem = error.to_string().replace("; ", ", ");
            Refusal::unavailable(format!("{problem}; {CHECK_VOTERS}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silent_voters_are_part_of_the_problem_and_not_its_remedy() {
        for error in [ArbiterError::NoMajority, ArbiterError::Unreachable] {
            let text = refusal(error("n2: no answer; n3: no answer".to_owned())).text;
            let (problem, remedy) = text.split_once("; ").unwrap();
            assert!(problem.ends_with(": n2: no answer, n3: no answer"), "{problem}");
            assert_eq!(remedy, CHECK_VOTERS);
        }
    }
}
