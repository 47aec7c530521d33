//! The members that could lead a group next.

use headcount::Node;

use crate::contest::candidates;

/// The members that stand for the seat of a group while another one has it, sorted by name. As far as this node knows:
/// a candidate counts for four leases after its last claim.
pub fn followers(node: &Node, group: &str) -> Vec<String> {
    let mut members: Vec<String> = candidates(node, group).into_iter().map(|(it, _)| it).collect();
    members.sort();
    members
}
