//! The part of `headcount explain` that says why a live member serves or does not.
//!
//! With `--json`, the checks are in `checks`, or `checks_error` says why there are none. Neither
//! form shows credentials, headers, a query or a reply's body.

use headcount::internal::text::escape_controls;
use headcount::view::MemberView;
use headcount::view::VitalsView;
use hyper::Method;
use hyper::body::Bytes;
use serde::Serialize;

use crate::api::checks::{CheckView, ChecksView};
use crate::api::error::Code;
use crate::client::{Agent, DEADLINE, member_path};
use crate::failure::Failure;
use crate::show::format::age;

/// The JSON document of a member: its fields, its vitals, and those of its checks if it is live.
#[derive(Serialize)]
pub(super) struct Explained<'a> {
    #[serde(flatten)]
    pub(super) member: &'a MemberView,
    #[serde(flatten)]
    pub(super) vitals: VitalsView,
    #[serde(flatten)]
    pub(super) checks: Option<Checks>,
}

/// What a member reports about its checks.
#[derive(Serialize)]
#[serde(untagged)]
pub(super) enum Checks {
    Known(ChecksView),
    Unknown {
        checks_error: String,
    },
    /// The member serves and reports no checks, like any embedded node. Only JSON says so.
    Absent {
        checks_error: String,
    },
}

impl Checks {
    /// Lets the agent ask the member. If that fails, the rest of the explanation is still of use.
    pub(super) async fn ask(agent: &Agent, member: &MemberView) -> Checks {
        let path = format!("{}/checks", member_path(&member.name));
        let error = match agent.request(Method::GET, &path, Bytes::new(), DEADLINE).await {
            Ok(view) => return Checks::Known(view),
            Err(error) => error,
        };
        let has_none = matches!(error.code, Some(Code::Refused));
        let checks_error = Failure::from(error).message().unwrap_or_default().to_owned();
        if has_none && member.serving == "serving" {
            return Checks::Absent { checks_error };
        }
        Checks::Unknown { checks_error }
    }

    /// One indented line for each fact.
    pub(super) fn lines(&self) -> Vec<String> {
        let lines = match self {
            Checks::Unknown { checks_error } => vec![format!("checks unknown: {checks_error}")],
            Checks::Absent { .. } => Vec::new(),
            Checks::Known(view) => {
                drain(view).into_iter().chain(view.checks.iter().map(check)).collect()
            }
        };
        lines.iter().map(|line| format!("  {}", escape_controls(line))).collect()
    }
}

fn drain(view: &ChecksView) -> Option<String> {
    let until = "until `headcount undrain` on its host";
    match view.requested.as_str() {
        _ if view.persistent_drain => Some(format!("drained {until}, also after a restart")),
        "serving" => None,
        "draining" => Some(format!("drained {until}, or until its agent stops or restarts")),
        other => Some(format!("set to {other} by PUT /v1/serving on its host")),
    }
}

fn check(check: &CheckView) -> String {
    let CheckView { target, state, since_s, error } = check;
    let since = age(*since_s);
    match (state.as_str(), error) {
        ("failing", Some(error)) => format!("check {target} has been failing for {since}: {error}"),
        (_, Some(error)) => {
            format!("check {target} has been {state} for {since}, but an attempt failed: {error}")
        }
        (_, None) => format!("check {target} has been {state} for {since}"),
    }
}
