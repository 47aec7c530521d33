//! One call to several members.

use std::task::{Context, Waker};
use std::time::Duration;

use headcount::testing::Cluster;
use headcount::{CallError, CallFailure, NodeError};
use tokio::time::{Instant, sleep};

#[tokio::test(start_paused = true)]
async fn call_all_returns_when_the_slowest_member_has_answered() {
    let cluster = Cluster::start(5).await;
    for node in cluster.nodes() {
        let name = node.name().to_owned();
        node.serve("name", move |_| {
            let name = name.clone();
            async move {
                sleep(Duration::from_secs(1)).await;
                name.into()
            }
        });
    }
    let (caller, began) = (cluster.node("n0").clone(), Instant::now());
    // In a task, because the future must be `Send`. Each member is named twice.
    let call = tokio::spawn(async move {
        let members = caller.members();
        caller.call_all(members.live().chain(members.serving()), "name", "", Duration::MAX).await
    });
    let results = call.await.expect("no panic");
    assert!(began.elapsed() < Duration::from_millis(1_100), "{:?}", began.elapsed());
    assert_eq!(results.len(), 5);
    for (name, result) in results {
        assert_eq!(result.expect("an answer"), name.as_str());
    }
}

#[tokio::test(start_paused = true)]
async fn each_member_has_its_own_result_at_the_deadline() {
    let mut cluster = Cluster::start(5).await;
    cluster.node("n0").serve("work", |_| std::future::pending());
    cluster.node("n1").serve("work", |body| async { body });
    cluster.node("n2").serve("work", |_| std::future::pending());
    let (caller, deadline) = (cluster.node("n0").clone(), Duration::from_secs(2));
    let members = caller.members();
    cluster.kill("n4").await;

    let began = Instant::now();
    let results = caller.call_all(&members, "work", "done", deadline).await;
    assert_eq!(began.elapsed(), deadline);
    let results: Vec<_> = results.into_values().collect();
    assert!(
        matches!(
            &results[..],
            [
                Err(CallError::Node(NodeError::NoAnswer { .. })),
                Ok(answer),
                Err(CallError::Node(NodeError::NoAnswer { .. })),
                Err(CallError::Service { failure: CallFailure::UnknownService, .. }),
                Err(CallError::Node(NodeError::NoAnswer { .. })),
            ] if answer == "done"
        ),
        "{results:?}"
    );
    assert!(caller.call_all([], "work", "", deadline).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn call_all_works_on_a_thread_outside_tokio() {
    let cluster = Cluster::start(2).await;
    cluster.nodes().for_each(|node| node.serve("echo", async |body| body));
    let node = cluster.node("n0").clone();
    let mut call = Box::pin(async move {
        node.call_all(&node.members(), "echo", "", Duration::from_secs(1)).await
    });
    let poll = || call.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending();
    assert!(std::thread::scope(|threads| threads.spawn(poll).join()).expect("no panic"));
    assert_eq!(call.await.values().flatten().count(), 2);
}

#[tokio::test(start_paused = true)]
async fn call_each_yields_the_answers_before_a_stalled_member_times_out() {
    let mut cluster = Cluster::start(3).await;
    cluster.nodes().for_each(|node| node.serve("echo", async |body| body));
    cluster.freeze("n0").await;
    let (caller, began) = (cluster.node("n2"), Instant::now());
    let mut results = caller.call_each(&caller.members(), "echo", "", Duration::from_secs(2));
    let mut seen = Vec::new();
    while let Some((name, result)) = results.next().await {
        seen.push(format!("{name} {} {}", result.is_ok(), began.elapsed().as_secs()));
    }
    assert_eq!(seen, ["n2 true 0", "n1 true 0", "n0 false 2"]);
}

#[tokio::test(start_paused = true)]
async fn the_remaining_calls_go_on_after_call_each_but_not_after_call_all() {
    let cluster = Cluster::start(2).await;
    let (caller, deadline) = (cluster.node("n0"), Duration::from_secs(2));
    let (sender, mut received) = tokio::sync::mpsc::unbounded_channel();
    cluster.node("n1").serve("put", move |body| {
        sender.send(body.clone()).expect("the test runs");
        async { body }
    });
    cluster.delay(Duration::from_millis(100), ["n0"], ["n1"]);
    let members = caller.members();
    let all = caller.call_all(&members, "put", "all", deadline);
    tokio::time::timeout(Duration::from_millis(10), all).await.expect_err("it still connects");
    drop(caller.call_each(&members, "put", "each", deadline));
    sleep(deadline).await;
    assert_eq!(received.try_recv().expect("one call has arrived"), "each");
    assert!(received.is_empty());
}

#[tokio::test(start_paused = true)]
async fn call_each_does_not_keep_its_node_running() {
    let cluster = Cluster::start(2).await;
    cluster.nodes().for_each(|node| node.serve("stuck", |_| std::future::pending()));
    let caller = cluster.node("n0");
    let mut results = caller.call_each(&caller.members(), "stuck", "", Duration::MAX);
    drop(cluster);
    for _ in 0..2 {
        let result = results.next().await;
        assert!(
            matches!(result, Some((_, Err(CallError::Node(NodeError::Stopped))))),
            "{result:?}"
        );
    }
    assert!(results.next().await.is_none());
}
