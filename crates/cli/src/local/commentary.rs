//! Tells the user at the prompt how the cluster reacts: the first report of each change, and then
//! the views.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use headcount::Node;
use tokio::time::Instant;

use crate::local::cluster::NAMES_WIDTH;
use crate::local::cluster::{Cluster, State};
use crate::local::observations::Change;
use crate::show::names::ranges;
use crate::show::terminal::Terminal;

/// The table is shown once no view has changed for a protocol period, or for this time if that is
/// shorter.
const QUIET_MAX: Duration = Duration::from_secs(1);

/// After an action or a quiet time, this many members get a line for each kind of event. The rest
/// is summarized.
const LINES_PER_KIND: usize = 5;

/// An event waits at most this long for its summary.
const SUMMARY_DELAY: Duration = Duration::from_secs(2);

/// The state of a node and, if it runs, its view id and the number of members that it cannot reach.
type NodeSummary = (State, Option<(u64, usize)>);

/// What has been printed so far.
pub(crate) struct Commentary {
    /// The latest change of each member.
    changes: BTreeMap<String, Change>,
    nodes: Vec<NodeSummary>,
    /// The time of the latest change that no table has shown.
    changed_at: Option<Instant>,
    table: String,
    /// The time of the latest action.
    origin: Option<Instant>,
    limit: LineLimit,
}

/// Keeps a burst of events from filling the screen.
#[derive(Default)]
struct LineLimit {
    /// The members whose events got a line.
    printed: BTreeMap<Change, BTreeSet<String>>,
    /// The members whose events got no line.
    omitted: BTreeMap<Change, BTreeSet<String>>,
    omitted_since: Option<Instant>,
}

impl LineLimit {
    /// Whether this event gets a line. Otherwise the next summary names its member.
    fn admit(&mut self, change: Change, member: &str) -> bool {
        let printed = self.printed.entry(change).or_default();
        if printed.len() < LINES_PER_KIND && printed.insert(member.to_owned()) {
            return true;
        }
        self.omitted.entry(change).or_default().insert(member.to_owned());
        self.omitted_since.get_or_insert_with(Instant::now);
        false
    }

    /// One line for each kind of the events that were omitted since the last summary.
    fn summarize(&mut self) -> Vec<String> {
        self.omitted_since = None;
        let line = |(change, members): (Change, BTreeSet<String>)| {
            let what = match change {
                Change::Suspected => "suspect",
                Change::Refuted => "refuted a suspicion",
                Change::Failed => "failed",
                Change::Recovered => "back",
                Change::Restarted => "restarted",
                Change::Left => "left",
            };
            format!("  also {what}: {}", ranges(members.iter().map(String::as_str), NAMES_WIDTH))
        };
        std::mem::take(&mut self.omitted).into_iter().map(line).collect()
    }

    /// Returns the last summary of a burst, and gives the next events lines again.
    fn reset(&mut self) -> Vec<String> {
        self.printed.clear();
        self.summarize()
    }
}

impl Commentary {
    /// Begins with the cluster as it is now.
    pub(crate) fn new(cluster: &Cluster) -> Commentary {
        cluster.observations().take();
        let nodes = nodes_of(cluster);
        let table = String::new();
        Commentary {
            changes: BTreeMap::new(),
            nodes,
            changed_at: None,
            table,
            origin: None,
            limit: LineLimit::default(),
        }
    }

    /// The lines about what has happened since the last call. Their times count from `origin`.
    pub(crate) fn news(&mut self, cluster: &Cluster, origin: Instant) -> Vec<String> {
        let observations = cluster.observations().take();
        let nodes = nodes_of(cluster);
        if !observations.is_empty() || nodes != self.nodes {
            (self.nodes, self.changed_at) = (nodes, Some(Instant::now()));
        }

        let mut lines = Vec::new();
        if self.origin.replace(origin) != Some(origin) {
            lines.extend(self.limit.reset());
        } else if self.limit.omitted_since.is_some_and(|at| at.elapsed() >= SUMMARY_DELAY) {
            lines.extend(self.limit.summarize());
        }
        for observation in observations {
            let previous = self.changes.insert(observation.member.clone(), observation.change);
            if previous != Some(observation.change)
                && self.limit.admit(observation.change, &observation.member)
            {
                lines.push(observation.line(origin));
            }
        }

        if self.changed_at.take_if(|at| at.elapsed() >= cluster.period().min(QUIET_MAX)).is_some() {
            lines.extend(self.limit.reset());
            // A stopped node that still counts as live will soon be declared failed, and a table
            // follows then.
            let is_pending = |name: &str| cluster.slots().iter().any(|slot| slot.name == name);
            let views = cluster.views();
            let table = views.text(&Terminal::now());
            if !views.unheard().into_iter().any(is_pending) {
                self.changes.clear();
                if table != self.table {
                    lines.extend(["", &table, ""].join("\n").split('\n').map(str::to_owned));
                    self.table = table;
                }
            }
        }
        lines
    }
}

fn nodes_of(cluster: &Cluster) -> Vec<NodeSummary> {
    let view = |node: &Node| {
        let members = node.members();
        (members.view_id(), members.iter().filter(|member| member.is_unreachable()).count())
    };
    cluster.slots().iter().map(|slot| (slot.state, slot.running().map(view))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_events_of_one_member_leave_lines_for_other_members() {
        let mut limit = LineLimit::default();
        let members = ["a", "a", "a", "b", "c", "d", "e", "f"].into_iter();
        let printed: String = members.filter(|name| limit.admit(Change::Failed, name)).collect();
        assert_eq!(printed, "abcde");
    }
}
