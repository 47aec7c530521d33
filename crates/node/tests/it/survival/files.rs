//! Which facts of a state file are doubtful, and what becomes of them.

use headcount::config::Detector;
use headcount::testing::Cluster;
use headcount::{Builder, Node};
use tempfile::TempDir;
use tokio::time::sleep;

use super::{DAY, LEAVE, Names, SECOND, SETTLE, bans, missing, names};

fn new_key() -> String {
    headcount::keys::generate().expect("a key").to_text()
}

fn file(folder: &TempDir, name: &str, builder: Builder) -> Builder {
    builder.state_file(folder.path().join(name))
}

fn settings(node: &Node) -> (Names, u64) {
    (bans(node), node.parameters().detection_time.as_secs())
}

/// The files of a and b, after a cluster with this key has banned x and set 7 s.
async fn files_of_a_cluster(key: &str) -> TempDir {
    let (mut cluster, folder) = (Cluster::new(1), tempfile::tempdir().expect("a folder"));
    for name in ["a", "b"] {
        cluster.add(name, |it| file(&folder, name, it).keys(key)).await;
    }
    cluster.node("a").evict("x", DAY, "").await.expect("there is room");
    cluster.node("b").set_parameters(Detector::Observers, SECOND * 7).await.expect("in range");
    sleep(SETTLE).await;
    for name in ["a", "b"] {
        cluster.kill(name).await;
    }
    folder
}

#[tokio::test(start_paused = true)]
async fn a_host_moved_to_another_cluster_spreads_its_new_bans_but_not_its_stored_settings() {
    let (folder, key) = (files_of_a_cluster(&new_key()).await, new_key());
    let mut cluster = Cluster::new(0);
    let alone = cluster.add("a", |it| file(&folder, "a", it).keys(&key)).await;
    sleep(SETTLE).await;
    assert_eq!((settings(&alone), missing(&alone)), ((names(["x"]), 7), names(["b"])));
    cluster.kill("a").await;
    for name in ["p", "x"] {
        cluster.add(name, |it| it.keys(&key)).await;
    }
    cluster.cut(["a"], ["p", "x"]);
    let moved = cluster.add("a", |it| file(&folder, "a", it).keys(&key)).await;
    moved.evict("y", DAY, "").await.expect("there is room");
    sleep(SETTLE).await;
    cluster.heal();
    sleep(SETTLE).await;
    for node in cluster.nodes() {
        assert_eq!((settings(node), missing(node)), ((names(["y"]), 5), names([])));
        assert_eq!(node.members().live_len(), 3);
    }
}

#[tokio::test(start_paused = true)]
async fn members_that_start_together_with_replaced_keys_keep_their_settings() {
    let (folder, key) = (files_of_a_cluster(&new_key()).await, new_key());
    let mut cluster = Cluster::new(0);
    for name in ["new", "a", "newer"] {
        cluster.add(name, |it| file(&folder, name, it).keys(&key)).await;
    }
    sleep(SETTLE * 2).await;
    for node in cluster.nodes() {
        assert_eq!((settings(node), missing(node)), ((names(["x"]), 7), names(["b"])));
    }
}

#[tokio::test(start_paused = true)]
async fn an_eviction_at_a_partitioned_node_survives_its_restart() {
    let (mut cluster, folder) = (Cluster::start(2).await, tempfile::tempdir().expect("a folder"));
    cluster.add("a", |it| file(&folder, "a", it)).await;
    sleep(SETTLE).await;
    cluster.cut(["a"], ["n0", "n1"]);
    cluster.node("a").evict("x", DAY, "").await.expect("there is room");
    cluster.node("n0").evict("y", DAY, "").await.expect("there is room");
    cluster.kill("a").await;
    cluster.add("a", |it| file(&folder, "a", it)).await;
    cluster.heal();
    sleep(SETTLE).await;
    cluster.nodes().for_each(|node| assert_eq!(bans(node), names(["x", "y"])));
}

#[tokio::test(start_paused = true)]
async fn a_full_restart_applies_the_configuration_unless_parameters_were_set() {
    let (mut cluster, folder) = (Cluster::new(0), tempfile::tempdir().expect("a folder"));
    for seconds in [5, 4] {
        for name in ["a", "b"] {
            cluster.add(name, |it| file(&folder, name, it).detection_time(SECOND * seconds)).await;
        }
        if seconds == 5 {
            cluster.node("a").evict("x", DAY, "").await.expect("there is room");
        }
        sleep(SETTLE).await;
        for name in ["a", "b"] {
            assert_eq!(settings(cluster.node(name)), (names(["x"]), seconds.into()));
            cluster.kill(name).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_old_state_file_does_not_mark_a_member_that_has_left_as_missing() {
    let (mut cluster, folder) = (Cluster::start(3).await, tempfile::tempdir().expect("a folder"));
    cluster.add("a", |it| file(&folder, "a", it)).await;
    sleep(SETTLE).await;
    cluster.kill("a").await;
    for name in ["n0", "n1", "n2"] {
        cluster.node(name).leave(LEAVE).await;
        cluster.kill(name).await;
    }
    for name in ["n0", "n1", "a"] {
        cluster.add(name, |it| file(&folder, name, it)).await;
        sleep(SETTLE).await;
    }
    cluster.nodes().for_each(|node| assert_eq!(missing(node), names([])));
}

#[tokio::test(start_paused = true)]
async fn two_thousand_missing_members_are_forgotten_within_seconds_and_without_bans() {
    let (mut cluster, folder) = (Cluster::new(0), tempfile::tempdir().expect("a folder"));
    let lost: Vec<String> = (0..2_000).map(|number| format!("x{number}")).collect();
    let member = |name| serde_json::json!({ "name": name, "address": "127.0.0.9:1", "lost_ms": 0 });
    let text = serde_json::json!({
        "version": 1, "cluster": "testing", "name": "a", "generation": 1, "peers": [], "epoch": 0, "bans": [],
        "members": Vec::from_iter(lost.iter().map(member)),
    });
    std::fs::write(folder.path().join("a"), text.to_string()).expect("written");
    for name in ["a", "b", "c"] {
        cluster.add(name, |it| file(&folder, name, it)).await;
    }
    sleep(SETTLE).await;
    cluster.nodes().for_each(|node| assert_eq!(node.health().missing, 2_000));
    assert_eq!(cluster.node("b").forget(&["c"]).await.expect("it runs").len(), 0);
    assert_eq!(cluster.node("b").forget(&lost).await.expect("it runs").len(), 2_000);
    sleep(SECOND * 5).await;
    cluster
        .nodes()
        .for_each(|node| assert_eq!((node.health().missing, bans(node)), (0, names([]))));
}

/// The member x fails. Later a, b and c crash together, and only a and b restart.
async fn restart_after_a_failure() -> (Cluster, TempDir) {
    let (mut cluster, folder) = (Cluster::new(0), tempfile::tempdir().expect("a folder"));
    for name in ["a", "b", "c", "x"] {
        cluster.add(name, |it| file(&folder, name, it)).await;
    }
    sleep(SETTLE).await;
    cluster.kill("x").await;
    sleep(SETTLE).await;
    for name in ["a", "b", "c"] {
        cluster.kill(name).await;
    }
    for name in ["a", "b"] {
        cluster.add(name, |it| file(&folder, name, it)).await;
    }
    (cluster, folder)
}

#[tokio::test(start_paused = true)]
async fn a_member_that_was_missing_before_a_full_restart_is_missing_at_once() {
    let (cluster, _folder) = restart_after_a_failure().await;
    sleep(SECOND * 2).await;
    cluster.nodes().for_each(|node| assert_eq!(missing(node), names(["x"])));
    assert_eq!(cluster.node("b").forget(&["x"]).await.expect("it runs").len(), 1);
    sleep(SETTLE).await;
    cluster.nodes().for_each(|node| assert_eq!(missing(node), names(["c"])));
}

/// A member that returns later with a file without facts would give up its bans and parameters for
/// a larger epoch.
#[tokio::test(start_paused = true)]
async fn the_missing_members_of_a_file_do_not_raise_the_epoch() {
    let (cluster, folder) = restart_after_a_failure().await;
    sleep(SETTLE).await;
    for name in ["a", "b"] {
        assert_eq!(missing(cluster.node(name)), names(["c", "x"]));
        let text = std::fs::read(folder.path().join(name)).expect("a state file");
        let state: serde_json::Value = serde_json::from_slice(&text).expect("JSON");
        assert_eq!(state["facts"]["epoch"], 0);
    }
}

#[tokio::test(start_paused = true)]
async fn the_log_says_where_a_file_of_a_newer_format_is_kept() {
    let folder = tempfile::tempdir().expect("a folder");
    let text = r#"{"version": 2, "cluster": "testing"}"#;
    std::fs::write(folder.path().join("a"), text).expect("written");
    let start = async {
        let mut cluster = Cluster::new(1);
        cluster.add("a", |it| file(&folder, "a", it)).await;
        sleep(SETTLE).await;
        cluster
    };
    let lines = crate::log::logged(tracing::Level::WARN, start).await;
    let unused = folder.path().join("a.unused-1");
    let messages = lines.iter().filter_map(|line| line["message"].as_str());
    assert_eq!(messages.filter(|it| it.contains(&*unused.to_string_lossy())).count(), 1);
    assert_eq!(std::fs::read_to_string(unused).expect("it is kept"), text);
}
