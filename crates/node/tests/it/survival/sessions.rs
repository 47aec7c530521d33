//! Which facts an agent's sessions hold, and which they pass on.

use std::path::Path;

use headcount::Node;
use headcount::config::Detector;
use headcount::internal::NodeInternals;
use headcount::testing::Cluster;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{DAY, SECOND, SETTLE, bans, caught_up, missing, names};

/// Starts a session as an agent does.
async fn add_session(cluster: &mut Cluster, name: &str, agent: &str) -> Node {
    let agent = cluster.node(agent).clone();
    let session =
        cluster.add(name, |it| it.tag("session", agent.name()).seeds([agent.address()])).await;
    session.borrow_settings_of(&agent).await.expect("it runs");
    session
}

async fn add_sessions(cluster: &mut Cluster, count: usize, agent: &str) {
    for number in 0..count {
        add_session(cluster, &format!("{agent}-{number}"), agent).await;
    }
}

fn stream_bytes(cluster: &Cluster) -> u64 {
    cluster.nodes().map(|node| node.stats().protocol.stream_bytes_sent).sum()
}

/// The agents a and b, which remember 4,000 leaves and miss x.
async fn cluster_with_old_leaves(state: &Path) -> Cluster {
    let mut cluster = Cluster::new(0);
    cluster.add("a", |it| it.state_file(state)).await;
    cluster.add("b", |it| it).await;
    sleep(SETTLE).await;
    cluster.kill("a").await;
    let mut file: Value =
        serde_json::from_slice(&std::fs::read(state).expect("a file")).expect("JSON");
    let at_ms = file["generation"].clone();
    let leave = |number: u64| format!("{} {at_ms} 1 1 0", number * (u64::MAX / 4_000));
    file["facts"]["ordinary"]["left"] = json!(Vec::from_iter((1..=4_000).map(leave)));
    std::fs::write(state, file.to_string()).expect("written");
    cluster.add("a", |it| it.state_file(state)).await;
    cluster.add("x", |it| it).await;
    sleep(SETTLE).await;
    cluster.kill("x").await;
    sleep(SETTLE).await;
    let fetched = cluster.node("b").stats().protocol.stream_bytes_received;
    assert!(fetched > 80_000, "b has fetched the leaves: {fetched}");
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_session_fetches_the_missing_members_without_the_old_leaves_and_then_rests() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut cluster = cluster_with_old_leaves(&folder.path().join("state")).await;
    let session = add_session(&mut cluster, "s", "a").await;
    sleep(SETTLE).await;
    assert_eq!(missing(&session), names(["x"]));
    let fetched = session.stats().protocol.stream_bytes_received;
    assert!(fetched < 8_000, "{fetched}");

    let before = stream_bytes(&cluster);
    sleep(SETTLE * 4).await;
    assert_eq!(stream_bytes(&cluster), before);
}

/// With so many sessions, the two agents need not probe each other.
#[tokio::test(start_paused = true)]
async fn sessions_apply_a_forget_and_pass_it_on() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut cluster = cluster_with_old_leaves(&folder.path().join("state")).await;
    add_sessions(&mut cluster, 30, "b").await;
    sleep(SETTLE).await;
    cluster.nodes().for_each(|node| assert_eq!(missing(node), names(["x"]), "{}", node.name()));
    cluster.node("a").forget(&["x"]).await.expect("it runs");
    sleep(SECOND * 10).await;
    cluster.nodes().for_each(|node| assert_eq!(missing(node), names([]), "{}", node.name()));
}

/// The sessions have never seen the failure, so they lack the leave too.
#[tokio::test(start_paused = true)]
async fn a_forget_crosses_a_healed_partition_although_newer_sessions_announce_it() {
    let mut cluster = Cluster::new(0);
    for name in ["a", "b", "x"] {
        cluster.add(name, |it| it.tombstone_ttl(SECOND * 10)).await;
    }
    sleep(SETTLE).await;
    cluster.kill("x").await;
    sleep(SETTLE * 20).await;
    cluster.freeze("b").await;
    cluster.node("a").forget(&["x"]).await.expect("it runs");
    add_sessions(&mut cluster, 30, "a").await;
    sleep(SETTLE).await;
    cluster.thaw("b");
    cluster.until(|| cluster.node("b").members().live_len() == 32).await;
    sleep(SECOND * 3).await;
    assert_eq!(missing(cluster.node("b")), names([]));
}

#[tokio::test(start_paused = true)]
async fn a_ban_reaches_an_agent_through_a_chain_of_its_own_sessions() {
    for seed in headcount_tiers::seeds(0..1, 4) {
        let mut cluster = Cluster::new(seed);
        for name in ["a", "b"] {
            cluster.add(name, |it| it).await;
        }
        add_sessions(&mut cluster, 60, "b").await;
        sleep(SECOND * 10).await;
        cluster.node("a").evict("x", DAY, "").await.expect("it runs");
        sleep(SECOND * 10).await;
        assert_eq!(bans(cluster.node("b")), names(["x"]), "seed {seed}");
    }
}

#[cfg(feature = "system-tests")]
#[tokio::test(start_paused = true)]
async fn an_agent_that_probes_only_its_sessions_catches_up() {
    for seed in 0..3 {
        let mut cluster = Cluster::new(seed);
        let agent = cluster.add("a", |it| it).await;
        add_sessions(&mut cluster, 30, "a").await;
        sleep(SETTLE).await;
        cluster.add("b", |it| it.seeds([agent.address()])).await;
        caught_up(&agent).await;
    }
}

/// An agent that has never had a peer bans job, sets 7 s and restarts. So both facts are doubtful.
async fn restart_alone(cluster: &mut Cluster, state: &Path) {
    let agent = cluster.add("a", |it| it.state_file(state)).await;
    agent.evict("job", DAY, "").await.expect("it runs");
    agent.set_parameters(Detector::Observers, SECOND * 7).await.expect("it runs");
    cluster.kill("a").await;
    cluster.add("a", |it| it.state_file(state)).await;
    for name in ["job", "other"] {
        add_session(cluster, name, "a").await;
    }
    sleep(SETTLE).await;
}

fn assert_all_have(cluster: &Cluster, banned: &[&str], detection_time_s: u32, live: usize) {
    for node in cluster.nodes() {
        assert!(bans(node).iter().eq(banned), "{}: {:?}", node.name(), bans(node));
        assert_eq!(node.parameters().detection_time, SECOND * detection_time_s, "{}", node.name());
        assert_eq!(node.members().live_len(), live, "{}", node.name());
    }
}

#[tokio::test(start_paused = true)]
async fn sessions_apply_the_stored_settings_of_a_single_agent() {
    let (mut cluster, folder) = (Cluster::new(0), tempfile::tempdir().expect("a folder"));
    restart_alone(&mut cluster, &folder.path().join("state")).await;
    assert_all_have(&cluster, &["job"], 7, 2);
    assert!(cluster.node("a").unban("job").await.expect("it runs"));
    sleep(SETTLE).await;
    assert_all_have(&cluster, &[], 7, 3);
}

#[tokio::test(start_paused = true)]
async fn sessions_drop_the_doubtful_settings_of_their_agent_in_an_established_cluster() {
    let (mut cluster, folder) = (Cluster::new(0), tempfile::tempdir().expect("a folder"));
    // A node needs an address before it can be cut off.
    for name in ["a", "job", "other"] {
        cluster.add(name, |it| it).await;
        cluster.kill(name).await;
    }
    for name in ["n0", "n1"] {
        cluster.add(name, |it| it).await;
    }
    sleep(SETTLE).await;
    cluster.cut(["a", "job", "other"], ["n0", "n1"]);
    restart_alone(&mut cluster, &folder.path().join("state")).await;
    assert_eq!(bans(cluster.node("other")), names(["job"]));
    cluster.heal();
    sleep(SETTLE * 2).await;
    assert_all_have(&cluster, &[], 5, 5);
}

#[tokio::test(start_paused = true)]
async fn sessions_keep_the_doubtful_settings_that_their_agent_accepts() {
    let (mut cluster, folder) = (Cluster::new(0), tempfile::tempdir().expect("a folder"));
    restart_alone(&mut cluster, &folder.path().join("state")).await;
    cluster.add("b", |it| it).await;
    sleep(SETTLE).await;
    assert_all_have(&cluster, &["job"], 7, 3);
}
