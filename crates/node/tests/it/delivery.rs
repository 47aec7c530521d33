//! The store at the two ends of a node's life: what it has after the join, and what it hands over
//! before it leaves.

use std::net::SocketAddr;
use std::time::Duration;

use headcount::store::Published;
use headcount::testing::{Cluster, Network};
use headcount::{Node, Status};
use tokio::time::{Instant, sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);

async fn leave(cluster: &Cluster, name: &str) {
    assert!(cluster.node(name).leave(3 * SECOND).await.complete);
    cluster.node(name).shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn a_graceful_leave_delivers_the_last_messages_and_entries() {
    // Writes that fit a datagram, and writes that need a stream.
    for (nodes, bytes) in [(2, 10), (3, 20_000), (12, 10)] {
        let cluster = Cluster::start(nodes).await;
        let store = cluster.node("n0").store();
        let others: Vec<&Node> = cluster.nodes().skip(1).collect();
        let subscribe = |node: &&Node| node.store().subscribe("topic");
        let subscriptions: Vec<_> = others.iter().map(subscribe).collect();
        store.set("key", "hidden").expect("short");
        for number in 0..20 {
            store.publish("topic", vec![number; bytes]).expect("within the limits");
        }
        for number in 0..150 {
            store.map("map", None).put(format!("k{number}"), vec![7; bytes]).expect("short");
        }
        leave(&cluster, "n0").await;
        sleep(5 * SECOND).await;
        for (node, mut subscription) in others.iter().zip(subscriptions) {
            assert_eq!(node.store().map("map", None).entries().len(), 150);
            assert_eq!(node.store().prefix(""), []);
            for number in 0..20 {
                let next = timeout(SECOND, subscription.next()).await.expect("it has arrived");
                let Some(Published::Message { content, .. }) = next else { panic!("{next:?}") };
                assert_eq!(content[0], number);
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_leave_hands_its_entries_over_and_ends_once_the_peers_have_them() {
    for (entries, bytes) in [(5, 500), (300, 500), (100, 30_000)] {
        let (cluster, names) = (Cluster::start(3).await, ["n0", "n1", "n2"]);
        cluster.delay(Duration::from_millis(10), names, names);
        for number in 0..entries {
            let map = cluster.node("n0").store().map("map", None);
            map.put(format!("k{number}"), vec![7; bytes]).expect("short");
        }
        let start = Instant::now();
        assert!(cluster.node("n0").leave(20 * SECOND).await.complete);
        assert!(start.elapsed() < 2 * SECOND, "{entries} entries took {:?}", start.elapsed());
        for peer in cluster.nodes().skip(1) {
            assert_eq!(peer.store().map("map", None).entries().len(), entries);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_leaves_right_after_its_join_delivers_its_writes() {
    let mut cluster = Cluster::start(2).await;
    let mut subscription = cluster.node("n1").store().subscribe("topic");
    let job = cluster.add("job", |builder| builder).await;
    job.ready().await.expect("it runs");
    job.store().publish("topic", "done").expect("short");
    job.store().map("map", None).put("result", "42").expect("short");
    leave(&cluster, "job").await;
    assert!(timeout(SECOND, subscription.next()).await.is_ok());
    assert!(cluster.node("n1").store().map("map", None).get("result").is_some());
}

#[tokio::test(start_paused = true)]
async fn a_silent_peer_delays_a_leave_by_half_its_deadline_at_most() {
    let mut cluster = Cluster::start(3).await;
    cluster.freeze("n2").await;
    let (n0, n1) = (cluster.node("n0"), cluster.node("n1"));
    n0.store().publish("topic", "last").expect("short");
    n0.store().map("map", None).put("k", "v").expect("short");
    let start = Instant::now();
    let announced = async {
        cluster.until(|| n1.member("n0").is_some_and(|it| it.status() == Status::Left)).await;
        start.elapsed()
    };
    let (_, announced) = tokio::join!(n0.leave(SECOND), announced);
    assert!(announced <= SECOND * 55 / 100 && start.elapsed() <= SECOND, "{announced:?}");
    assert!(n1.store().map("map", None).get("k").is_some());
}

#[tokio::test(start_paused = true)]
async fn spread_refresh_and_leave_accept_the_maximum_duration() {
    let cluster = Cluster::start(2).await;
    let node = cluster.node("n0");
    node.store().publish("topic", "last").expect("short");
    let revision = node.store().set("k", "v").expect("short");
    assert!(node.store().spread(revision, Duration::MAX).await.is_empty());
    assert!(node.store().refresh(Duration::MAX).await.is_empty());
    assert!(node.leave(Duration::MAX).await.complete);
}

/// Writes entries of 60 kB.
fn fill(node: &Node, entries: usize) {
    for number in 0..entries {
        node.store().map("map", None).put(format!("k{number}"), vec![7; 60_000]).expect("allowed");
    }
}

async fn entries_when_complete(node: &Node) -> usize {
    timeout(300 * SECOND, node.store().complete()).await.expect("in time").expect("it runs");
    node.store().map("map", None).entries().len()
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_join_takes_long_is_complete_only_with_all_entries() {
    let mut cluster = Cluster::start(2).await;
    fill(cluster.node("n0"), 10);
    let late = cluster.add("late", |builder| builder).await;
    cluster.cut(["late"], ["n0", "n1"]);
    sleep(11 * SECOND).await;
    cluster.heal();
    assert_eq!(entries_when_complete(&late).await, 10);
}

#[tokio::test(start_paused = true)]
async fn new_nodes_do_not_confirm_each_other_during_a_long_transfer() {
    let mut cluster = Cluster::start(1).await;
    fill(cluster.node("n0"), 300);
    let a = cluster.add("a", |builder| builder).await;
    let b = cluster.add("b", |builder| builder).await;
    cluster.delay(SECOND * 4 / 10, ["n0"], ["a", "b"]);
    cluster.delay(SECOND * 4 / 10, ["a", "b"], ["n0"]);
    let start = Instant::now();
    assert_eq!(tokio::join!(entries_when_complete(&a), entries_when_complete(&b)), (300, 300));
    assert!(start.elapsed() > 10 * SECOND, "the transfer was too short to show anything");
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_cut_off_after_its_join_is_not_complete() {
    let mut cluster = Cluster::start(2).await;
    fill(cluster.node("n0"), 10);
    let late = cluster.add("late", |builder| builder).await;
    late.ready().await.expect("it runs");
    cluster.cut(["late"], ["n0", "n1"]);
    assert!(timeout(30 * SECOND, late.store().complete()).await.is_err());
    cluster.heal();
    assert_eq!(entries_when_complete(&late).await, 10);
}

#[tokio::test(start_paused = true)]
async fn a_node_becomes_complete_although_its_peers_never_stop_writing() {
    let mut cluster = Cluster::start(2).await;
    fill(cluster.node("n0"), 10);
    let stores: Vec<_> = cluster.nodes().map(|node| node.store().clone()).collect();
    let late = cluster.add("late", |builder| builder).await;
    let write = async {
        for count in 0..u64::MAX {
            stores.iter().for_each(|it| _ = it.set("count", count.to_string()).expect("short"));
            sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::select! {
        entries = timeout(3 * SECOND, entries_when_complete(&late)) => assert_eq!(entries, Ok(10)),
        () = write => {}
    }
}

fn address(host: u8) -> SocketAddr {
    ([127, 0, 0, host], 7_946).into()
}

async fn start(network: &Network, host: u8, seeds: &[u8]) -> Node {
    let builder = Node::builder("test").name(format!("n{host}"));
    let builder = builder.seeds(seeds.iter().copied().map(address));
    builder.start_on(network.bind(address(host))).await.expect("valid settings")
}

#[tokio::test(start_paused = true)]
async fn if_all_members_are_new_they_are_complete_ten_seconds_after_the_join() {
    let network = Network::new(1);
    let first = start(&network, 1, &[2]).await;
    sleep(20 * SECOND).await;
    let (second, joined) = (start(&network, 2, &[1]).await, Instant::now());
    fill(&second, 3);
    assert_eq!(entries_when_complete(&first).await, 3);
    assert!((10 * SECOND..11 * SECOND).contains(&joined.elapsed()), "{:?}", joined.elapsed());
    assert_eq!(entries_when_complete(&second).await, 3);
    assert!(joined.elapsed() < 11 * SECOND);
}

#[tokio::test(start_paused = true)]
async fn a_node_without_seeds_that_joins_later_waits_for_the_entries() {
    let network = Network::new(1);
    let (first, second) = (start(&network, 1, &[]).await, start(&network, 2, &[]).await);
    fill(&first, 10);
    assert_eq!(entries_when_complete(&second).await, 0);
    assert!(second.join([address(1)], SECOND).await.joined());
    assert_eq!(entries_when_complete(&second).await, 10);
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_peers_have_all_left_becomes_complete() {
    let network = Network::new(1);
    let (first, second) = (start(&network, 1, &[2]).await, start(&network, 2, &[1]).await);
    second.ready().await.expect("it runs");
    first.leave(SECOND).await;
    assert_eq!(entries_when_complete(&second).await, 0);
}

#[tokio::test(start_paused = true)]
async fn datagrams_that_do_not_fit_the_queue_of_the_driver_are_counted() {
    let mut cluster = Cluster::start(5).await;
    cluster.freeze("n0").await;
    let node = cluster.node("n0");
    assert_eq!(node.stats().store_dropped, 0);
    for count in 0..1_000 {
        node.store().set("count", count.to_string()).expect("short");
        sleep(SECOND / 10).await;
    }
    assert!(node.stats().store_dropped > 0);
    timeout(SECOND, cluster.freeze("n0")).await.expect("a frozen node needs no room in its queue");
}

#[tokio::test(start_paused = true)]
async fn datagrams_of_a_burst_that_the_store_cannot_take_are_counted() {
    let mut cluster = Cluster::start(5).await;
    cluster.freeze("n0").await;
    for count in 0..60 {
        for peer in cluster.nodes().skip(1) {
            peer.store().set("count", count.to_string()).expect("short");
        }
        sleep(SECOND / 20).await;
    }
    cluster.thaw("n0");
    sleep(SECOND).await;
    let node = cluster.node("n0");
    assert!(node.stats().store_dropped > 0);
    assert_eq!(node.store().get("n1", "count").expect("it has caught up"), "59");
}

#[tokio::test(start_paused = true)]
async fn nodes_that_start_at_different_virtual_times_agree_on_the_age_of_entries() {
    let mut cluster = Cluster::start(1).await;
    sleep(60 * SECOND).await;
    let late = cluster.add("late", |builder| builder).await;
    cluster.agreement().await;
    late.store().map("map", Some(10 * SECOND)).put("k", "v").expect("short");
    let map = cluster.node("n0").store().map("map", Some(10 * SECOND));
    sleep(9 * SECOND).await;
    assert!(map.get("k").is_some());
    sleep(2 * SECOND).await;
    assert!(map.get("k").is_none());
}
