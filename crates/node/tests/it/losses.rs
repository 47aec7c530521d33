//! The stream of a node's keys hides no loss.

use std::time::Duration;

use headcount::ownership::OwnershipChanges;
use headcount::testing::Cluster;
use headcount::{Builder, Member, Node, Serving, Status};
use tokio::time::{Instant, sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);
const SETTLE: Duration = Duration::from_secs(60);
const KEYS: usize = 64;

pub(crate) fn is_worker(member: &Member) -> bool {
    member.tags().get("role").is_some_and(|role| role == "worker")
}

/// Workers that have long been in contact, and the first of them.
async fn workers(names: &[&str], configure: impl Fn(Builder) -> Builder) -> (Cluster, Node) {
    let mut cluster = Cluster::new(1);
    for name in names {
        cluster.add(name, |it| configure(it.tag("role", "worker"))).await;
    }
    sleep(SETTLE).await;
    let node = cluster.node(names[0]).clone();
    (cluster, node)
}

fn share(node: &Node) -> usize {
    (0..KEYS).filter(|key| node.owns(key.to_string(), is_worker)).count()
}

/// The time and the number of keys of each item of the next minute.
async fn timed_items(changes: &mut OwnershipChanges) -> Vec<(Instant, usize)> {
    let mut items = Vec::new();
    let read = async {
        while let Some(it) = changes.next().await {
            items.push((Instant::now(), (0..KEYS).filter(|key| it.owns(key.to_string())).count()));
        }
    };
    let _ = timeout(SETTLE, read).await;
    items
}

async fn items(changes: &mut OwnershipChanges) -> Vec<usize> {
    timed_items(changes).await.into_iter().map(|(_, keys)| keys).collect()
}

/// A stream whose first item has been read.
async fn begun(mut changes: OwnershipChanges) -> OwnershipChanges {
    changes.next().await;
    changes
}

#[tokio::test(start_paused = true)]
async fn a_doubt_that_the_reader_has_missed_takes_all_keys() {
    let (mut cluster, node) = workers(&["a", "b"], |it| it).await;
    let mut changes = begun(node.watch_ownership(is_worker)).await;
    let mut going_on = begun(node.watch_ownership(is_worker).go_on_alone_after(SETTLE)).await;
    cluster.freeze("b").await;
    cluster.until(|| node.doubt().is_some()).await;
    cluster.thaw("b");
    sleep(SETTLE).await;
    assert_eq!(items(&mut changes).await, [0, share(&node)]);
    assert_eq!(items(&mut going_on).await, [0, share(&node)]);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_gone_on_alone_loses_all_keys_at_its_next_contact() {
    let (mut cluster, node) = workers(&["a", "b"], |it| it).await;
    let mut changes = node.watch_ownership(is_worker).go_on_alone_after(Duration::ZERO);
    changes.next().await;
    cluster.freeze("b").await;
    assert_eq!(items(&mut changes).await[..2], [0, KEYS]);
    cluster.thaw("b");
    assert_eq!(items(&mut changes).await[0], 0);
}

#[tokio::test(start_paused = true)]
async fn a_lost_quorum_takes_all_keys_and_the_majority_loses_them_once_at_the_heal() {
    let names = ["a", "b", "c", "d", "e"];
    let (cluster, minority) = workers(&names, |it| it.voters(names)).await;
    let majority = cluster.node("e");
    let mut lost = begun(minority.watch_ownership(is_worker).require_quorum()).await;
    let mut kept = begun(majority.watch_ownership(is_worker).require_quorum()).await;
    cluster.cut(["a", "b"], ["c", "d", "e"]);
    assert!(!items(&mut kept).await.contains(&0));
    cluster.heal();
    let counts = items(&mut kept).await;
    assert_eq!(counts.iter().filter(|keys| **keys == 0).count(), 1, "{counts:?}");
    assert_eq!(items(&mut lost).await, [0, share(&minority)]);
}

#[tokio::test(start_paused = true)]
async fn an_own_drain_takes_all_keys_and_that_of_a_peer_none() {
    let (cluster, node) = workers(&["a", "b"], |it| it).await;
    let mut changes = begun(node.watch_ownership(is_worker)).await;
    for (name, expected) in [("a", vec![0, share(&node)]), ("b", vec![share(&node)])] {
        for serving in [Serving::Draining, Serving::Serving] {
            cluster.node(name).set_serving(serving).await.unwrap();
            sleep(SECOND * 5).await;
        }
        assert_eq!(items(&mut changes).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn missed_events_take_all_keys() {
    let (cluster, node) = workers(&["a", "b"], |it| it.event_buffer(16)).await;
    let mut changes = begun(node.watch_ownership(is_worker)).await;
    for number in 0..20 {
        cluster.node("b").set_tag("number", number.to_string()).await.unwrap();
        sleep(SECOND * 2).await;
    }
    assert_eq!(items(&mut changes).await, [0, share(&node)]);
}

#[tokio::test(start_paused = true)]
async fn a_member_that_came_and_went_takes_only_its_own_keys() {
    let (mut cluster, node) = workers(&["a", "b"], |it| it).await;
    let mut changes = begun(node.watch_ownership(is_worker)).await;
    let guest = cluster.add("c", |it| it.tag("role", "worker")).await;
    sleep(SETTLE).await;
    let kept = share(&node);
    guest.leave(SECOND).await;
    sleep(SETTLE).await;
    assert!(0 < kept && kept < share(&node));
    assert_eq!(items(&mut changes).await, [kept, share(&node)]);
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_may_have_gone_on_alone_takes_all_keys_when_it_returns() {
    for (away_s, restarts, is_lost) in [(40, false, true), (10, false, false), (40, true, false)] {
        let (mut cluster, node) = workers(&["a", "b", "c"], |it| it).await;
        let changes = node.watch_ownership(is_worker).go_on_alone_after(SECOND * 30);
        let mut changes = begun(changes).await;
        cluster.freeze("c").await;
        sleep(SECOND * away_s).await;
        if restarts {
            cluster.cut(["c"], ["a", "b"]);
        }
        cluster.thaw("c");
        if restarts {
            cluster.kill("c").await;
            cluster.heal();
            cluster.add("c", |it| it.tag("role", "worker")).await;
        }
        sleep(SETTLE).await;
        assert_eq!(items(&mut changes).await.contains(&0), is_lost, "{away_s} {restarts}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_has_gone_on_alone_takes_all_keys_even_if_it_returns_draining() {
    let (cluster, node) = workers(&["a", "b", "c"], |it| it).await;
    let mut changes = node.watch_ownership(is_worker).go_on_alone_after(SECOND * 10);
    cluster.cut(["c"], ["a", "b"]);
    items(&mut changes).await;
    cluster.node("c").set_serving(Serving::Draining).await.unwrap();
    cluster.heal();
    assert_eq!(items(&mut changes).await, [0, share(&node)]);
}

#[tokio::test(start_paused = true)]
async fn both_sides_of_a_partition_lose_all_keys_a_detection_time_after_it_heals() {
    let (cluster, a) = workers(&["a", "b", "c", "d"], |it| it).await;
    let [mut one, mut other] = [&a, cluster.node("d")].map(|it| it.watch_ownership(is_worker));
    cluster.cut(["a", "b"], ["c", "d"]);
    tokio::join!(items(&mut one), items(&mut other));
    cluster.heal();
    let is_alive =
        |of: &str, name| cluster.node(of).member(name).unwrap().status() == Status::Alive;
    let taken_back = async |name, of| {
        cluster.until(|| is_alive(of, name)).await;
        Instant::now()
    };
    let (one, other, a_at, d_at) = tokio::join!(
        timed_items(&mut one),
        timed_items(&mut other),
        taken_back("a", "d"),
        taken_back("d", "a")
    );
    for (name, items, back_at) in [("a", one, a_at), ("d", other, d_at)] {
        let &[.., (lost_at, 0), (_, keys)] = &items[..] else { panic!("{items:?}") };
        assert_eq!(keys, share(cluster.node(name)));
        assert!((back_at + SECOND * 3..back_at + SECOND * 7).contains(&lost_at), "{name}");
    }
}
