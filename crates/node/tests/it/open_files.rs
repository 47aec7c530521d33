//! Calls in flight grow with the limit of open files, but only as far as the peer has room.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use headcount::Node;
use headcount::transport::Udp;
use rustix::process::{Resource, getrlimit, setrlimit};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::calls::Counted;

/// Makes 300 calls at a time, until `is_enough` accepts the finished calls and the most that have run
/// at once. Returns the latter.
async fn most_at_once(caller: &Node, callee: &Node, is_enough: fn(usize, usize) -> bool) -> usize {
    let counts: Arc<[AtomicUsize; 2]> = Arc::default();
    let counted = Arc::clone(&counts);
    callee.serve("slow", move |body| {
        let counts = Arc::clone(&counted);
        async move {
            let [running, most] = &*counts;
            most.fetch_max(running.fetch_add(1, Ordering::Relaxed) + 1, Ordering::Relaxed);
            sleep(Duration::from_millis(500)).await;
            running.fetch_sub(1, Ordering::Relaxed);
            body
        }
    });

    let (mut calls, mut finished) = (JoinSet::new(), 0);
    while !is_enough(finished, counts[1].load(Ordering::Relaxed)) {
        while calls.len() < 300 {
            let (caller, callee) = (caller.clone(), callee.name().to_owned());
            calls.spawn(async move { caller.try_call(&callee, "slow", "").await });
        }
        calls.join_next().await.expect("a call").expect("no panic").expect("an answer");
        finished += 1;
    }
    counts[1].load(Ordering::Relaxed)
}

#[tokio::test]
async fn more_calls_run_at_once_only_at_a_peer_that_has_more_slots() {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.current.map(|files| files.max(4_096));
    setrlimit(Resource::Nofile, limit).expect("the hard limit allows 4,096 open files");

    let builder = |name: &str| Node::builder("open files").name(name).bind("127.0.0.1:0");
    let caller = builder("caller").start().await.unwrap();
    let large = builder("large").seeds([caller.address()]).start().await.unwrap();
    // A transport of the application has the least capacity.
    let transport = Counted(Udp::bind(([127, 0, 0, 1], 0).into()).await.unwrap(), Arc::default());
    let small = builder("small").seeds([caller.address()]).start_on(transport).await.unwrap();
    caller.wait_for(3).await.unwrap();

    let both = async {
        most_at_once(&caller, &large, |_, most| most > 200).await;
        most_at_once(&caller, &small, |finished, _| finished > 500).await
    };
    assert!(timeout(Duration::from_secs(60), both).await.unwrap() <= 128);
    assert_eq!(small.stats().calls.refused, 0);
}
