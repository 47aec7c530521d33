//! Calls that wait for room: a pause fails none, and overload fails only the excess, however
//! callers limit their time.

use std::time::Duration;

use headcount::Node;
use headcount::testing::Cluster;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use Limit::{Deadline, Timeout};

/// How a caller limits a call, in milliseconds.
#[derive(Clone, Copy)]
enum Limit {
    Deadline(u64),
    /// The caller drops the call, so the node does not know the limit.
    Timeout(u64),
}

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// `n0` serves `work`, which takes a millisecond for each byte. The service pauses after its first
/// second.
async fn with_pause(pause_ms: u64) -> Cluster {
    let cluster = Cluster::start(3).await;
    let begin = Instant::now() + ms(1_000);
    cluster.node("n0").serve("work", move |body| async move {
        if Instant::now() >= begin {
            sleep_until(begin + ms(pause_ms)).await;
        }
        sleep(ms(body.len() as u64)).await;
        body
    });
    cluster
}

async fn succeeds(caller: Node, work_ms: usize, limit: Limit) -> bool {
    let body = vec![0; work_ms];
    match limit {
        Deadline(limit) => caller.try_call_within("n0", "work", body, ms(limit)).await.is_ok(),
        Timeout(limit) => {
            matches!(timeout(ms(limit), caller.try_call("n0", "work", body)).await, Ok(Ok(_)))
        }
    }
}

/// Starts a call for each limit, at an even rate. Returns which calls succeed.
async fn offer(caller: &Node, per_second: u64, work_ms: usize, limits: &[Limit]) -> Vec<bool> {
    let (start, mut calls, mut results) = (Instant::now(), Vec::new(), Vec::new());
    for (number, limit) in (0..).zip(limits) {
        sleep_until(start + ms(1_000 * number / per_second)).await;
        calls.push(tokio::spawn(succeeds(caller.clone(), work_ms, *limit)));
    }
    for call in calls {
        results.push(call.await.expect("the call does not panic"));
    }
    results
}

fn successes<'a>(results: impl IntoIterator<Item = &'a bool>) -> usize {
    results.into_iter().filter(|is_ok| **is_ok).count()
}

#[tokio::test(start_paused = true)]
async fn calls_whose_deadline_is_longer_than_a_pause_succeed() {
    for other in [Deadline(3_000), Timeout(200)] {
        let cluster = with_pause(2_200).await;
        let results =
            offer(cluster.node("n1"), 300, 1, &[Deadline(3_000), other].repeat(500)).await;
        assert_eq!(successes(results.iter().step_by(2)), 500);
    }
}

#[tokio::test(start_paused = true)]
async fn slow_calls_fail_no_quick_call_to_the_same_service() {
    let (cluster, mut calls) = (with_pause(0).await, JoinSet::new());
    for _ in 0..2 {
        calls.spawn(succeeds(cluster.node("n1").clone(), 1_500, Deadline(5_000)));
        sleep(ms(850)).await;
    }
    for _ in 0..300 {
        calls.spawn(succeeds(cluster.node("n1").clone(), 2, Deadline(500)));
    }
    assert_eq!(successes(&calls.join_all().await), 302);
}

/// The capacity is 128 calls per second.
#[tokio::test(start_paused = true)]
async fn overload_under_the_callers_own_timeouts_keeps_the_throughput_and_starves_no_patient_call()
{
    let cluster = with_pause(0).await;
    let mut limits = [Timeout(2_000); 32];
    limits[0] = Timeout(4_000);
    let results = offer(cluster.node("n1"), 256, 1_000, &limits.repeat(80)).await;
    let per_second = successes(&results[4 * 256..9 * 256]) / 5;
    assert!(per_second >= 128 * 8 / 10, "{per_second} per second");
    assert_eq!(successes(results.iter().step_by(32)), 80);
}

/// The member takes 154 calls per second from two callers, and refuses the rest.
#[tokio::test(start_paused = true)]
async fn repeating_refused_calls_under_the_callers_own_timeouts_keeps_the_throughput() {
    let (cluster, limits) = (with_pause(0).await, vec![Timeout(2_000); 154 * 12]);
    let load = async |name| {
        successes(&offer(cluster.node(name), 154, 1_000, &limits).await[154 * 6..154 * 11]) / 5
    };
    let (a, b) = tokio::join!(load("n1"), load("n2"));
    assert!(a + b >= 154 * 8 / 10, "{a} and {b} per second");
}

/// Each worker's next call is the newest, so serving the newest first would starve the other
/// workers for good.
#[tokio::test(start_paused = true)]
async fn more_workers_than_slots_all_succeed_again_after_a_pause_beyond_their_timeouts() {
    let (cluster, mut workers) = (with_pause(3_000).await, JoinSet::new());
    let end = Instant::now() + ms(9_000);
    for caller in std::iter::repeat_n(cluster.node("n1").clone(), 256) {
        workers.spawn(async move {
            let mut is_ok = false;
            while Instant::now() < end {
                is_ok = succeeds(caller.clone(), 500, Timeout(2_000)).await;
            }
            is_ok
        });
        sleep(ms(4)).await;
    }
    assert_eq!(successes(&workers.join_all().await), 256);
}
