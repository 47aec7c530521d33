//! Tells the user at the prompt how the cluster reacts: the first report of each change, and then the views.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::local::cluster::{Cluster, State};
use crate::local::observations::Change;
use crate::show::terminal::Terminal;

/// The table is shown when no view has changed for a period, but at most for this long.
const QUIET_MAX: Duration = Duration::from_secs(1);

/// What has been told so far.
pub(crate) struct Commentary {
    /// The latest change of each member.
    changes: BTreeMap<String, Change>,
    /// The state and the view id of each node.
    nodes: Vec<(State, Option<u64>)>,
    /// The time of the latest change that no table has shown.
    changed_at: Option<Instant>,
    table: String,
}

impl Commentary {
    /// Begins with the cluster as it is now.
    pub(crate) fn new(cluster: &Cluster) -> Commentary {
        cluster.observations().take();
        let (nodes, table) = (nodes_of(cluster), String::new());
        Commentary { changes: BTreeMap::new(), nodes, changed_at: None, table }
    }

    /// The lines about what has happened since the last call. Their times count from `origin`.
    pub(crate) fn news(&mut self, cluster: &Cluster, origin: Instant) -> Vec<String> {
        let (observations, nodes) = (cluster.observations().take(), nodes_of(cluster));
        if !observations.is_empty() || nodes != self.nodes {
            (self.nodes, self.changed_at) = (nodes, Some(Instant::now()));
        }
        let mut lines = Vec::new();
        for observation in observations {
            let previous = self.changes.insert(observation.member.clone(), observation.change);
            if previous != Some(observation.change) {
                lines.push(observation.line(origin));
            }
        }
        if self.changed_at.take_if(|at| at.elapsed() >= cluster.period().min(QUIET_MAX)).is_some() {
            // A stopped node that still counts as live will soon be declared failed, and a table follows then.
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

fn nodes_of(cluster: &Cluster) -> Vec<(State, Option<u64>)> {
    let slots = cluster.slots().iter();
    slots.map(|slot| (slot.state, slot.running().map(|node| node.members().view_id()))).collect()
}
