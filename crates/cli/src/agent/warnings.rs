//! The warnings and failures of the hooks of `headcount lead`. Its agent passes them to all members
//! in the key-value store.

use std::collections::BTreeMap;
use std::time::Duration;

use headcount::internal::ProblemKind;
use headcount::{Node, Problem};

use crate::api::groups::{FINDINGS_PREFIX, Findings, WARNINGS_PER_HOOK, printable};
use crate::child::redact_tickets;

/// `--check` and `--position` can warn, and `headcount lead` has three warnings of its own.
const WARNINGS_MAX: usize = 2 * WARNINGS_PER_HOOK + 3;

/// Findings outlast the last report by this time and one lease. Reports come every second.
const LIFETIME: Duration = Duration::from_secs(5);

/// Replaces the findings of this member in a group.
pub(crate) fn publish(node: &Node, group: &str, findings: &Findings, lease: Duration) {
    let store = node.store();
    let key = format!("{FINDINGS_PREFIX}{group}");
    // A full store is ignored, because the findings are only for display.
    if *findings != Findings::default() {
        // Any client may send findings with a ticket, and every member can read the store.
        let findings = Findings {
            warnings: findings.warnings.iter().map(|warning| redact_tickets(warning)).collect(),
            failure: findings.failure.as_deref().map(redact_tickets),
        };
        let text = serde_json::to_string(&findings).unwrap_or_default();
        let _ = store.set_for(key, text, LIFETIME + lease);
    } else if store.get(node.name(), &key).is_some() {
        let _ = store.delete(key);
    }
}

/// The findings of all members, each with its group and its member.
fn published(node: &Node) -> impl Iterator<Item = (String, String, Findings)> + use<> {
    node.store().prefix(FINDINGS_PREFIX).into_iter().filter_map(|(member, key, value)| {
        let findings = serde_json::from_slice(&value).ok()?;
        Some((printable(&key[FINDINGS_PREFIX.len()..]), member.to_string(), findings))
    })
}

/// Why candidates cannot lead, by group and member.
pub(crate) fn failures(node: &Node) -> BTreeMap<String, BTreeMap<String, String>> {
    let mut groups: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
    for (group, member, findings) in published(node) {
        if let Some(failure) = findings.failure {
            groups.entry(group).or_default().insert(member, printable(&failure));
        }
    }
    groups
}

/// The warnings of all members, each with a name that stays the same while the warning lasts.
pub(crate) fn problems(node: &Node) -> Vec<(String, Problem)> {
    let mut problems = Vec::new();
    for (group, member, findings) in published(node) {
        for (index, line) in findings.warnings.iter().take(WARNINGS_MAX).enumerate() {
            let line = printable(line);
            let problem = |what| {
                ProblemKind::HookWarning.finding(format!("{member} in group {group}: {what}"))
            };
            let problem = match line.split_once("; ") {
                Some((what, remedy)) => problem(what).with_remedy(remedy),
                None => problem(&line),
            };
            problems.push((format!("{group}\n{member}\n{index}"), problem));
        }
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_findings_of_an_older_lead_lose_their_tickets() {
        let node = Node::builder("test").bind("127.0.0.1:0").start().await.unwrap();
        let findings =
            |text: &str| Findings { warnings: vec![text.into()], failure: Some(text.into()) };
        let with_ticket = findings(&format!("uses hc1_{}", "Abcd".repeat(20)));
        publish(&node, "g", &with_ticket, Duration::from_secs(3_600));
        let stored = Vec::from_iter(published(&node).map(|(_, _, findings)| findings));
        assert_eq!(stored, [findings("uses [secret]")]);
    }
}
