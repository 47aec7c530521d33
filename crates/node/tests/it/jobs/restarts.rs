//! A job that fails, panics or returns starts again.

use std::future::pending;

use serde_json::Value;
use tokio::time::{sleep, timeout};
use tracing::Level;

use super::journal::Journal;
use super::{CALM, Outcome, SECOND, forever, is_worker, keys, lone_worker};
use crate::log::logged;

/// The pauses between the runs, in tenths of a second.
fn pauses(journal: &Journal) -> Vec<u128> {
    let runs = journal.runs();
    let pauses = runs.windows(2).map(|pair| pair[1].began - pair[0].ended.expect("it has ended"));
    pauses.map(|pause| pause.as_millis() / 100).collect()
}

fn count_messages(lines: &[Value], text: &str) -> usize {
    let lines = lines.iter().filter(|line| line["key"] == "job");
    lines.filter(|line| line["message"].to_string().contains(text)).count()
}

#[tokio::test(start_paused = true)]
async fn a_job_that_ends_starts_again_after_a_growing_pause_and_with_a_warning() {
    let lines = logged(Level::WARN, async {
        let (cluster, node) = lone_worker().await;
        let journal = Journal::default();
        let noted = journal.clone();
        let jobs = node.watch_ownership(is_worker).spawn_jobs(["job"], move |job| {
            let run = noted.open("a", &job);
            assert!(run.number != 0, "a fault before the future exists");
            async move {
                let run = run;
                match run.number {
                    1 => panic!("a fault in the future"),
                    2 => return Err("no database"),
                    11 => sleep(30 * SECOND).await,
                    12 => pending().await,
                    _ => {}
                }
                Ok(())
            }
        });
        sleep(10 * SECOND).await;
        assert!(jobs.running().is_empty());
        sleep(200 * SECOND).await;
        assert_eq!(jobs.running(), ["job"]);
        assert_eq!(pauses(&journal), [1, 2, 4, 8, 16, 32, 64, 128, 256, 300, 300, 1]);
        cluster
    })
    .await;
    let texts = ["has panicked: a fault", "has failed: no database", "has returned"];
    assert_eq!(texts.map(|text| count_messages(&lines, text)), [2, 1, 9]);
}

#[tokio::test(start_paused = true)]
async fn the_loss_of_its_key_resets_the_pause_of_a_job() {
    let (_cluster, node) = lone_worker().await;
    let journal = Journal::default();
    let noted = journal.clone();
    let _jobs = node.watch_ownership(is_worker).spawn_jobs(["job"], move |job| {
        noted.open("a", &job);
        async { Outcome::Err("no database") }
    });
    sleep(CALM).await;
    node.remove_tag("role").await.unwrap();
    sleep(SECOND).await;
    let starts = journal.starts();
    node.set_tag("role", "worker").await.unwrap();
    sleep(SECOND).await;
    assert_eq!(pauses(&journal)[starts..], [1, 2, 4]);
}

#[tokio::test(start_paused = true)]
async fn a_stop_does_not_wait_for_the_pause_of_a_job() {
    let (_cluster, node) = lone_worker().await;
    let jobs = node.watch_ownership(is_worker).spawn_jobs(["job"], |_| async { Outcome::Ok(()) });
    sleep(CALM).await;
    assert!(jobs.running().is_empty() && node.problems().is_empty());
    timeout(SECOND / 100, jobs.stop(CALM)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_job_that_fails_while_it_stops_is_logged_and_does_not_start_again() {
    let lines = logged(Level::WARN, async {
        let (cluster, node) = lone_worker().await;
        let jobs = node.watch_ownership(is_worker).spawn_jobs(["job"], |job| async move {
            job.stopping().await;
            Outcome::Err("no commit")
        });
        sleep(SECOND).await;
        timeout(SECOND / 100, jobs.stop(CALM)).await.unwrap();
        cluster
    })
    .await;
    let texts = ["the stopping job", "has failed: no commit", "starts again"];
    assert_eq!(texts.map(|text| count_messages(&lines, text)), [1, 1, 0]);
}

#[tokio::test(start_paused = true)]
async fn a_panic_in_the_selection_is_logged_and_ends_the_runner() {
    let lines = logged(Level::ERROR, async {
        let (mut cluster, node) = lone_worker().await;
        let changes =
            node.watch_ownership(|member| member.tags().get("role").expect("a role") == "worker");
        let jobs = changes.spawn_jobs(keys(3), |_| forever());
        sleep(SECOND).await;
        assert_eq!(jobs.running().len(), 3);
        cluster.add("agent", |builder| builder).await;
        timeout(SECOND, jobs.stopped()).await.unwrap();
        assert!(jobs.running().is_empty() && node.owns("job-00", is_worker));
        cluster
    })
    .await;
    assert_eq!(lines.iter().filter(|line| line["panic"] == "a role").count(), 1);
}
