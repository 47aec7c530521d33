//! Which bans and parameters win when nodes meet.

use std::fs;

use headcount::config::Detector;
use headcount::testing::Cluster;
use serde_json::json;
use tokio::time::sleep;

use super::{DAY, SECOND, SETTLE, bans, names};

#[tokio::test(start_paused = true)]
async fn a_file_without_parameters_brings_its_bans_and_leaves_the_parameters_alone() {
    for (epoch, is_first) in [(2_000_000_000, false), (7, false), (7, true)] {
        let (mut cluster, folder) = (Cluster::new(0), tempfile::tempdir().expect("a folder"));
        let path = folder.path().join("state");
        let file = json!({
            "version": 1, "cluster": "testing", "name": "old", "generation": 1, "peers": [], "epoch": epoch,
            "bans": [{ "name": "x", "until_ms": u64::MAX, "reason": "" }],
        });
        fs::write(&path, file.to_string()).expect("written");
        if !is_first {
            let node = cluster.add("a", |it| it).await;
            node.set_parameters(Detector::Observers, SECOND * 7).await.expect("in range");
        }
        cluster.add("old", |it| it.state_file(&path).detection_time(SECOND * 9)).await;
        cluster.add("b", |it| it).await;
        sleep(SETTLE).await;
        for node in cluster.nodes() {
            assert_eq!(bans(node), names(["x"]));
            assert_eq!(node.parameters().detection_time, SECOND * if is_first { 9 } else { 7 });
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_lifted_ban_stays_lifted_if_any_returning_member_remembers_that() {
    for order in [["a", "b"], ["b", "a"]] {
        let (mut cluster, folder) = (Cluster::new(0), tempfile::tempdir().expect("a folder"));
        for name in ["a", "b"] {
            cluster.add(name, |it| it.state_file(folder.path().join(name))).await;
        }
        cluster.node("a").evict("x", DAY, "").await.expect("there is room");
        sleep(SETTLE).await;
        cluster.kill("a").await;
        assert!(cluster.node("b").unban("x").await.expect("it runs"));
        cluster.kill("b").await;
        for name in order {
            cluster.add(name, |it| it.state_file(folder.path().join(name))).await;
            sleep(SETTLE).await;
        }
        cluster.nodes().for_each(|node| assert_eq!(bans(node), names([])));
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_evicts_itself_keeps_that_ban_through_a_join() {
    let cluster = Cluster::start(3).await;
    let node = cluster.node("n0");
    node.evict("n0", DAY, "").await.expect("there is room");
    let _ = node.join([cluster.node("n1").address()], SECOND).await;
    sleep(SETTLE).await;
    cluster.nodes().for_each(|node| assert_eq!(bans(node), names(["n0"]), "{}", node.name()));
}

#[tokio::test(start_paused = true)]
async fn eighty_bans_of_two_sides_merge_although_a_command_stops_at_sixty_four() {
    let cluster = Cluster::start(4).await;
    cluster.cut(["n0", "n1"], ["n2", "n3"]);
    for number in 0..80 {
        let node = cluster.node(["n0", "n2"][number % 2]);
        node.evict(&format!("x{number}"), DAY, "").await.expect("there is room");
    }
    sleep(SETTLE).await;
    cluster.heal();
    sleep(SETTLE).await;
    cluster.nodes().for_each(|node| assert_eq!(bans(node).len(), 80));
    assert!(cluster.node("n1").evict("y", DAY, "").await.is_err());
}

#[tokio::test(start_paused = true)]
async fn if_two_sides_evict_each_other_both_bans_hold_until_they_are_lifted() {
    let cluster = Cluster::start(4).await;
    cluster.cut(["n0", "n1"], ["n2", "n3"]);
    cluster.node("n1").evict("n3", DAY, "").await.expect("there is room");
    cluster.node("n3").evict("n1", DAY, "").await.expect("there is room");
    sleep(SETTLE).await;
    cluster.heal();
    sleep(SETTLE).await;
    cluster.nodes().for_each(|node| assert_eq!(bans(node), names(["n1", "n3"]), "{}", node.name()));
    assert!(cluster.node("n0").unban("n1").await.expect("it runs"));
    assert!(cluster.node("n2").unban("n3").await.expect("it runs"));
    sleep(SETTLE).await;
    cluster.nodes().for_each(|node| assert_eq!(node.members().live_len(), 4, "{}", node.name()));
}

#[tokio::test(start_paused = true)]
async fn a_banned_seed_that_knows_no_members_does_not_make_a_newcomer_ready() {
    let mut cluster = Cluster::new(0);
    let seed = cluster.add("seed", |it| it).await;
    seed.evict("seed", SECOND * 10, "").await.expect("there is room");
    let newcomer = cluster.add("newcomer", |it| it).await;
    sleep(SECOND).await;
    assert_eq!((newcomer.members().live_len(), newcomer.is_ready()), (1, false));
    sleep(SETTLE * 2).await;
    assert_eq!((newcomer.members().live_len(), newcomer.is_ready()), (2, true), "after the ban");
}
