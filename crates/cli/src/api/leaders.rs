//! The leaders of groups, and requests for a lease.

use std::ops::RangeInclusive;
use std::time::Duration;

use headcount::internal::ProblemKind;
use headcount::internal::text::shell_word;
use headcount::{Problem, Severity};
use headcount_lead::{Fitness, Leader, Token};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::groups::of_group;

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
    /// The other members that stand for the seat. If there are none, nobody takes over when the
    /// leader fails. Absent in events.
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
    /// What to say if nobody can replace this leader.
    pub(crate) fn warning(&self) -> Option<Problem> {
        let mut warning = self.problem()?;
        warning.severity = Severity::Warning;
        Some(warning)
    }

    /// The problem of a leader that nobody can replace.
    pub(crate) fn problem(&self) -> Option<Problem> {
        let LeaderView { group, member, .. } = self;
        let word = shell_word(group);
        self.followers.as_ref().filter(|followers| followers.is_empty())?;
        let message = format!(
            "{member} leads {group}, and nobody takes over if it fails: no other host is a candidate"
        );
        let remedy = format!(
            "start `headcount lead --group {word}` on another host, or see there why its check fails"
        );
        Some(of_group(group, ProblemKind::NoFollower.public(message, remedy)))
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

/// # Errors
/// The lease is too short or too long.
pub(crate) fn check_lease(lease: Duration) -> Result<(), String> {
    let is_valid = u64::try_from(lease.as_millis()).is_ok_and(|ms| LEASE_MS.contains(&ms));
    if is_valid { Ok(()) } else { Err("must be from 200 ms to 10 min".to_owned()) }
}
