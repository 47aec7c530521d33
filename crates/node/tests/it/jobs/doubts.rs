//! Jobs during a doubt, and after a stall of the whole process.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use headcount::ownership::OwnershipChanges;
use tokio::time::{Instant, advance, sleep};

use super::service::{KEYS, Mode, Service};
use super::{CALM, Outcome, SECOND, is_worker, keys, lone_worker};

async fn count_steps(steps: Arc<AtomicUsize>) -> Outcome {
    loop {
        sleep(SECOND / 10).await;
        steps.fetch_add(1, Ordering::Relaxed);
    }
}

/// Stalls the only worker for 20 s. Returns how many steps its ten jobs take as it wakes, and how
/// many jobs then run.
async fn after_a_stall(configure: fn(OwnershipChanges) -> OwnershipChanges) -> (usize, usize) {
    let (mut cluster, node) = lone_worker().await;
    cluster.add("b", |builder| builder).await;
    let steps = Arc::new(AtomicUsize::new(0));
    let counted = steps.clone();
    let changes = configure(node.watch_ownership(is_worker));
    let jobs = changes.spawn_jobs(keys(10), move |_| count_steps(counted.clone()));
    sleep(CALM).await;

    cluster.cut(["a"], ["b"]);
    assert!(steps.swap(0, Ordering::Relaxed) > 0);
    advance(20 * SECOND).await;
    sleep(SECOND / 100).await;
    (steps.load(Ordering::Relaxed), jobs.running().len())
}

#[tokio::test(start_paused = true)]
async fn a_job_takes_no_step_after_a_stall_of_the_whole_process() {
    assert_eq!(after_a_stall(|changes| changes).await, (0, 0));
    assert_eq!(after_a_stall(|changes| changes.go_on_alone_after(SECOND)).await, (0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_job_that_goes_on_alone_at_once_takes_steps_after_a_stall() {
    assert_eq!(after_a_stall(|changes| changes.go_on_alone_after(Duration::ZERO)).await, (10, 10));
}

#[tokio::test(start_paused = true)]
async fn a_doubt_restarts_no_job_of_a_node_that_goes_on_alone_at_once() {
    let service = Service::start(1, &["a", "b"], Mode::GoOnAloneAfter(Duration::ZERO)).await;
    let before = service.journal.running();
    let since = Instant::now();
    service.cluster.cut(["a"], ["b"]);
    service.check(2, "the partition").await;
    assert!(service.journal.ended_since(since).is_empty());
    assert!(before.iter().all(|job| service.journal.running().contains(job)));
}

#[tokio::test(start_paused = true)]
async fn a_job_that_began_alone_outlasts_the_contact_but_not_the_next_doubt() {
    let service = Service::start(1, &["a", "b"], Mode::GoOnAloneAfter(10 * SECOND)).await;
    let starts = || service.journal.runs().iter().filter(|run| run.member == "a").count();
    for _ in 0..2 {
        let before = starts();
        service.cluster.cut(["a"], ["b"]);
        assert_eq!(service.check(2, "a partition").await, "ab");
        assert_eq!(starts(), before + KEYS);
        service.cluster.heal();
        assert_eq!(service.check(1, "the heal").await, "ab");
        assert_eq!(starts(), before + KEYS);
    }
}
