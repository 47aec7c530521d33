//! Fast crash detection (wills), and faults of its connections.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::scenario::write::is_default;
use crate::util::duration;

/// Settings of fast crash detection (wills). If it is disabled, only the failure detector finds
/// crashes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct WillSettings {
    /// Enables fast crash detection. A crash that is not silent closes the crash-notification
    /// connections cleanly.
    pub enabled: bool,
    /// When crash-notification connections close cleanly although their processes still run.
    #[serde(skip_serializing_if = "is_default")]
    pub hang_ups: Vec<HangUp>,
}

/// A proxy in front of some nodes cleanly closes all their crash-notification connections.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct HangUp {
    /// When.
    #[serde(with = "duration")]
    pub at: Duration,
    /// The nodes, by label.
    pub nodes: Vec<String>,
    /// How long the proxy then refuses datagrams and port probes, as a UDP and TCP proxy does while
    /// it restarts. Default 0.
    #[serde(default, with = "duration", skip_serializing_if = "is_default")]
    pub down: Duration,
}
