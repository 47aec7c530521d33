//! Warns of groups that cannot fail over: they are paused, wait for hosts, lack candidates, or their hooks warn.

use std::collections::BTreeMap;
use std::time::Duration;

use headcount::{Node, ProblemReporter};
use tokio::time::timeout;

use crate::agent::groups::{self, PAUSED};
use crate::agent::warnings;
use crate::api::leaders::LeaderView;

/// Candidates stand again soon after a change of the leader. So a group counts only if it has none twice in a row.
const LOOK_INTERVAL: Duration = Duration::from_secs(10);

/// Every failover leaves the seat vacant for a moment. So that, too, counts only twice in a row.
const GROUP_INTERVAL: Duration = Duration::from_secs(2);

/// Reports the problems of groups and the warnings of their hooks, until the node stops.
pub(crate) async fn watch_groups(node: Node) {
    let mut reporters: BTreeMap<String, ProblemReporter> = BTreeMap::new();
    while timeout(GROUP_INTERVAL, node.stopped()).await.is_err() {
        let mut before = std::mem::take(&mut reporters);
        let of_groups = groups::problems(&node).map(|(group, problem)| {
            (format!("{group}\n{}", problem.kind), problem.kind == PAUSED, problem)
        });
        let of_hooks = warnings::problems(&node).into_iter().map(|(name, it)| (name, true, it));
        for (name, counts_at_once, problem) in of_groups.chain(of_hooks) {
            let counts = counts_at_once || before.contains_key(&name);
            let reporter = before.remove(&name).unwrap_or_else(|| node.problem_reporter());
            reporter.set(counts.then_some(problem));
            reporters.insert(name, reporter);
        }
        before.values().for_each(|reporter| reporter.set(None));
    }
}

/// Reports the groups whose leader has no follower, until the node stops. Only the leader's agent logs them.
pub(crate) async fn watch(node: Node) {
    let mut alone: BTreeMap<String, ProblemReporter> = BTreeMap::new();
    while timeout(LOOK_INTERVAL, node.stopped()).await.is_err() {
        let mut before = std::mem::take(&mut alone);
        for leader in LeaderView::all(&node) {
            let (problem, reporter) = (leader.problem(), before.remove(&leader.group));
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
