//! The warnings of the hooks of `headcount lead`. Its agent passes them to all members in the key-value store.

use std::time::Duration;

use headcount::{Node, Problem};

use crate::api::groups::{WARNINGS_PER_HOOK, printable};

/// `--check` and `--position` can warn.
const HOOKS: usize = 2;

const PREFIX: &str = "hook-warning/";

/// Warnings outlast the last report by this time and one lease. Reports come every second.
const LIFETIME: Duration = Duration::from_secs(5);

/// Replaces the warnings of this member in a group.
pub(crate) fn publish(node: &Node, group: &str, warnings: &[String], lease: Duration) {
    let (store, key) = (node.store(), format!("{PREFIX}{group}"));
    // A full store costs only the display.
    if !warnings.is_empty() {
        let _ = store.set_for(key, warnings.join("\n"), LIFETIME + lease);
    } else if store.get(node.name(), &key).is_some() {
        let _ = store.delete(key);
    }
}

/// The warnings of all members, each with a name that stays the same while the warning lasts.
pub(crate) fn problems(node: &Node) -> Vec<(String, Problem)> {
    let mut problems = Vec::new();
    for (member, key, value) in node.store().prefix(PREFIX) {
        let (group, text) = (printable(&key[PREFIX.len()..]), String::from_utf8_lossy(&value));
        for (index, line) in text.lines().take(HOOKS * WARNINGS_PER_HOOK).enumerate() {
            let text = format!("{member} in group {group}: {}", printable(line));
            problems.push((
                format!("{group}\n{member}\n{index}"),
                Problem::custom("hook_warning", text),
            ));
        }
    }
    problems
}
