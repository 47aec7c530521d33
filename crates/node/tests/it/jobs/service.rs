//! A sharded service of several workers, whose jobs check that they may run.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use headcount::ownership::{Job, Jobs};
use headcount::testing::Cluster;
use headcount::{Builder, Doubt, Node, WeakNode};
use tokio::time::{sleep, timeout};

use super::journal::Journal;
use super::{CALM, Outcome, SECOND, is_worker, keys};

pub(super) const KEYS: usize = 24;
pub(super) const GRACE: Duration = Duration::from_secs(10);

/// A job that is asked to stop needs this long to commit.
pub(super) const COMMIT_TIME: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug)]
pub(super) enum Mode {
    Plain,
    GoOnAloneAfter(Duration),
    /// The first workers are the voters.
    Voters,
    /// The number of the first workers is the expected size.
    ExpectedSize,
}

pub(super) struct Service {
    pub(super) cluster: Cluster,
    pub(super) jobs: BTreeMap<&'static str, Jobs>,
    pub(super) journal: Journal,
    first_workers: Vec<&'static str>,
    keys: Vec<String>,
    mode: Mode,
    wrong_steps: Arc<AtomicUsize>,
}

/// What the jobs of one worker use.
#[derive(Clone)]
struct Worker {
    name: &'static str,
    node: WeakNode,
    mode: Mode,
    journal: Journal,
    /// The steps that jobs took in doubt, or without a required quorum.
    wrong_steps: Arc<AtomicUsize>,
}

impl Worker {
    fn may_work(&self, node: &Node) -> bool {
        match self.mode {
            Mode::Plain => node.doubt().is_none(),
            Mode::GoOnAloneAfter(_) => matches!(node.doubt(), None | Some(Doubt::Alone { .. })),
            Mode::Voters | Mode::ExpectedSize => {
                node.doubt().is_none() && node.quorum().is_majority()
            }
        }
    }

    async fn work(self, job: Job) -> Outcome {
        let run = self.journal.open(self.name, &job);
        while !job.is_stopping() {
            if !self.node.upgrade().is_some_and(|node| self.may_work(&node)) {
                self.wrong_steps.fetch_add(1, Ordering::Relaxed);
            }
            _ = timeout(SECOND / 2, job.stopping()).await;
        }
        sleep(COMMIT_TIME).await;
        run.commit();
        Ok(())
    }
}

impl Service {
    pub(super) async fn start(seed: u64, names: &[&'static str], mode: Mode) -> Service {
        let mut service = Service {
            cluster: Cluster::new(seed),
            jobs: BTreeMap::new(),
            journal: Journal::default(),
            first_workers: names.to_vec(),
            keys: keys(KEYS),
            mode,
            wrong_steps: Arc::default(),
        };
        for name in names {
            service.add(name).await;
        }
        service.check(1, "the start").await;
        service
    }

    pub(super) async fn add(&mut self, name: &'static str) -> Node {
        self.add_with(name, |builder| builder).await
    }

    pub(super) async fn add_with(
        &mut self,
        name: &'static str,
        configure: impl FnOnce(Builder) -> Builder,
    ) -> Node {
        let with_quorum = |builder: Builder| match self.mode {
            Mode::Voters => builder.voters(self.first_workers.iter().copied()),
            Mode::ExpectedSize => builder.expected_size(self.first_workers.len()),
            Mode::Plain | Mode::GoOnAloneAfter(_) => builder,
        };
        let configure = |builder: Builder| configure(with_quorum(builder.tag("role", "worker")));
        let node = self.cluster.add(name, configure).await;

        let changes = node.watch_ownership(is_worker);
        let changes = match self.mode {
            Mode::Plain => changes,
            Mode::GoOnAloneAfter(time) => changes.go_on_alone_after(time),
            Mode::Voters | Mode::ExpectedSize => changes.require_quorum(),
        };
        let worker = Worker {
            name,
            node: node.downgrade(),
            mode: self.mode,
            journal: self.journal.clone(),
            wrong_steps: self.wrong_steps.clone(),
        };
        let work = move |job| worker.clone().work(job);
        self.jobs.insert(name, changes.spawn_jobs(&self.keys, work));
        node
    }

    pub(super) async fn kill(&mut self, name: &str) {
        self.cluster.kill(name).await;
        self.jobs.remove(name).expect("it runs").stopped().await;
    }

    pub(super) async fn kill_host(&mut self, name: &str) {
        self.cluster.cut([name], self.jobs.keys());
        self.kill(name).await;
    }

    /// Stops a worker as the manual says.
    pub(super) async fn stop_and_leave(&mut self, name: &str) {
        self.cluster.thaw(name);
        self.jobs[name].stop(GRACE).await;
        assert!(self.journal.running().iter().all(|(_, member)| *member != name));
        self.cluster.node(name).leave(3 * SECOND).await;
        self.kill(name).await;
    }

    pub(super) fn set_keys(&mut self, count: usize) {
        self.keys = keys(count);
        self.jobs.values().for_each(|jobs| jobs.set_keys(&self.keys));
    }

    /// Waits, and then checks that every key has `copies` jobs. Returns the members that run them.
    pub(super) async fn check(&self, copies: usize, step: &str) -> String {
        sleep(CALM).await;
        assert_eq!(self.wrong_steps.load(Ordering::Relaxed), 0, "wrong steps until {step}");
        let running = self.journal.running();
        let expected = self.keys.iter().flat_map(|key| std::iter::repeat_n(key, copies));
        assert!(running.iter().map(|(key, _)| key).eq(expected), "after {step}: {running:?}");
        for (name, jobs) in &self.jobs {
            let own = running.iter().filter(|(_, member)| member == name).map(|(key, _)| key);
            assert!(own.eq(&jobs.running()), "{name} after {step}");
        }
        BTreeSet::from_iter(running.iter().map(|(_, member)| *member)).into_iter().collect()
    }
}
