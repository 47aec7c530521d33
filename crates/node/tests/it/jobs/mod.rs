//! The runner of jobs.

#[cfg(feature = "system-tests")]
mod blocked_runtime;
mod doubts;
mod failures;
mod joining;
mod journal;
mod key_lists;
mod limits;
mod maps;
mod membership;
mod moves;
mod restarts;
mod service;
mod stops;
mod threads;

use std::future::{Pending, pending};
use std::time::Duration;

use headcount::store::SharedMap;
use headcount::testing::Cluster;
use headcount::{Member, Node};

const SECOND: Duration = Duration::from_secs(1);

/// The cluster has settled this long after any fault.
const CALM: Duration = Duration::from_secs(60);

type Outcome = Result<(), &'static str>;

fn forever() -> Pending<Outcome> {
    pending()
}

fn is_worker(member: &Member) -> bool {
    member.tags().get("role").is_some_and(|role| role == "worker")
}

fn keys(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("job-{number:02}")).collect()
}

fn work_list(node: &Node) -> SharedMap {
    node.store().map("work", None)
}

async fn lone_worker() -> (Cluster, Node) {
    let mut cluster = Cluster::new(1);
    let node = cluster.add("a", |builder| builder.tag("role", "worker")).await;
    (cluster, node)
}

pub(crate) fn in_virtual_time<T>(work: impl Future<Output = T>) -> T {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_time().start_paused(true).build().expect("a runtime").block_on(work)
}
