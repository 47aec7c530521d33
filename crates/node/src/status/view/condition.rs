//! The flags by which a reader judges a view.

use serde::{Deserialize, Serialize};

/// What may make a view incomplete or out of date. Each flag has the problem of the same name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default)]
#[non_exhaustive]
pub struct ConditionView {
    /// The node's protocol task has not run for two periods.
    pub stalled: bool,
    /// The node has no contact with any other member.
    pub isolated: bool,
    /// No member reaches the node at its address.
    pub not_reached: bool,
    /// Members have fallen silent, probably because of a network partition.
    pub cut_off: bool,
    /// The node has restarted, and no peer of its last run answers.
    pub old_peers_silent: bool,
}
