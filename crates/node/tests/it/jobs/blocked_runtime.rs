//! A doubt or a lost quorum that ends while the runtime of the jobs is blocked. These tests use
//! sockets and real time, because `Cluster` ignores `dedicated_thread`.

use std::time::{Duration, Instant};

use headcount::ownership::{Jobs, OwnershipChanges};
use headcount::testing::freeze;
use headcount::{Builder, Node};
use tokio::time::{sleep, timeout};

use super::journal::Journal;
use super::{CALM, SECOND, is_worker};

fn builder(name: &str) -> Builder {
    Node::builder("jobs").name(name).bind("127.0.0.1:0").dedicated_thread()
}

fn spawn(changes: OwnershipChanges) -> (Jobs, Journal) {
    let journal = Journal::default();
    let noted = journal.clone();
    (changes.spawn_jobs(["job"], move |job| noted.endless_job(&job)), journal)
}

fn block_until(what: &str, is_done: impl Fn() -> bool) {
    let begun = Instant::now();
    while !is_done() {
        assert!(begun.elapsed() < CALM, "timed out waiting until {what}");
        std::thread::sleep(SECOND / 100);
    }
}

async fn wait_until(what: &str, is_done: impl Fn() -> bool) {
    let wait = async {
        while !is_done() {
            sleep(SECOND / 100).await;
        }
    };
    assert!(timeout(CALM, wait).await.is_ok(), "timed out waiting until {what}");
}

#[tokio::test]
async fn no_job_outlives_a_quorum_that_was_lost_unseen() {
    let node = builder("a").voters(["v"]).tag("role", "worker").start().await.unwrap();
    let start = |name| builder(name).voters(["v"]).seeds([node.address()]).start();
    let voter = start("v").await.unwrap();
    // Keeps the node from being alone.
    let _peer = start("x").await.unwrap();
    let (_jobs, journal) = spawn(node.watch_ownership(is_worker).require_quorum());
    wait_until("the job runs", || journal.running().len() == 1).await;

    let frozen = freeze(&voter).await;
    let starts = journal.starts();
    block_until("the quorum is lost", || !node.quorum().is_majority());
    drop(frozen);
    block_until("the quorum is back", || node.quorum().is_majority());
    wait_until("a new job runs", || journal.starts() > starts).await;
}

#[tokio::test]
async fn only_a_job_that_goes_on_alone_at_once_outlives_a_doubt_that_ended_unseen() {
    let node = builder("a").tag("role", "worker").start().await.unwrap();
    let peer = builder("b").seeds([node.address()]).start().await.unwrap();
    node.wait_for(2).await.unwrap();
    let runners = [Duration::MAX, SECOND / 10, Duration::ZERO]
        .map(|time| spawn(node.watch_ownership(is_worker).go_on_alone_after(time)));
    let [never, soon, at_once] = runners.each_ref().map(|(_, journal)| journal);
    let all_run = || runners.iter().all(|(jobs, _)| jobs.running().len() == 1);
    wait_until("the jobs run", all_run).await;

    let frozen = freeze(&peer).await;
    let starts = [never.starts(), soon.starts()];
    block_until("the node is in doubt", || node.doubt().is_some());
    drop(frozen);
    block_until("the doubt has ended", || node.doubt().is_none());
    wait_until("new jobs run", || never.starts() > starts[0] && soon.starts() > starts[1]).await;
    assert!(at_once.runs().iter().map(|run| run.ended).eq([None]));
}
