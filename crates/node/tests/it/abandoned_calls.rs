//! What a caller leaves behind when it gives up must not cost other members their calls.

use std::time::Duration;

use headcount::keys::Key;
use headcount::testing::Cluster;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

const ROUND_TRIP: Duration = Duration::from_millis(40);

/// All members serve `echo`. The first answer on a new connection takes three round trips.
async fn cluster_of(size: usize) -> (Cluster, Vec<String>) {
    let names: Vec<String> = (0..size).map(|number| format!("n{number}")).collect();
    let mut cluster = Cluster::new(0);
    for name in &names {
        let node =
            cluster.add(name, |it| it.keys(Key::from_bytes([7; Key::BYTES]).to_text())).await;
        node.serve("echo", async |body| body);
    }
    cluster.agreement().await;
    cluster.delay(ROUND_TRIP / 2, &names, &names);
    (cluster, names)
}

/// `n0` calls all other members 50 times per second. Returns how many calls fail for each of them.
async fn failures(cluster: &Cluster, names: &[String], rounds: usize) -> Vec<usize> {
    let mut calls = JoinSet::new();
    for _ in 0..rounds {
        for (index, name) in names[1..].iter().cloned().enumerate() {
            let caller = cluster.node("n0").clone();
            calls.spawn(async move {
                let answer = caller.try_call_within(&name, "echo", "", ROUND_TRIP * 13 / 4).await;
                answer.is_err().then_some(index)
            });
        }
        sleep(ROUND_TRIP / 2).await;
    }
    let mut failures = vec![0; names.len() - 1];
    calls.join_all().await.into_iter().flatten().for_each(|index| failures[index] += 1);
    failures
}

#[tokio::test(start_paused = true)]
async fn calls_to_unreachable_members_leave_connection_slots_for_healthy_members() {
    let (cluster, names) = cluster_of(25).await;
    cluster.cut(&names[..17], &names[17..]);
    assert_eq!(failures(&cluster, &names, 150).await, [&[0; 16][..], &[150; 8]].concat());
    assert_eq!(cluster.node("n0").stats().calls.overloaded, 0);
}

#[tokio::test(start_paused = true)]
async fn calls_to_stuck_handlers_leave_the_slots_to_the_healthy_members() {
    let (cluster, names) = cluster_of(25).await;
    failures(&cluster, &names, 25).await;
    for name in &names[17..] {
        cluster.node(name).serve("echo", |_| std::future::pending());
    }
    assert_eq!(failures(&cluster, &names, 100).await, [&[0; 16][..], &[100; 8]].concat());
    assert_eq!(cluster.node("n0").stats().calls.overloaded, 0);
}

#[tokio::test(start_paused = true)]
async fn abandoned_calls_do_not_prevent_connection_reuse_by_another_caller() {
    let (cluster, names) = cluster_of(20).await;
    for _ in 0..3 {
        let mut calls = JoinSet::new();
        for caller in names[2..].iter().flat_map(|it| vec![cluster.node(it).clone(); 10]) {
            calls.spawn(async move {
                timeout(ROUND_TRIP * 5 / 2, caller.try_call("n0", "echo", "")).await
            });
        }
        calls.join_all().await;
        sleep(ROUND_TRIP * 3).await;
    }
    sleep(Duration::from_secs(3)).await;
    let call = async || cluster.node("n1").try_call("n0", "echo", "").await.expect("it answers");
    call().await;
    let start = Instant::now();
    call().await;
    assert!(start.elapsed() < ROUND_TRIP * 2, "{:?}", start.elapsed());
}
