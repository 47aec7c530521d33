//! A write at the end of a node's life is delivered, refused, or reported as undelivered.

use std::time::Duration;

use headcount::store::{Batch, Error};
use headcount::testing::Cluster;
use headcount::{Leave, Status};
use tokio::time::{Instant, sleep};

const PERIOD: Duration = Duration::from_secs(1);

async fn with_old_key(nodes: usize) -> Cluster {
    let cluster = Cluster::start(nodes).await;
    cluster.node("n0").store().set("position", "earlier").expect("short");
    sleep(15 * PERIOD).await;
    cluster
}

/// Lets n0 leave, and measures the time until n1 knows.
async fn timed_leave(cluster: &Cluster) -> (Leave, Duration) {
    let start = Instant::now();
    let announced = async {
        let has_left =
            || cluster.node("n1").member("n0").is_some_and(|it| it.status() == Status::Left);
        cluster.until(has_left).await;
        start.elapsed()
    };
    tokio::join!(cluster.node("n0").leave(20 * PERIOD), announced)
}

#[tokio::test(start_paused = true)]
async fn a_key_written_just_before_the_leave_reaches_every_peer() {
    for (nodes, bytes) in [(3, 5), (12, 5), (12, 20_000)] {
        let cluster = with_old_key(nodes).await;
        cluster.node("n0").store().set("position", vec![7; bytes]).expect("short");
        assert!(cluster.node("n0").leave(3 * PERIOD).await.writes_delivered);
        for peer in cluster.nodes() {
            let keys = peer.store().member("n0").expect("known").keys;
            assert_eq!(keys.get("position").map(|value| value.len()), Some(bytes));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_peer_delays_a_leave_by_one_period_and_only_for_a_recent_key() {
    for (value, delay) in [("earlier", Duration::ZERO), ("final", PERIOD)] {
        let mut cluster = with_old_key(3).await;
        cluster.freeze("n2").await;
        cluster.node("n0").store().set("position", value).expect("short");
        let (leave, time) = timed_leave(&cluster).await;
        assert!((delay..delay + PERIOD / 10).contains(&time), "{value}: {time:?}");
        assert_eq!(leave.writes_delivered, delay.is_zero());
    }
}

#[tokio::test(start_paused = true)]
async fn a_leave_does_not_wait_for_a_suspect_to_confirm_a_key() {
    let mut cluster = with_old_key(3).await;
    cluster.freeze("n2").await;
    let node = cluster.node("n0");
    cluster.until(|| node.member("n2").is_some_and(|it| it.status() == Status::Suspect)).await;
    node.store().set("position", "final").expect("short");
    let (leave, time) = timed_leave(&cluster).await;
    assert!(time < PERIOD / 10, "{time:?}");
    assert!(!leave.writes_delivered);
}

#[tokio::test(start_paused = true)]
async fn a_key_written_in_isolation_is_reported_as_undelivered() {
    let cluster = with_old_key(3).await;
    cluster.cut(["n0"], ["n1", "n2"]);
    cluster.node("n0").store().set("position", "final").expect("short");
    sleep(60 * PERIOD).await;
    assert!(!cluster.node("n0").leave(3 * PERIOD).await.writes_delivered);
}

#[tokio::test(start_paused = true)]
async fn a_stopped_node_refuses_every_write() {
    let cluster = with_old_key(2).await;
    cluster.node("n0").shutdown().await;
    let store = cluster.node("n0").store();
    let errors = [
        store.set("position", "final").err(),
        store.delete("position").err(),
        store.write_if("other", None, Batch::default()).err(),
        store.publish("topic", "text").err(),
        store.map("map", None).put("key", "value").err(),
        store.map("map", None).delete("key").err(),
    ];
    assert_eq!(errors, [const { Some(Error::Stopped) }; 6]);
    assert_eq!(store.get("n0", "position").expect("still readable"), "earlier");
}
