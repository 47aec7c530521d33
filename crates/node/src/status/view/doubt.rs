//! A node's doubt about its view, in JSON.

use serde::{Deserialize, Serialize};

use crate::handle::Node;
use crate::presence::doubt::Doubt;

/// A [`Doubt`] in serializable form.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DoubtView {
    /// See [`Doubt::as_str`]. Later releases may add reasons.
    pub reason: String,
    /// The number of peers that a node expects while it is alone, and otherwise 0.
    pub silent_peers: usize,
    /// The names of the peers that the node has stopped expecting since it last heard any peer.
    #[serde(default)]
    pub gone_peers: Vec<String>,
}

impl DoubtView {
    /// The doubt that `node` has now.
    pub fn of(node: &Node) -> Option<DoubtView> {
        let doubt = node.doubt()?;
        let silent_peers = if let Doubt::Alone { silent_peers } = doubt { silent_peers } else { 0 };
        let gone_peers = node.shared().read().presence.gone_names();
        Some(DoubtView { reason: doubt.as_str().to_owned(), silent_peers, gone_peers })
    }
}
