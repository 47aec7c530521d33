//! What a rolling restart or upgrade asks of an agent.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Whether an agent has caught up since its start.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct CaughtUp {
    /// Whether a rolling restart may stop the next member. Also true for an agent that is alone.
    pub(crate) caught_up: bool,
    /// What the agent still waits for. Null once it has caught up.
    pub(crate) reason: Option<String>,
}

/// The release that a member runs.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct ReleaseView {
    /// Such as `0.1.3`. Null for 0.1.2 and older releases, which do not tell.
    pub(crate) release: Option<String>,
}
