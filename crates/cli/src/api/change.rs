//! Changes of the agent's member, of the cluster's parameters, and of who may be a member.

use std::collections::BTreeMap;
use std::time::Duration;

use headcount::config::Parameters;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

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

/// How long `POST /v1/join` waits if a seed is a host name. Each name server that is down costs
/// 5 s.
pub(crate) const JOIN_BY_NAME_DEADLINE: Duration = Duration::from_secs(30);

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

/// Dead members that no longer count as missing.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Forget {
    /// Names of the members. The answer omits live and unknown members.
    pub(crate) names: Vec<String>,
}

/// What `forget` would make of a name.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct ForgetPreview {
    /// `forgotten`, `live` or `unknown`.
    #[schema(value_type = String)]
    pub(crate) outcome: headcount::internal::ForgetOutcome,
}

/// New values of tags. Null removes a tag.
pub(crate) type TagChanges = BTreeMap<String, Option<String>>;
