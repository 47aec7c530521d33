//! The health of the cluster.

use headcount::view::HealthView;
use serde::{Deserialize, Serialize};

/// The health of the cluster and of its leaders. Clients know it as [`HealthView`], which cannot
/// grow itself.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct AgentHealth {
    #[serde(flatten)]
    pub(crate) cluster: HealthView,
    /// What does not make the cluster unhealthy, and may hurt later: a sentence each.
    #[serde(default)]
    pub(crate) warnings: Vec<String>,
    /// The same warnings as data.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) findings: Vec<headcount::Problem>,
    /// The current time between two probes, in seconds.
    #[serde(default)]
    pub(crate) period_s: Option<f64>,
    /// What may be a mistake in the agent's configuration, and what will make a later operation
    /// fail: a sentence each.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) notes: Vec<String>,
    /// The names from the agent's state file that are not live, and whose addresses it uses as
    /// seeds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) remembered_peers: Vec<String>,
}
