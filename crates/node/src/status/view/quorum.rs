use serde::{Deserialize, Serialize};

use crate::handle::Node;
use crate::presence::quorum::Quorum;

/// One node's quorum status: whether the node can reach a majority of the voters.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct QuorumView {
    /// Name of the node that produced this snapshot.
    pub node: String,
    /// Whether the node can reach a majority of the voters: `majority`, `minority` or `lost`. The
    /// value `lost` means that no other voter has answered recently, or that the node is not a
    /// cluster member.
    pub verdict: String,
    /// Whether the node has quorum. Always false unless a voter list or an expected cluster size is
    /// configured.
    pub majority: bool,
    /// How the voters are defined: `voters` (a configured list of names), `expected_size` (a
    /// configured cluster size, where every member votes) or `learned` (all members that the node
    /// knows).
    pub basis: String,
    /// Number of voters that answered the node's pings within the detection time. The detection
    /// time is how long a member may be silent before it is declared failed.
    pub heard: usize,
    /// Total number of voters, whether or not they answer.
    pub of: usize,
    /// Number of voters that form a majority.
    pub need: usize,
    /// Number of known members in excess of the configured cluster size (`expected_size`).
    pub excess: usize,
    /// Remaining time of the quorum lease, in seconds. The node keeps its majority for this long if
    /// the voters stop answering its pings. Null if the node has no majority.
    pub lease_s: Option<f64>,
    /// Names of the voters that have not recently answered the node's pings.
    pub silent: Vec<String>,
}

impl QuorumView {
    /// Returns the current quorum status of `node`.
    pub fn of(node: &Node) -> QuorumView {
        QuorumView::new(node.name(), &node.quorum())
    }

    pub(super) fn new(node: &str, quorum: &Quorum) -> QuorumView {
        QuorumView {
            node: node.to_owned(),
            verdict: quorum.verdict().as_str().to_owned(),
            majority: quorum.is_majority(),
            basis: quorum.basis().as_str().to_owned(),
            heard: quorum.heard(),
            of: quorum.of(),
            need: quorum.need(),
            excess: quorum.excess(),
            lease_s: quorum.lease().map(|lease| lease.as_secs_f64()),
            silent: quorum.silent().to_vec(),
        }
    }
}
