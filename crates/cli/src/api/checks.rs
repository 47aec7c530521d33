//! Service checks and the persistent drain.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// What decides whether the member of an agent serves. Agents also send this to each other, so it
/// may only gain optional fields.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct ChecksView {
    /// The service checks, in the order of the agent's options.
    pub(crate) checks: Vec<CheckView>,
    /// Whether `headcount drain --persist` is in effect.
    pub(crate) persistent_drain: bool,
    /// The state that `PUT /v1/serving` has set last, and `serving` after a start. Any other value
    /// overrides the checks.
    pub(crate) requested: String,
}

/// One service check.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct CheckView {
    /// The scheme, host, port and path, without credentials or query.
    pub(crate) target: String,
    /// `pending` (it has not passed yet), `passing` or `failing`.
    pub(crate) state: String,
    /// How long it has had this state, in seconds.
    pub(crate) since_s: f64,
    /// The status code or error of the last failed attempt. Null once the check passes again.
    pub(crate) error: Option<String>,
}

/// The drain that survives restarts.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct PersistentDrainView {
    /// Whether it is in effect.
    pub(crate) active: bool,
}
