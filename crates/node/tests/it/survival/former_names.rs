//! A node takes over the state file of a member with another name.

use std::fs;

use headcount::Node;
use headcount::testing::Cluster;
use tempfile::TempDir;
use tokio::time::sleep;

use super::{SECOND, SETTLE, crash, missing, names};

/// Starts a member on the volume of the member `volume`.
async fn start(cluster: &mut Cluster, disk: &TempDir, name: &str, volume: &str) -> Node {
    cluster.add(name, |builder| builder.state_file(disk.path().join(volume))).await
}

async fn running() -> (Cluster, TempDir) {
    let (mut cluster, disk) = (Cluster::new(0), tempfile::tempdir().expect("a folder"));
    for name in ["a", "b", "c"] {
        start(&mut cluster, &disk, name, name).await;
    }
    sleep(SETTLE).await;
    (cluster, disk)
}

fn copy_image(disk: &TempDir) {
    fs::copy(disk.path().join("c"), disk.path().join("image")).expect("a writable folder");
}

#[tokio::test(start_paused = true)]
async fn after_a_crash_of_all_only_a_member_without_a_successor_is_missing() {
    for (volumes, expected) in [(&["a", "b", "c"][..], names([])), (&["a", "b"], names(["c"]))] {
        let (mut cluster, disk) = running().await;
        for name in ["a", "b", "c"] {
            crash(&mut cluster, disk.path(), name).await;
        }
        for volume in volumes {
            start(&mut cluster, &disk, &format!("new-{volume}"), volume).await;
        }
        sleep(SECOND * 12).await;
        cluster.nodes().for_each(|node| assert_eq!(missing(node), expected, "{}", node.name()));
    }
}

#[tokio::test(start_paused = true)]
async fn the_original_of_a_clone_is_missing_if_it_fails_after_the_clone_has_started() {
    for after_s in [3, 17] {
        let (mut cluster, disk) = running().await;
        copy_image(&disk);
        start(&mut cluster, &disk, "clone", "image").await;
        sleep(SECOND * after_s).await;
        cluster.kill("c").await;
        sleep(SETTLE).await;
        assert_eq!(missing(cluster.node("a")), names(["c"]), "after {after_s} s");
    }
}

#[tokio::test(start_paused = true)]
async fn an_original_that_the_clone_never_hears_is_missing_if_it_fails_after_15_seconds() {
    let (mut cluster, disk) = running().await;
    copy_image(&disk);
    cluster.add("clone", |builder| builder).await;
    cluster.kill("clone").await;
    cluster.cut(["clone"], ["c"]);
    start(&mut cluster, &disk, "clone", "image").await;
    sleep(SECOND * 17).await;
    cluster.kill("c").await;
    sleep(SETTLE).await;
    assert_eq!(missing(cluster.node("a")), names(["c"]));
}

#[tokio::test(start_paused = true)]
async fn an_original_that_has_restarted_since_the_image_stays_missing() {
    let (mut cluster, disk) = running().await;
    copy_image(&disk);
    cluster.kill("c").await;
    start(&mut cluster, &disk, "c", "c").await;
    sleep(SETTLE).await;
    cluster.kill("c").await;
    sleep(SECOND * 2).await;
    start(&mut cluster, &disk, "clone", "image").await;
    sleep(SETTLE).await;
    assert_eq!(missing(cluster.node("a")), names(["c"]));
}

#[tokio::test(start_paused = true)]
async fn a_named_voter_stays_missing_if_its_successor_has_another_name() {
    let (mut cluster, disk) = (Cluster::new(0), tempfile::tempdir().expect("a folder"));
    for (name, volume) in [("a", "a"), ("b", "b"), ("c", "c"), ("new-c", "c")] {
        if name != volume {
            crash(&mut cluster, disk.path(), volume).await;
        }
        let file = disk.path().join(volume);
        cluster.add(name, |builder| builder.voters(["a", "b", "c"]).state_file(file)).await;
        sleep(SETTLE).await;
    }
    assert_eq!(missing(cluster.node("a")), names(["c"]));
}
