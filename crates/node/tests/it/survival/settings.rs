//! Which bans and parameters win when nodes meet.

use std::fs;

use headcount::config::Detector;
use headcount::testing::Cluster;
use serde_json::json;
use tokio::time::sleep;

use super::{DAY, SECOND, SETTLE, bans, names};

#[tokio::test(start_paused = true)]
async fn a_file_without_parameters_brings_its_bans_and_leaves_the_parameters_alone() {
    for (epoch, is_first, is_newer) in
        [(2_000_000_000, false, true), (7, false, false), (7, true, true)]
    {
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
            assert_eq!(bans(node), if is_newer { names(["x"]) } else { names([]) });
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
