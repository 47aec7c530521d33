//! The state of groups as the voters publish it by gossip. It is for display, and decides nothing.

use std::collections::BTreeMap;

use headcount::Node;
use headcount_lead::ledger::Status;

const PREFIX: &str = "ledger/";

/// Publishes the groups whose state has changed.
pub(crate) fn publish(node: &Node, groups: BTreeMap<String, Status>) {
    for (group, mut status) in groups {
        status.values.clear();
        let key = format!("{PREFIX}{group}");
        let text = serde_json::to_string(&status).unwrap_or_default();
        if node.store().get(node.name(), &key).is_none_or(|known| known != text) {
            // A failure affects only the display, and the next call tries again.
            let _ = node.store().set(key, text);
        }
    }
}

/// The state of each group that has ever had a pause, a value or replication positions, without the values.
///
/// It comes from gossip, so it works on every member, and may be a moment behind the voters.
pub fn published_groups(node: &Node) -> BTreeMap<String, Status> {
    let mut published: Vec<(String, Status)> = Vec::new();
    for (_, key, value) in node.store().prefix(PREFIX) {
        let status = serde_json::from_slice(&value).ok();
        published.extend(status.map(|status| (key[PREFIX.len()..].to_owned(), status)));
    }
    // The last entry of each group wins. Only the Raft leader knows the candidates.
    published.sort_by_key(|(_, status)| (!status.members.is_empty(), status.version));
    published.into_iter().collect()
}
