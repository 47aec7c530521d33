//! The members that could lead a group next.

use headcount::Node;

use crate::contest::candidates;

/// The candidates that wait for the leadership of a group, sorted by name. The list comes from
/// gossip, where a candidate stays for four leases after its last claim.
pub fn followers(node: &Node, group: &str) -> Vec<String> {
    let mut members: Vec<String> = candidates(node, group).into_iter().map(|(it, _)| it).collect();
    members.sort();
    members
}
