//! A subscriber gets no message from before its process started.

use std::time::Duration;

use headcount::Node;
use headcount::store::{Changes, Published};
use headcount::testing::Cluster;
use tokio::time::{sleep, timeout};

const SETTLE: Duration = Duration::from_secs(20);

async fn read(messages: &mut Changes<Published>) -> Vec<String> {
    let mut items = Vec::new();
    while let Ok(Some(item)) = timeout(SETTLE, messages.next()).await {
        items.push(match item {
            Published::Message { content, .. } => String::from_utf8_lossy(&content).into_owned(),
            Published::Missed { member, count } => format!("{count} of {member} missed"),
        });
    }
    items
}

#[tokio::test(start_paused = true)]
async fn what_the_first_catch_up_brings_is_missed_and_later_messages_arrive() {
    for is_slow_reader in [false, true] {
        let mut cluster = Cluster::start(2).await;
        let store = cluster.node("n0").store().clone();
        for topic in ["topic", "other", "topic"] {
            store.publish(topic, "old").unwrap();
        }
        sleep(SETTLE).await;
        let node = cluster.add("new", |it| it).await;
        let mut messages = node.store().subscribe("topic");
        let publish = async {
            cluster.until(|| node.is_ready_with_data()).await;
            store.publish("topic", "new").unwrap();
        };
        let pause = if is_slow_reader { SETTLE } else { Duration::ZERO };
        let ((), items) = tokio::join!(publish, async {
            sleep(pause).await;
            read(&mut messages).await
        });
        assert_eq!(items, ["2 of n0 missed", "new"]);

        cluster.cut(["new"], ["n0", "n1"]);
        store.publish("topic", "during the cut").unwrap();
        sleep(SETTLE).await;
        cluster.heal();
        assert_eq!(read(&mut messages).await, ["during the cut"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_cluster_delivers_everything() {
    let mut cluster = Cluster::new(0);
    cluster.add("a", |it| it).await.store().publish("topic", "first").unwrap();
    let mut messages = cluster.add("b", |it| it).await.store().subscribe("topic");
    assert_eq!(read(&mut messages).await, ["first"]);
}

#[tokio::test(start_paused = true)]
async fn a_host_that_has_long_run_alone_counts_as_a_running_cluster() {
    let mut cluster = Cluster::start(1).await;
    let store = cluster.node("n0").store().clone();
    store.publish("topic", "old").unwrap();
    sleep(SETTLE).await;
    let node = cluster.add("new", |it| it).await;
    let mut messages = node.store().subscribe("topic");
    node.ready_with_data().await.unwrap();
    store.publish("topic", "new").unwrap();
    assert_eq!(read(&mut messages).await, ["1 of n0 missed", "new"]);
}

#[tokio::test(start_paused = true)]
async fn a_restarted_seed_that_its_cluster_finds_gets_no_old_message() {
    let mut cluster = Cluster::start(3).await;
    cluster.node("n1").store().publish("topic", "old").unwrap();
    sleep(SETTLE).await;
    cluster.node("n0").leave(SETTLE).await;
    cluster.kill("n0").await;
    let seed = cluster.add("n0", |_| Node::builder("testing").name("n0")).await;
    assert_eq!(read(&mut seed.store().subscribe("topic")).await, ["1 of n1 missed"]);
}
