//! Changing and long lists of keys.

use std::time::Duration;

use tokio::task::yield_now;
use tokio::time::{Instant, sleep};

use super::journal::Journal;
use super::service::{KEYS, Mode, Service};
use super::{SECOND, forever, is_worker, keys, lone_worker};

#[tokio::test(start_paused = true)]
async fn new_keys_leave_other_jobs_alone() {
    let service = Service::start(1, &["a"], Mode::Plain).await;
    let since = Instant::now();
    let twice = ["a-new-key".to_owned(), "a-new-key".to_owned()];
    service.jobs["a"].set_keys(keys(KEYS).into_iter().skip(2).chain(twice));
    sleep(SECOND / 100).await;

    let ended = service.journal.ended_since(since);
    assert_eq!(Vec::from_iter(ended.iter().map(|run| &run.key)), ["job-00", "job-01"]);
    let started = service.journal.runs().split_off(KEYS);
    assert_eq!(Vec::from_iter(started.iter().map(|run| &run.key)), ["a-new-key"]);
}

#[tokio::test(start_paused = true)]
async fn other_tasks_run_while_many_jobs_start() {
    let (_cluster, node) = lone_worker().await;
    let journal = Journal::default();
    let noted = journal.clone();
    let changes = node.watch_ownership(is_worker);
    let _jobs = changes.spawn_jobs(keys(5_000), move |job| noted.endless_job(&job));

    // This task runs once for each turn of the runner, or more often.
    let mut turns = 0;
    while tokio::runtime::Handle::current().metrics().num_alive_tasks() < 5_000 {
        turns += 1;
        assert!(turns < 5_000, "the jobs do not start");
        yield_now().await;
    }
    assert!(turns >= 5_000 / 128, "{turns}");
    sleep(SECOND).await;
    assert_eq!(journal.starts(), 5_000);
}

#[tokio::test(start_paused = true)]
async fn frequent_set_keys_starves_neither_starts_nor_cancellations() {
    let (_cluster, node) = lone_worker().await;
    let with_last = |last: &str| keys(1_000).into_iter().chain([last.to_owned()]);
    let jobs = node.watch_ownership(is_worker).spawn_jobs(with_last("old"), |_| forever());
    sleep(SECOND).await;

    let mut calls = 0;
    while !jobs.running().into_iter().skip(1_000).eq(["new"]) {
        calls += 1;
        assert!(calls < 100, "the last key is never reached");
        jobs.set_keys(with_last("new"));
        yield_now().await;
    }
}

#[tokio::test(start_paused = true)]
async fn every_key_has_one_job_after_set_keys_during_flickering_doubts() {
    for seed in headcount_tiers::seeds(0..4, 20) {
        let names = &["a", "b", "c", "d"][..2 + seed as usize % 3];
        let mode = if seed % 2 == 0 { Mode::Plain } else { Mode::Voters };
        let mut service = Service::start(seed, names, mode).await;
        for round in 0..30 {
            service.cluster.cut(["a"], &names[1..]);
            for step in 0..10 {
                service.set_keys(((seed + round * 7 + step * 5) % 25) as usize);
                sleep(Duration::from_millis(200 + round * 13 + seed)).await;
            }
            service.cluster.heal();
            sleep(Duration::from_millis(round % 6 * 400)).await;
        }
        service.set_keys(KEYS);
        sleep(30 * SECOND).await;
        service.check(1, &format!("seed {seed}")).await;
    }
}
