use serde::{Deserialize, Serialize};

use crate::node::Node;

/// The quorum as one node sees it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct QuorumView {
    /// Name of the node.
    pub node: String,
    /// `majority`, `minority` or `lost`.
    pub verdict: String,
    /// Whether the node has quorum. Always false if `basis` is `learned`.
    pub majority: bool,
    /// How the voters are defined: `voters`, `expected_size` or `learned` (the known members).
    pub basis: String,
    /// Number of voters that answered within the detection time.
    pub heard: usize,
    /// Number of voters.
    pub of: usize,
    /// Number of voters that form a majority.
    pub need: usize,
    /// Number of known members in excess of the configured cluster size (`expected_size`).
    pub excess: usize,
    /// Remaining lease in seconds: how long the majority lasts without further answers. Null
    /// without a majority.
    pub lease_s: Option<f64>,
    /// Names of the voters that did not answer.
    pub silent: Vec<String>,
}

impl QuorumView {
    /// The quorum that `node` sees now.
    pub fn of(node: &Node) -> QuorumView {
        let quorum = node.quorum();
        QuorumView {
            node: node.name().to_owned(),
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
