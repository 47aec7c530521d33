//! `may_have_run` is false if nothing was sent, and only then.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use headcount::testing::Cluster;
use headcount::{CallError, NodeError, Status};
use tokio::task::JoinSet;
use tokio::time::sleep;

const SECOND: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn a_call_whose_deadline_passes_while_it_connects_never_runs() {
    let cluster = Cluster::start(2).await;
    let runs = Arc::new(Mutex::new(0));
    let counted = Arc::clone(&runs);
    cluster.node("n1").serve("pay", move |body| {
        *counted.lock().unwrap() += 1;
        async { body }
    });
    cluster.cut(["n0"], ["n1"]);
    let error = cluster.node("n0").try_call_within("n1", "pay", "", SECOND / 2).await.unwrap_err();
    assert!(matches!(error, CallError::Node(NodeError::NoAnswer { .. })), "{error}");
    assert!(!error.may_have_run(), "{error}");
    cluster.heal();
    sleep(SECOND * 5).await;
    assert_eq!(*runs.lock().unwrap(), 0);
}

#[tokio::test(start_paused = true)]
async fn when_a_member_fails_only_the_calls_already_sent_may_have_run() {
    let cluster = Cluster::start(3).await;
    cluster.node("n1").serve("stuck", |_| std::future::pending());
    let mut calls = JoinSet::new();
    for caller in std::iter::repeat_n(cluster.node("n0").clone(), 200) {
        calls.spawn(async move { caller.try_call("n1", "stuck", "").await.unwrap_err() });
    }
    sleep(SECOND / 2).await;
    cluster.cut(["n1"], ["n0", "n2"]);
    let errors = calls.join_all().await;
    assert_eq!(cluster.node("n0").member("n1").unwrap().status(), Status::Failed);
    assert!(errors.iter().all(|error| error.to_string().contains("declared failed")));
    assert_eq!(errors.iter().filter(|error| error.may_have_run()).count(), 128);
}

/// Deadlines of up to 3 ms end at about the time at which a connection takes the request.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn no_call_runs_that_was_reported_as_unsent_on_another_thread() {
    let mut cluster = Cluster::new(0);
    for name in ["caller", "server"] {
        cluster.add(name, |it| it.detection_time(SECOND * 25)).await;
    }
    cluster.agreement().await;
    let ran = Arc::new(Mutex::new(BTreeSet::new()));
    let record = Arc::clone(&ran);
    cluster.node("server").serve("pay", move |body| {
        record.lock().unwrap().insert(body.clone());
        async { body }
    });
    let mut callers = JoinSet::new();
    for task in 0..16 {
        let caller = cluster.node("caller").clone();
        callers.spawn(async move {
            let mut unsent = Vec::new();
            for number in 0..100 {
                let body = Bytes::from(format!("{task} {number}"));
                let deadline = Duration::from_millis(number % 4);
                let result = caller.try_call_within("server", "pay", body.clone(), deadline).await;
                let is_unsent =
                    matches!(result, Err(CallError::Node(error)) if !error.may_have_run());
                unsent.extend(is_unsent.then_some(body));
            }
            unsent
        });
    }
    let unsent: BTreeSet<Bytes> = callers.join_all().await.into_iter().flatten().collect();
    // A graceful leave waits until no more calls arrive.
    cluster.node("server").leave(SECOND * 10).await;
    assert!(!unsent.is_empty());
    assert_eq!(ran.lock().unwrap().intersection(&unsent).next(), None);
}
