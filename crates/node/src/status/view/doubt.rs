//! A node's doubt about its view, in JSON.

use serde::{Deserialize, Serialize};

use crate::presence::doubt::Doubt;
use crate::published::reading::Reading;

/// Why a node's member list may not show its cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct DoubtView {
    /// `excluded`, `joining` or `alone`. Later releases may add reasons.
    pub reason: String,
    /// The number of peers that a node expects while it is alone, and otherwise 0.
    pub silent_peers: usize,
    /// The names of the peers that the node has stopped expecting since it last heard any peer.
    #[serde(default)]
    pub gone_peers: Vec<String>,
}

impl DoubtView {
    pub(super) fn of(reading: &Reading<'_>) -> Option<DoubtView> {
        let doubt = reading.doubt()?;
        let silent_peers = if let Doubt::Alone { silent_peers } = doubt { silent_peers } else { 0 };
        let gone_peers = reading.presence.gone_names();
        Some(DoubtView { reason: doubt.as_str().to_owned(), silent_peers, gone_peers })
    }
}
