//! Runs one task for each job that this member owns. Run it in several terminals:
//!
//! ```sh
//! cargo run -p headcount --example workers -- a 127.0.0.1:7946
//! cargo run -p headcount --example workers -- b 127.0.0.1:7950 30  # goes on after 30 s alone
//! ```

#![expect(clippy::print_stdout, reason = "it shows the work")]

use std::{collections::BTreeMap, env, error::Error, time::Duration};

use headcount::{Member, Node, ownership::OwnershipChanges};
use tokio::signal::unix::{SignalKind, signal};
use tokio::{signal::ctrl_c, task::JoinSet};

const USAGE: &str = "usage: workers NAME HOST:PORT [SECONDS_ALONE]";
const JOBS: usize = 12;

/// Agents and other services are members too, but must get no jobs.
fn is_worker(member: &Member) -> bool {
    member.tags().get("role").is_some_and(|role| role == "worker")
}

/// A job may run on two members for a moment, or during a partition.
async fn work(job: String) {
    loop {
        println!("working on {job}");
        tokio::time::sleep(Duration::from_secs(5)).await;
    }
}

/// Runs `work` for each owned job until `stop` completes, and then stops the node gracefully.
async fn run<Work: Future<Output = ()> + Send + 'static>(
    node: Node,
    mut changes: OwnershipChanges,
    work: impl Fn(String) -> Work,
    stop: impl Future<Output = ()>,
) {
    // Each set holds the task of one job.
    let mut workers = BTreeMap::<String, JoinSet<()>>::new();
    let follow = async {
        while let Some(ownership) = changes.next().await {
            for job in (0..JOBS).map(|number| format!("job-{number}")) {
                let worker = workers.entry(job.clone()).or_default();
                if !ownership.owns(&job) {
                    worker.shutdown().await;
                } else if worker.is_empty() {
                    worker.spawn(work(job));
                }
            }
        }
    };
    tokio::select! { () = follow => {} () = stop => {} }

    // Peers take the jobs as soon as they learn of the leave, so the workers must end first.
    for worker in workers.values_mut() {
        worker.shutdown().await;
    }
    node.leave(Duration::from_secs(3)).await;
    node.shutdown().await;
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut args = env::args().skip(1);
    let (name, address) = args.next().zip(args.next()).ok_or(USAGE)?;
    let seconds = args.next().map(|text| text.parse()).transpose().or(Err(USAGE))?;
    let time_alone = seconds.map_or(Duration::MAX, Duration::from_secs);
    let mut sigterm = signal(SignalKind::terminate())?;
    let stop = async {
        tokio::select! { _ = sigterm.recv() => {} _ = ctrl_c() => {} }
    };

    let builder = Node::builder("jobs").name(name).bind(address).seeds(["127.0.0.1:7946"]);
    let node = builder.tag("role", "worker").start().await?;
    let changes = node.watch_ownership(is_worker).go_on_alone_after(time_alone);
    run(node, changes, work, stop).await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use headcount::testing::Cluster;
    use tokio::sync::oneshot;
    use tokio::time::sleep;

    use super::*;

    const SETTLE: Duration = Duration::from_secs(40);

    /// The member and the job of each task that runs.
    type Running = Arc<Mutex<Vec<(String, String)>>>;

    /// Lists a task as running until the task is dropped.
    struct Listed(Running, (String, String));

    impl Drop for Listed {
        fn drop(&mut self) {
            self.0.lock().unwrap().retain(|task| *task != self.1);
        }
    }

    struct Service {
        cluster: Cluster,
        running: Running,
        stops: BTreeMap<&'static str, oneshot::Sender<()>>,
        time_alone: Duration,
    }

    impl Service {
        async fn start(names: &[&'static str], time_alone: Duration) -> Service {
            let (running, stops) = Default::default();
            let mut service = Service { cluster: Cluster::new(1), running, stops, time_alone };
            for name in names {
                service.add(name).await;
            }
            service
        }

        async fn add(&mut self, name: &'static str) {
            let node = self.cluster.add(name, |builder| builder.tag("role", "worker")).await;
            let changes = node.watch_ownership(is_worker).go_on_alone_after(self.time_alone);
            let running = self.running.clone();
            let work = move |job: String| {
                let task = (name.to_owned(), job);
                running.lock().unwrap().push(task.clone());
                let listed = Listed(running.clone(), task);
                async move {
                    let _listed = listed;
                    std::future::pending().await
                }
            };
            let (stop, stopped) = oneshot::channel();
            self.stops.insert(name, stop);
            tokio::spawn(run(node, changes, work, async { drop(stopped.await) }));
        }

        /// Waits, and then checks that every job has `copies` workers, and that these members run
        /// them.
        async fn check(&self, copies: usize, members: &[&str], step: &str) {
            sleep(SETTLE).await;
            let running = self.running.lock().unwrap().clone();
            for job in (0..JOBS).map(|number| format!("job-{number}")) {
                let workers = running.iter().filter(|(_, other)| *other == job).count();
                assert_eq!(workers, copies, "{job} after {step}: {running:?}");
            }
            let mut busy = Vec::from_iter(running.iter().map(|(member, _)| member));
            busy.sort();
            busy.dedup();
            assert_eq!(busy, members, "after {step}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn every_job_has_one_worker_after_each_change_of_the_cluster() {
        let mut service = Service::start(&["a", "b"], Duration::MAX).await;
        service.check(1, &["a", "b"], "the start").await;

        service.add("c").await;
        service.cluster.add("agent", |builder| builder).await;
        service.check(1, &["a", "b", "c"], "a join").await;

        service.cluster.kill("agent").await;
        service.cluster.kill("c").await;
        service.check(1, &["a", "b"], "a kill").await;

        service.cluster.cut(["a"], ["b"]);
        service.cluster.kill("b").await;
        service.check(0, &[], "the death of one of two hosts").await;
        service.add("d").await;
        service.check(1, &["a", "d"], "a replaced host").await;

        service.add("e").await;
        sleep(SETTLE).await;
        service.cluster.cut(["a"], ["d", "e"]);
        service.check(1, &["d", "e"], "a partition of one").await;
        service.cluster.heal();
        service.check(1, &["a", "d", "e"], "the heal").await;
    }

    #[tokio::test(start_paused = true)]
    async fn members_that_go_on_alone_run_every_job_twice_until_the_partition_heals() {
        let service = Service::start(&["a", "b"], Duration::from_secs(10)).await;
        service.check(1, &["a", "b"], "the start").await;
        service.cluster.cut(["a"], ["b"]);
        service.check(2, &["a", "b"], "the partition").await;
        service.cluster.heal();
        service.check(1, &["a", "b"], "the heal").await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_member_stops_its_workers_before_it_leaves() {
        let mut service = Service::start(&["a", "b"], Duration::MAX).await;
        service.check(1, &["a", "b"], "the start").await;
        let mut events = service.cluster.node("a").events();
        service.stops.remove("b");
        while !matches!(events.next().await.unwrap(), headcount::Event::Left(_)) {}
        assert!(service.running.lock().unwrap().iter().all(|(member, _)| member == "a"));
        service.check(1, &["a"], "the leave").await;
        assert_eq!(service.cluster.nodes().count(), 1);
    }
}
