//! The example `billing`, which the README quotes, through a service's life. Time is virtual.

#[expect(dead_code, reason = "a test with real processes runs `main`")]
#[path = "../../examples/billing.rs"]
mod example;

use std::assert_matches;
use std::collections::BTreeMap;
use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use headcount::health::HealthLevel;
use headcount::testing::Cluster;
use headcount_arbiter::{Elections, Voters};
use headcount_lead::{ArbiterError, Token, ask_to_resign};
use tempfile::TempDir;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

const ABC: [&str; 3] = ["a", "b", "c"];
const SECOND: Duration = Duration::from_secs(1);
const LEASE: Duration = Duration::from_secs(3);

/// The job's interval, a lease that must expire, and a Raft election.
const JOB_PAUSE_MAX: Duration = Duration::from_secs(5);

/// After a failure, the health level rises only when it has been better for two detection times.
const RECOVERY_TIME: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug)]
enum Job {
    Returns,
    Fails,
    Panics,
    Hangs,
}

/// The start of one run of the job.
#[derive(Clone, Debug)]
struct Run {
    member: String,
    token: Token,
    at: Instant,
}

struct Instance {
    stop: oneshot::Sender<()>,
    task: JoinHandle<Result<(), ArbiterError>>,
}

struct Service {
    cluster: Cluster,
    voters: [&'static str; 3],
    disks: BTreeMap<String, TempDir>,
    instances: BTreeMap<String, Instance>,
    job: Arc<Mutex<Job>>,
    runs: Arc<Mutex<Vec<Run>>>,
}

impl Service {
    /// Three voters, once the job has run for the first time.
    async fn new(job: Job) -> Service {
        let mut service = Service {
            cluster: Cluster::new(1),
            voters: ABC,
            disks: BTreeMap::new(),
            instances: BTreeMap::new(),
            job: Arc::new(Mutex::new(job)),
            runs: Arc::default(),
        };
        for name in ABC {
            service.start(name).await;
        }
        service.next_run().await;
        service
    }

    async fn start(&mut self, name: &str) {
        let node = self.cluster.add(name, |builder| builder).await;
        let voters = Voters::new(self.voters).unwrap();
        let disk = self.disks.entry(name.to_owned()).or_insert_with(|| TempDir::new().unwrap());
        let elections = match self.voters.contains(&name) {
            true => Elections::voter(&node, voters, disk.path()).await.unwrap(),
            false => Elections::client(&node, voters),
        };
        let member = name.to_owned();
        let runs = Arc::clone(&self.runs);
        let kind = Arc::clone(&self.job);
        let job = move |token| {
            runs.lock().unwrap().push(Run { member: member.clone(), token, at: Instant::now() });
            let kind = *kind.lock().unwrap();
            async move {
                sleep(SECOND / 100).await;
                match kind {
                    Job::Returns => Ok(()),
                    Job::Fails => Err("the database is down".into()),
                    Job::Panics => panic!("a bug in the job"),
                    Job::Hangs => pending().await,
                }
            }
        };
        let (stop, stopped) = oneshot::channel();
        let task = tokio::spawn(async move {
            example::run_billing(&node, elections, job, async { stopped.await.unwrap() }).await
        });
        self.instances.insert(name.to_owned(), Instance { stop, task });
    }

    /// As SIGTERM does.
    async fn stop(&mut self, name: &str) {
        let instance = self.instances.remove(name).unwrap();
        instance.stop.send(()).unwrap();
        timeout(10 * SECOND, instance.task).await.expect("it stops in time").unwrap().unwrap();
    }

    async fn kill(&mut self, name: &str) {
        self.instances.remove(name).unwrap().task.abort();
        self.cluster.kill(name).await;
    }

    /// Starts an instance, and waits as the README tells a deploy to.
    async fn start_and_catch_up(&mut self, name: &str) {
        self.start(name).await;
        let node = self.cluster.node(name);
        self.cluster.until(|| node.members().live_len() > 1).await;
        let begun = Instant::now();
        while let Some(reason) = node.catching_up().await {
            assert!(begun.elapsed() < 60 * SECOND, "{name}: {reason}");
            sleep(SECOND / 10).await;
        }
    }

    fn runs(&self) -> Vec<Run> {
        self.runs.lock().unwrap().clone()
    }

    fn leader(&self) -> String {
        self.runs().pop().unwrap().member
    }

    async fn next_run(&self) -> Run {
        let before = self.runs().len();
        self.cluster.until(|| self.runs.lock().unwrap().len() > before).await;
        self.runs().swap_remove(before)
    }

    /// Asserts that the job runs, that it has paused no longer than `pause_max` since the last
    /// check, and that no former leader has run it.
    async fn assert_works(&self, step: &str, pause_max: Duration) {
        self.next_run().await;
        self.next_run().await;
        let mut runs = self.runs.lock().unwrap();
        for (earlier, later) in runs.iter().zip(&runs[1..]) {
            let pause = later.at - earlier.at;
            assert!(pause <= pause_max, "{step}: the job paused for {pause:?}");
            let same_leader = later.member == earlier.member && later.token == earlier.token;
            assert!(same_leader || later.token > earlier.token, "{step}: {earlier:?}, {later:?}");
        }
        let last = runs.len() - 1;
        runs.drain(..last);
    }

    async fn assert_healthy(&self, step: &str) {
        self.cluster.agreement().await;
        sleep(2 * SECOND).await;
        for node in self.cluster.nodes() {
            assert_eq!(node.health().level, HealthLevel::Healthy, "{step}: {}", node.name());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_job_goes_on_through_deploys_and_the_replacement_of_every_host() {
    let mut service = Service::new(Job::Returns).await;
    service.assert_works("first start", 2 * SECOND).await;
    service.assert_healthy("first start").await;

    for (step, keeps_disks) in [("deploy", true), ("new hosts", false), ("next deploy", true)] {
        for name in ABC {
            service.stop(name).await;
            if !keeps_disks {
                service.disks.remove(name);
            }
            sleep(SECOND).await;
            service.start_and_catch_up(name).await;
        }
        service.assert_works(step, JOB_PAUSE_MAX).await;
        service.assert_healthy(step).await;
    }
}

#[tokio::test(start_paused = true)]
async fn another_member_takes_over_after_a_kill_and_from_a_dead_host() {
    let mut service = Service::new(Job::Returns).await;
    let killed = service.leader();
    service.kill(&killed).await;
    service.assert_works("kill", JOB_PAUSE_MAX).await;
    service.start_and_catch_up(&killed).await;
    sleep(RECOVERY_TIME).await;
    service.assert_healthy("restart").await;

    let dead = service.leader();
    let survivors = Vec::from_iter(ABC.into_iter().filter(|name| *name != dead));
    service.cluster.cut([&dead], &survivors);
    service.kill(&dead).await;
    service.assert_works("dead host", JOB_PAUSE_MAX).await;
    service.cluster.agreement().await;
    let forgotten = service.cluster.node(survivors[0]).forget(&[&dead]).await.unwrap();
    assert_eq!(forgotten.len(), 1);
    sleep(RECOVERY_TIME).await;
    service.assert_healthy("forget").await;

    service.cluster.heal();
    service.disks.remove(&dead);
    service.start_and_catch_up(&dead).await;
    // The job now depends on the new voter.
    service.stop(survivors[0]).await;
    service.assert_works("replacement", JOB_PAUSE_MAX).await;
    service.assert_healthy("replacement").await;
}

#[tokio::test(start_paused = true)]
async fn one_voter_of_three_runs_no_job_until_a_second_returns() {
    let mut service = Service::new(Job::Returns).await;
    let survivor = service.leader();
    let others = Vec::from_iter(ABC.into_iter().filter(|name| *name != survivor));
    for name in &others {
        service.stop(name).await;
    }
    sleep(LEASE).await;
    service.runs.lock().unwrap().clear();
    sleep(10 * SECOND).await;
    assert_eq!(service.runs().len(), 0);
    let problems = service.cluster.node(&survivor).problems();
    assert!(problems.iter().any(|problem| problem.text.contains("no majority")), "{problems:?}");

    service.start(others[0]).await;
    timeout(3 * LEASE, service.next_run()).await.expect("the job resumes");
    service.assert_healthy("two voters").await;
}

#[tokio::test(start_paused = true)]
async fn the_job_resumes_after_a_full_stop_also_with_new_voters() {
    let mut service = Service::new(Job::Returns).await;
    for voters in [ABC, ["d", "e", "f"]] {
        for name in service.voters {
            service.stop(name).await;
        }
        service.runs.lock().unwrap().clear();
        service.voters = voters;
        for name in voters {
            service.start(name).await;
        }
        timeout(3 * LEASE, service.next_run()).await.expect("the job resumes");
        service.assert_works("full stop", 2 * SECOND).await;
        service.assert_healthy("full stop").await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_job_that_returns_runs_once_per_interval_on_the_same_leader() {
    let service = Service::new(Job::Returns).await;
    sleep(10 * SECOND).await;
    let runs = service.runs();
    assert_eq!(runs.len(), 10);
    assert!(runs.iter().all(|run| run.token == runs[0].token), "{runs:?}");
}

#[tokio::test(start_paused = true)]
async fn a_job_that_fails_or_panics_is_retried_by_every_member_after_a_pause() {
    for job in [Job::Fails, Job::Panics] {
        let service = Service::new(job).await;
        sleep(20 * SECOND).await;
        for name in ABC {
            let runs = service.runs().into_iter().filter(|run| run.member == name).count();
            assert!((2..=5).contains(&runs), "{job:?}: {name} ran the job {runs} times");
        }
        *service.job.lock().unwrap() = Job::Returns;
        service.runs.lock().unwrap().clear();
        service.assert_works("repaired", 2 * SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_job_that_hangs_moves_to_another_member_and_delays_no_stop() {
    let mut service = Service::new(Job::Hangs).await;
    let first = service.leader();
    let next = timeout(30 * SECOND + LEASE, service.next_run()).await.expect("a new run");
    assert_ne!(next.member, first);
    service.stop(&next.member).await;
}

#[tokio::test(start_paused = true)]
async fn an_operator_moves_the_job_to_another_member() {
    let service = Service::new(Job::Returns).await;
    let first = service.leader();
    ask_to_resign(service.cluster.node(&first), "billing").unwrap().unwrap();
    sleep(LEASE).await;
    assert_ne!(service.next_run().await.member, first);
}

#[tokio::test(start_paused = true)]
async fn the_loop_ends_with_its_node() {
    let mut service = Service::new(Job::Returns).await;
    service.start_and_catch_up("client").await;
    for name in ["client".to_owned(), service.leader()] {
        service.cluster.node(&name).shutdown().await;
        let task = &mut service.instances.get_mut(&name).unwrap().task;
        let ended = timeout(2 * LEASE, task).await.expect("it stops campaigning").unwrap();
        assert_matches!(ended, Err(ArbiterError::Unreachable(_)), "{name}");
    }
}
