//! Warns of groups that cannot fail over: they are paused, wait for hosts, or no other host stands for the seat.

use std::collections::BTreeMap;
use std::time::Duration;

use headcount::{Node, ProblemReporter};
use tokio::time::timeout;

use crate::agent::api::leaders::LeaderView;
use crate::agent::groups::GroupView;

/// Candidates stand again soon after a change of the leader. So a group counts only if it has none twice in a row.
const LOOK_INTERVAL: Duration = Duration::from_secs(10);

/// Every failover leaves the seat vacant for a moment. So that, too, counts only twice in a row.
const GROUP_INTERVAL: Duration = Duration::from_secs(2);

/// Reports the groups that are paused or get no leader, until the node stops.
pub(crate) async fn watch_groups(node: Node) {
    let mut troubled: BTreeMap<String, ProblemReporter> = BTreeMap::new();
    while timeout(GROUP_INTERVAL, node.stopped()).await.is_err() {
        let mut before = std::mem::take(&mut troubled);
        for group in GroupView::all(&node) {
            let Some(problem) = group.problem() else { continue };
            let counts = group.paused || before.contains_key(&group.group);
            let reporter = before.remove(&group.group).unwrap_or_else(|| node.problem_reporter());
            reporter.set(counts.then_some(problem));
            troubled.insert(group.group, reporter);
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
