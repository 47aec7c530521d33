//! Whether processes give wills, and what happens to their streams.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::scenario::write::is_default;
use crate::util::duration;

/// The wills of a scenario. Without them, each crash is one whose wills got lost.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct WillSettings {
    /// Processes give wills. A crash that is not silent ends their streams in order.
    pub enabled: bool,
    /// When streams end in order though their processes run.
    #[serde(skip_serializing_if = "is_default")]
    pub hang_ups: Vec<HangUp>,
}

/// A proxy in front of some nodes ends the streams of all their wills in order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct HangUp {
    /// When.
    #[serde(with = "duration")]
    pub at: Duration,
    /// The nodes, by label.
    pub nodes: Vec<String>,
    /// For this long it refuses their datagrams and port probes, as a proxy for both protocols does while it restarts.
    /// Default 0.
    #[serde(default, with = "duration", skip_serializing_if = "is_default")]
    pub down: Duration,
}
