//! Which peers a member misses after it has stopped gracefully and started again.

use std::time::Duration;

use headcount::testing::Cluster;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::{LEAVE, SECOND, SETTLE, missing, names};

#[tokio::test(start_paused = true)]
async fn a_member_that_restarts_after_an_unacknowledged_leave_lists_its_peers_as_missing() {
    for silence in [Duration::ZERO, SETTLE] {
        let (mut cluster, folder) = (Cluster::new(0), tempfile::tempdir().unwrap());
        let state = folder.path().join("state");
        cluster.add("a", |it| it.state_file(&state)).await;
        for name in ["b", "c"] {
            cluster.add(name, |it| it).await;
        }
        cluster.add("s", |it| it.tag("session", "a")).await;
        sleep(SETTLE).await;
        cluster.cut(["a", "s"], ["b", "c"]);
        sleep(silence).await;
        for name in ["s", "a"] {
            cluster.node(name).leave(LEAVE).await;
            cluster.kill(name).await;
        }
        let restarted = cluster.add("a", |it| it.state_file(&state)).await;
        sleep(SETTLE).await;
        assert_eq!(missing(&restarted), names(["b", "c"]), "after {silence:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn nobody_is_missing_after_all_members_have_stopped_gracefully() {
    let hosts: Vec<String> = (0..24).map(|number| format!("n{number}")).collect();
    for gap in [Duration::ZERO, SECOND / 1_000, SECOND / 10] {
        let (mut cluster, folder) = (Cluster::new(0), tempfile::tempdir().unwrap());
        for name in &hosts {
            cluster.add(name, |it| it.state_file(folder.path().join(name))).await;
        }
        sleep(SETTLE).await;
        let mut stops = JoinSet::new();
        for (place, node) in (0..).zip(cluster.nodes().cloned()) {
            stops.spawn(async move {
                sleep(gap * place).await;
                node.leave(LEAVE).await;
                node.shutdown().await;
            });
        }
        stops.join_all().await;
        for name in &hosts {
            let text = std::fs::read(folder.path().join(name)).unwrap();
            let state: serde_json::Value = serde_json::from_slice(&text).unwrap();
            assert_eq!(state["members"], serde_json::json!([]), "{name}, {gap:?} apart");
        }
    }
}
