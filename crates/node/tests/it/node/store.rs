//! Keys that members write for all others.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use headcount::store::{Batch, Change, EntryChange, Published};
use headcount::testing::Cluster;
use headcount::{Name, Node};

use super::harness::{self, LONG_PERIOD, with_timeout};
use super::in_memory::{cluster, start};
use crate::transports::{TRANSPORT, Transport};

/// Waits until `node` reads this value. `None`: no value.
async fn reads(node: &Node, member: &str, key: &str, value: Option<&str>) {
    let mut changes = node.store().watch(key);
    with_timeout(async {
        while node.store().get(member, key).as_deref() != value.map(str::as_bytes) {
            changes.next().await.expect("the node runs");
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn all_members_read_what_one_writes() {
    let sockets = Transport::UdpAndTcp(LONG_PERIOD);
    let nodes = TRANSPORT.scope(sockets, harness::cluster(&["a", "b", "c", "d"])).await;
    nodes[0].store().set("role", "leader").expect("short");
    let large = "x".repeat(60_000);
    nodes[1].store().set("large", large.clone()).expect("allowed");
    for node in &nodes {
        reads(node, "a", "role", Some("leader")).await;
        reads(node, "b", "large", Some(&large)).await;
    }
    nodes[0].store().delete("role").expect("short");
    for node in &nodes {
        reads(node, "a", "role", None).await;
    }
    let keys = nodes[2].store().prefix("");
    assert_eq!(
        keys.iter().map(|(member, key, _)| format!("{member} {key}")).collect::<Vec<_>>(),
        ["b large"]
    );
}

#[tokio::test(start_paused = true)]
async fn a_newcomer_gets_all_keys_and_a_restarted_member_has_none() {
    let nodes = cluster(&["a", "b"]).await;
    for index in 0..500 {
        nodes[0].store().set(format!("k{index}"), "v".repeat(100)).expect("allowed");
    }
    let late = start("late", &[&nodes[0]]).await;
    reads(&late, "a", "k499", Some(&"v".repeat(100))).await;
    assert_eq!(late.store().prefix("k").len(), 500);

    nodes[0].shutdown().await;
    let again = start("a", &[&nodes[1]]).await;
    reads(&late, "a", "k499", None).await;
    again.store().set("new", "life").expect("short");
    reads(&late, "a", "new", Some("life")).await;
    assert_eq!(late.store().prefix("").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_reader_sees_a_batch_at_once_and_keys_that_expire() {
    let nodes = cluster(&["a", "b"]).await;
    let mut changes = nodes[1].store().watch("job/");
    let mut batch = Batch::default();
    batch.set("job/1", "x").set_for("job/2", "y", Duration::from_millis(300)).set("other", "z");
    nodes[0].store().write(batch).expect("short");
    let mut seen = Vec::new();
    with_timeout(async {
        while seen.len() < 3 {
            seen.push(match changes.next().await.expect("the node runs") {
                Change::Set { key, value, .. } => format!("{key}={}", value.escape_ascii()),
                Change::Deleted { key, .. } => format!("{key} deleted"),
                change => panic!("{change:?}"),
            });
            if seen.len() == 2 {
                assert!(nodes[1].store().get("a", "other").is_some());
            }
        }
    })
    .await;
    assert_eq!(seen, ["job/1=x", "job/2=y", "job/2 deleted"]);
    nodes[1].shutdown().await;
    assert_eq!(with_timeout(changes.next()).await, None);
    assert!(nodes[0].store().set("", "x").is_err());
}

#[tokio::test(start_paused = true)]
async fn a_newcomer_is_complete_once_it_has_what_others_have() {
    let nodes = cluster(&["a", "b", "c"]).await;
    with_timeout(nodes[0].store().complete()).await.expect("it runs");
    (0..500).for_each(|key| drop(nodes[1].store().set(format!("k{key}"), vec![7; 1_000])));
    let revision = nodes[1].store().set("last", "one").expect("short");
    let missing = nodes[1].store().spread(revision, Duration::from_secs(20)).await;
    assert!(missing.is_empty(), "{missing:?}");
    assert!(nodes.iter().all(|node| node.store().get("b", "last").is_some()));
    let late = start("late", &[&nodes[0]]).await;
    with_timeout(late.store().complete()).await.expect("it runs");
    assert_eq!(late.store().prefix("").len(), 501);
}

#[tokio::test(start_paused = true)]
async fn a_write_reports_the_members_that_have_not_confirmed_it() {
    let cluster = Cluster::start(3).await;
    cluster.cut(["n2"], ["n0", "n1"]);
    let store = cluster.node("n0").store();
    let revision = store.set("k", "v").expect("short");
    let missing = store.spread(revision, Duration::from_millis(300)).await;
    assert_eq!(missing.iter().map(Name::as_str).collect::<Vec<_>>(), ["n2"]);
}

#[tokio::test(start_paused = true)]
async fn entries_of_a_shared_map_outlive_their_writer() {
    let nodes = cluster(&["a", "b", "c"]).await;
    let maps = nodes.iter().map(|node| node.store().map("silences", None)).collect::<Vec<_>>();
    let mut changes = maps[2].watch();
    maps[0].put("disk-full", "ops").expect("short");
    let set =
        |value: &'static str| EntryChange::Set { key: "disk-full".into(), value: value.into() };
    assert_eq!(with_timeout(changes.next()).await, Some(set("ops")));
    nodes[0].shutdown().await;
    let later = |old: Option<&Bytes>| old.map(|old| [old, &b", dev"[..]].concat().into());
    maps[2].update("disk-full", later).expect("short");
    let mut changes = maps[1].watch();
    with_timeout(async { while changes.next().await != Some(set("ops, dev")) {} }).await;
    let long_ago = SystemTime::now() - Duration::from_secs(3_600);
    assert_eq!(maps[1].put_at(long_ago, "disk-full", "old"), Ok(false));
    maps[1].delete("disk-full").expect("short");
    assert_eq!(maps[1].entries(), []);
}

#[tokio::test(start_paused = true)]
async fn all_subscribers_get_a_message() {
    let nodes = cluster(&["a", "b", "c"]).await;
    let mut readers: Vec<_> = nodes.iter().map(|node| node.store().subscribe("deploy")).collect();
    nodes[1].store().publish("deploy", "v2").expect("short");
    for reader in &mut readers {
        let message = with_timeout(reader.next()).await.expect("the node runs");
        let expected = |member: &Name| member.as_str() == "b";
        assert!(matches!(message, Published::Message { member, .. } if expected(&member)));
    }
}

#[tokio::test(start_paused = true)]
async fn both_sides_of_a_partition_have_all_keys_after_it() {
    let cluster = Cluster::start(5).await;
    cluster.cut(["n0", "n1"], ["n2", "n3", "n4"]);
    cluster.node("n0").store().set("left", "1").expect("short");
    cluster.node("n2").store().set("right", "1").expect("short");
    let reads =
        |node: &str, member: &str, key: &str| cluster.node(node).store().get(member, key).is_some();
    cluster.until(|| reads("n1", "n0", "left") && reads("n4", "n2", "right")).await;
    assert!(!reads("n4", "n0", "left") && !reads("n1", "n2", "right"));
    cluster.heal();
    let all = ["n0", "n1", "n2", "n3", "n4"];
    cluster
        .until(|| all.iter().all(|it| reads(it, "n0", "left") && reads(it, "n2", "right")))
        .await;
}
