//! In a calm cluster, a single change reaches every application without waiting for a timer.

use std::time::Duration;

use headcount::testing::Cluster;
use headcount::{Event, Member, Serving, Status};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

const NODES: usize = 20;

/// Half of the 40 ms for which batched gossip waits. A hop of the in-memory network takes 1 ms.
const DELAY_MAX: Duration = Duration::from_millis(20);

/// Makes a change, and checks how soon all other nodes show it in an event and in their snapshots.
async fn assert_spreads_at_once(
    name: &'static str,
    change: impl AsyncFnOnce(&mut Cluster),
    is_changed: fn(&Member) -> bool,
) {
    let mut cluster = Cluster::start(NODES).await;
    sleep(Duration::from_secs(10)).await;
    let (start, mut readers) = (Instant::now(), JoinSet::new());
    for node in cluster.nodes().filter(|node| node.name() != name) {
        let (node, mut events) = (node.clone(), node.events());
        let shows_change = move |event: Event| {
            event.member().is_some_and(|it| it.name().as_str() == name && is_changed(it))
        };
        readers.spawn(async move {
            while !shows_change(events.next().await.expect("the node runs")) {}
            assert!(node.members().get(name).is_some_and(is_changed));
            start.elapsed()
        });
    }
    change(&mut cluster).await;
    let delays = timeout(Duration::from_secs(10), readers.join_all()).await.expect("all know");
    assert!(delays.iter().all(|delay| *delay <= DELAY_MAX), "{delays:?}");
}

#[tokio::test(start_paused = true)]
async fn a_tag_change_spreads_at_once() {
    let tag = async |it: &mut Cluster| it.node("n7").set_tag("role", "db").await.expect("it fits");
    assert_spreads_at_once("n7", tag, |member| {
        member.tags().get("role").is_some_and(|it| it == "db")
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_drain_spreads_at_once() {
    let drain = async |it: &mut Cluster| {
        it.node("n7").set_serving(Serving::Draining).await.expect("the node runs");
    };
    assert_spreads_at_once("n7", drain, |member| member.serving() == Serving::Draining).await;
}

#[tokio::test(start_paused = true)]
async fn a_leave_spreads_at_once() {
    let leave = async |it: &mut Cluster| {
        assert!(it.node("n7").leave(Duration::from_secs(5)).await.complete);
    };
    assert_spreads_at_once("n7", leave, |member| member.status() == Status::Left).await;
}

#[tokio::test(start_paused = true)]
async fn a_join_spreads_at_once() {
    let join = async |it: &mut Cluster| _ = it.add("new", |builder| builder).await;
    assert_spreads_at_once("new", join, Member::is_serving).await;
}
