//! Graceful stops: which peers a member misses when it starts again, and where its saved maps go.

use std::time::Duration;

use headcount::Leave;
use headcount::testing::Cluster;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::saved_maps::Hosts;
use super::{AGENT_LEAVE, LEAVE, SECOND, SETTLE, missing, names};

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

/// After a full stop, `a` runs for `alone`. Then it meets a new host, and leaves at once.
async fn replace_the_only_host(alone: Duration, deadline: Duration) -> (Hosts, Leave) {
    let mut hosts = Hosts::new(&["a", "b"]).await;
    hosts.write("a", "p=1 q=1").await;
    hosts.stop(&["a", "b"]).await;
    hosts.start(&["a"]).await;
    sleep(alone).await;
    hosts.start(&["new"]).await;
    let a = hosts.cluster.node("a").clone();
    hosts.cluster.until(|| a.members().live_len() == 2).await;
    let leave = a.leave(deadline).await;
    hosts.stop(&["a"]).await;
    (hosts, leave)
}

#[tokio::test(start_paused = true)]
async fn a_host_that_leaves_before_the_check_of_its_saved_maps_hands_them_over() {
    for alone in [SECOND, SETTLE] {
        let (hosts, leave) = replace_the_only_host(alone, AGENT_LEAVE).await;
        hosts.assert_all_have("p=1 q=1").await;
        assert!(leave.writes_delivered, "after {alone:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_leave_without_the_time_for_that_check_reports_the_loss() {
    let (hosts, leave) = replace_the_only_host(SETTLE, SECOND).await;
    hosts.assert_all_have("").await;
    assert!(!leave.writes_delivered);
}

#[tokio::test(start_paused = true)]
async fn hosts_that_leave_together_do_not_wait_for_the_check_of_their_saved_maps() {
    for gap in [Duration::ZERO, SECOND / 10] {
        let mut hosts = Hosts::new(&["a", "b"]).await;
        hosts.write("a", "p=1").await;
        hosts.stop(&["a", "b"]).await;
        hosts.start(&["a", "b"]).await;
        sleep(SECOND / 2).await;
        let [a, b] = ["a", "b"].map(|name| hosts.cluster.node(name));
        let began = Instant::now();
        tokio::join!(a.leave(AGENT_LEAVE), async {
            sleep(gap).await;
            b.leave(AGENT_LEAVE).await
        });
        assert!(began.elapsed() < SECOND, "{:?} with a gap of {gap:?}", began.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn a_leave_stops_waiting_for_the_check_if_the_peers_fall_silent() {
    let mut hosts = Hosts::new(&["a", "b", "c"]).await;
    hosts.write("a", "p=1").await;
    hosts.stop(&["a", "b", "c"]).await;
    hosts.start(&["a", "b", "c"]).await;
    sleep(SECOND / 2).await;
    let began = Instant::now();
    let (leave, ()) = tokio::join!(hosts.cluster.node("a").leave(AGENT_LEAVE), async {
        sleep(SECOND / 2).await;
        hosts.cluster.cut(["a"], ["b", "c"]);
    });
    // Docker kills after 10 s.
    assert!(!leave.writes_delivered && began.elapsed() < SECOND * 9, "{:?}", began.elapsed());
}
