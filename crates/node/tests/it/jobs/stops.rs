//! How jobs end for good, and what they learn of their end.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use headcount::ownership::Jobs;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, timeout};
use tracing::Level;

use super::service::{COMMIT_TIME, GRACE, Mode, Service};
use super::{Outcome, SECOND, forever, in_virtual_time, is_worker, keys, lone_worker};
use crate::log::logged;

#[tokio::test(start_paused = true)]
async fn jobs_end_for_good_with_stop_with_the_handle_and_with_the_node() {
    let mut service = Service::start(1, &["a", "b", "c"], Mode::Plain).await;
    service.jobs["a"].stop(Duration::ZERO).await;
    service.jobs["a"].set_keys(keys(50));
    service.jobs.remove("b");
    service.cluster.kill("c").await;
    assert_eq!(service.check(0, "the end").await, "");
    timeout(SECOND, service.jobs["a"].stop(GRACE)).await.unwrap();
    timeout(SECOND, service.jobs["c"].stopped()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_job_that_has_woken_takes_no_step_once_the_handle_is_dropped() {
    let (_cluster, node) = lone_worker().await;
    let (wake, woken) = watch::channel(());
    let (step, mut steps) = mpsc::unbounded_channel();
    let jobs = node.watch_ownership(is_worker).spawn_jobs(["job"], move |_| {
        let mut woken = woken.clone();
        let step = step.clone();
        async move {
            woken.changed().await.map_err(|_| "no sender")?;
            step.send(()).map_err(|_| "no receiver")
        }
    });
    sleep(SECOND).await;
    wake.send_replace(());
    drop(jobs);
    assert_eq!(steps.recv().await, None);
}

#[test]
fn stopped_completes_when_the_runtime_of_the_node_has_ended() {
    let (jobs, _node) = in_virtual_time(async {
        let (cluster, node) = lone_worker().await;
        let jobs = node.watch_ownership(is_worker).spawn_jobs(keys(3), |_| forever());
        sleep(SECOND).await;
        assert_eq!(jobs.running().len(), 3);
        (jobs, cluster)
    });
    in_virtual_time(async { timeout(SECOND, jobs.stopped()).await.unwrap() });
    assert!(jobs.running().is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_handle_does_not_keep_the_node_alive() {
    let (cluster, node) = lone_worker().await;
    let jobs = node.watch_ownership(is_worker).spawn_jobs(keys(3), |_| forever());
    sleep(SECOND).await;
    let weak = node.downgrade();
    drop((cluster, node));
    timeout(SECOND, jobs.stopped()).await.unwrap();
    assert!(weak.upgrade().is_none() && jobs.running().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_stop_ends_with_its_last_job_or_with_the_shortest_grace() {
    let lines = logged(Level::WARN, async {
        let service = Service::start(1, &["a", "b"], Mode::Plain).await;
        let since = Instant::now();
        service.jobs["a"].stop(Duration::MAX).await;
        assert_eq!(since.elapsed(), COMMIT_TIME);
        tokio::join!(service.jobs["b"].stop(SECOND), service.jobs["b"].stop(GRACE));
        assert_eq!(since.elapsed(), COMMIT_TIME + SECOND);

        let ended = service.journal.ended_since(since);
        assert!(ended.iter().all(|run| run.has_committed == (run.member == "a")));
        assert!(service.journal.running().is_empty());
        service
    })
    .await;
    let late = lines.iter().filter(|line| line["message"].to_string().contains("within the grace"));
    assert_eq!(late.count(), 1);
}

#[tokio::test(start_paused = true)]
async fn during_the_grace_a_lost_key_keeps_its_job_and_a_new_key_starts_none() {
    let mut service = Service::start(1, &["a", "b"], Mode::Plain).await;
    let jobs = service.jobs.remove("a").unwrap();
    let before = jobs.running();
    let since = Instant::now();
    assert!(timeout(SECOND / 10, jobs.stop(GRACE)).await.is_err());

    service.add("c").await;
    sleep(SECOND / 2).await;
    assert_eq!(jobs.running(), before);
    service.cluster.node("b").leave(SECOND / 2).await;
    sleep(SECOND / 2).await;
    assert_eq!(jobs.running(), before);

    jobs.stopped().await;
    assert_eq!(since.elapsed(), COMMIT_TIME);
    let committed = service.journal.ended_since(since).into_iter().filter(|run| run.has_committed);
    assert_eq!(committed.count(), before.len());
}

#[tokio::test(start_paused = true)]
async fn a_clone_of_a_job_learns_that_the_job_was_dropped_or_has_returned() {
    let (_cluster, node) = lone_worker().await;
    let (sender, mut started) = mpsc::unbounded_channel();
    let jobs = node.watch_ownership(is_worker).spawn_jobs(["job"], move |job| {
        sender.send(job).expect("the test listens");
        async {
            sleep(10 * SECOND).await;
            Outcome::Ok(())
        }
    });
    let first = started.recv().await.unwrap();
    assert!(timeout(SECOND, first.stopping()).await.is_err() && !first.is_stopping());

    let second = started.recv().await.unwrap();
    assert!(first.is_stopping() && !second.is_stopping());
    jobs.set_keys(keys(0));
    timeout(SECOND / 100, second.stopping()).await.unwrap();
    assert!(second.is_stopping());
}

#[tokio::test(start_paused = true)]
async fn a_job_may_call_set_keys_and_stop() {
    let (_cluster, node) = lone_worker().await;
    let handle = Arc::new(OnceLock::<Jobs>::new());
    let shared = handle.clone();
    let jobs = node.watch_ownership(is_worker).spawn_jobs(["one"], move |job| {
        let handle = shared.clone();
        async move {
            sleep(SECOND).await;
            let jobs = handle.get().expect("the handle");
            match job.key() {
                "one" => jobs.set_keys(["two"]),
                _ => jobs.stop(Duration::ZERO).await,
            }
            forever().await
        }
    });
    let jobs = handle.get_or_init(|| jobs);
    sleep(SECOND + SECOND / 2).await;
    assert_eq!(jobs.running(), ["two"]);
    timeout(SECOND, jobs.stopped()).await.unwrap();
}
