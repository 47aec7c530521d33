//! Warns of groups that cannot fail over: they are paused, wait for hosts, lack candidates, or
//! their hooks warn.

use std::collections::BTreeMap;
use std::time::Duration;

use headcount::internal::ProblemKind;
use headcount::{Node, ProblemReporter};
use tokio::time::timeout;

use crate::agent::groups;
use crate::agent::warnings;
use crate::api::groups::FINDINGS_PREFIX;
use crate::api::leaders::LeaderView;

/// A leader has no followers just after its election, so that is reported only if two polls in a
/// row find it.
const FOLLOWER_INTERVAL: Duration = Duration::from_secs(10);

/// Every failover briefly leaves a group without a replica, so that too is reported only at the
/// second poll in a row.
const GROUP_INTERVAL: Duration = Duration::from_secs(2);

/// A group without a leader is reported if this many earlier polls have found none either.
const NO_LEADER_POLLS: u32 = 2;

/// After this many polls without a leader, the failover is stuck, and the remedy may be to accept
/// data loss.
const STUCK_POLLS: u32 = 5;

/// The keys in which voters publish the status of groups.
const LEDGER_PREFIX: &str = "ledger/";

/// Reports the problems of groups and the warnings of their hooks, until the node stops.
pub(crate) async fn watch_groups(node: Node) {
    let mut reporters: BTreeMap<String, (u32, ProblemReporter)> = BTreeMap::new();
    while timeout(GROUP_INTERVAL, node.stopped()).await.is_err() {
        let mut before = std::mem::take(&mut reporters);
        let name = |group: &str, kind: &str| format!("{group}\n{kind}");
        let is_stuck = |group: &str| {
            before
                .get(&name(group, ProblemKind::NoLeader.as_str()))
                .is_some_and(|(polls, _)| *polls >= STUCK_POLLS)
        };
        let of_groups = groups::problems(&node, is_stuck).into_iter().map(|(group, problem)| {
            let needed = match ProblemKind::of(&problem) {
                Some(ProblemKind::GroupPaused) => 0,
                Some(ProblemKind::NoLeader) => NO_LEADER_POLLS,
                _ => 1,
            };
            (name(&group, &problem.kind), needed, problem)
        });
        let of_hooks = warnings::problems(&node).into_iter().map(|(name, it)| (name, 0, it));
        for (name, needed, problem) in of_groups.chain(of_hooks) {
            let (polls, reporter) =
                before.remove(&name).unwrap_or_else(|| (0, node.problem_reporter()));
            reporter.set((polls >= needed).then_some(problem));
            reporters.insert(name, (polls.saturating_add(1), reporter));
        }
        before.values().for_each(|(_, reporter)| reporter.set(None));

        if reporters.is_empty() {
            wait_for_group(&node).await;
        }
    }
}

/// Sleeps while no group has a status or findings, and so none can have a problem. Ends when the
/// node stops.
async fn wait_for_group(node: &Node) {
    // A new watch begins with the existing keys.
    let mut statuses = node.store().watch(LEDGER_PREFIX);
    let mut findings = node.store().watch(FINDINGS_PREFIX);
    tokio::select! {
        _ = statuses.next() => {}
        _ = findings.next() => {}
    }
}

/// Reports the groups whose leader has no follower, until the node stops. Only the leader's agent
/// logs them.
pub(crate) async fn watch(node: Node) {
    let mut alone: BTreeMap<String, ProblemReporter> = BTreeMap::new();
    while timeout(FOLLOWER_INTERVAL, node.stopped()).await.is_err() {
        let mut before = std::mem::take(&mut alone);
        for leader in LeaderView::all(&node) {
            let problem = leader.problem();
            let reporter = before.remove(&leader.group);
            match &reporter {
                Some(reporter) if leader.member == node.name() => reporter.set(problem.clone()),
                Some(reporter) => reporter.set_without_log(problem.clone()),
                None => {}
            }
            if problem.is_some() {
                alone.insert(leader.group, reporter.unwrap_or_else(|| node.problem_reporter()));
            }
        }
    }
}
