//! The reasons of past failures.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Why a member was declared failed.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct FailureView {
    /// The name of the member.
    pub(crate) name: String,
    /// The time of its `failed` event in `/v1/report?events=true`, in Unix milliseconds.
    pub(crate) at_ms: u64,
    /// `silent` (no answer), `refused` (port closed) or `link` (packet loss).
    pub(crate) reason: String,
    /// The time from the member's last ack until the failure, in seconds.
    pub(crate) last_ack_s: f64,
}
