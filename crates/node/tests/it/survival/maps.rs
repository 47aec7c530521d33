//! Shared maps in a rolling restart.

use std::time::Duration;

use bytes::Bytes;
use headcount::Node;
use headcount::testing::{Cluster, Network};
use tokio::time::{Instant, sleep};
use tracing::Level;

use super::{AGENT_LEAVE, LEAVE, SECOND, SETTLE, address, caught_up};
use crate::log::{logged, warns_of_loss};

fn fill(node: &Node, count: usize, bytes: usize) {
    let (map, value) = (node.store().map("m", None), Bytes::from(vec![7; bytes]));
    (0..count).for_each(|key| map.put(key.to_string(), value.clone()).expect("it fits"));
}

fn entries(node: &Node) -> usize {
    node.store().map("m", None).entries().len()
}

/// The store moves 1 MiB on each new stream, which takes six round trips of 10 ms. That is 140
/// Mbit/s.
fn limit_rate(cluster: &Cluster, hosts: &[&str]) {
    cluster.delay(Duration::from_millis(4), hosts, hosts);
}

#[cfg(feature = "system-tests")]
#[tokio::test(start_paused = true)]
async fn a_rolling_restart_keeps_64_mib_on_a_link_of_less_than_200_mbit() {
    const COUNT: usize = 1_023;
    let mut cluster = Cluster::start(2).await;
    limit_rate(&cluster, &["n0", "n1"]);
    fill(cluster.node("n0"), COUNT, 64 << 10);
    cluster.until(|| entries(cluster.node("n1")) == COUNT).await;
    for name in ["n0", "n1"] {
        assert!(cluster.node(name).leave(LEAVE).await.writes_delivered);
        cluster.kill(name).await;
        let (node, start) = (cluster.add(name, |it| it).await, Instant::now());
        node.ready().await.expect("it runs");
        assert!(start.elapsed() < SECOND / 10, "readiness does not wait for the maps");
        caught_up(&node).await;
        assert_eq!(entries(&node), COUNT);
        assert!(start.elapsed().as_secs_f64() > 64.0 * 8.0 / 200.0, "the link is that slow");
    }
}

#[tokio::test(start_paused = true)]
async fn a_leaver_hands_over_what_others_wrote_or_says_that_it_could_not() {
    for (deadline, is_enough) in [(LEAVE, true), (SECOND / 20, false)] {
        let mut cluster = Cluster::start(2).await;
        limit_rate(&cluster, &["n0", "n1"]);
        fill(cluster.node("n0"), 100, 64 << 10);
        cluster.until(|| entries(cluster.node("n1")) == 100).await;
        cluster.kill("n0").await;
        let node = cluster.add("n0", |it| it).await;
        cluster.agreement().await;
        assert!(entries(&node) < 100);
        assert_eq!(cluster.node("n1").leave(deadline).await.writes_delivered, is_enough);
        assert_eq!(entries(&node) == 100, is_enough);
    }
}

#[tokio::test(start_paused = true)]
async fn a_deadline_of_three_seconds_is_used_for_the_hand_over() {
    let cluster = Cluster::start(2).await;
    limit_rate(&cluster, &["n0", "n1"]);
    fill(cluster.node("n0"), 550, 64 << 10);
    let start = Instant::now();
    let leave = cluster.node("n0").leave(3 * SECOND).await;
    assert!(leave.writes_delivered && leave.complete, "{leave:?}");
    assert!(start.elapsed() > SECOND * 3 / 2, "the link is that slow: {:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_leaver_does_not_list_the_entries_that_its_peer_has() {
    let cluster = Cluster::start(2).await;
    fill(cluster.node("n0"), 20_000, 1);
    cluster.until(|| cluster.node("n1").store().map("m", None).get("19999").is_some()).await;
    caught_up(cluster.node("n1")).await;
    // A list of all entries would take five more round trips on a new stream, and so too long.
    cluster.delay(SECOND / 4, ["n0", "n1"], ["n0", "n1"]);
    assert!(cluster.node("n1").leave(LEAVE).await.writes_delivered);
}

#[tokio::test(start_paused = true)]
async fn a_seed_that_returns_without_seeds_catches_up_once_its_cluster_finds_it() {
    let network = Network::new(0);
    let start = async |host: u8| {
        let builder = Node::builder("c").name(format!("n{host}")).seeds([address(1)]);
        builder.start_on(network.bind(address(host))).await.expect("it starts")
    };
    let (seed, other) = (start(1).await, start(2).await);
    fill(&other, 200, 64 << 10);
    sleep(SETTLE).await;
    assert!(seed.leave(LEAVE).await.complete);
    seed.shutdown().await;
    let seed = start(1).await;
    caught_up(&seed).await;
    assert_eq!(entries(&seed), 200);
}

#[tokio::test(start_paused = true)]
async fn a_voter_has_caught_up_only_when_it_votes_and_the_quorum_can_spare_a_voter() {
    const VOTERS: [&str; 3] = ["a", "b", "c"];
    let mut cluster = Cluster::new(0);
    for name in VOTERS {
        cluster.add(name, |it| it.voters(VOTERS)).await;
    }
    let (c, start) = (cluster.node("c").clone(), Instant::now());
    caught_up(&c).await;
    assert!(start.elapsed() >= c.parameters().detection_time);
    cluster.kill("a").await;
    sleep(SETTLE).await;
    let reason = c.catching_up().await.expect("a is down");
    for part in ["down: a;", "certainly off, start its replacement under the same name"] {
        assert!(reason.contains(part), "{reason}");
    }
    cluster.add("a", |builder| builder.voters(VOTERS)).await;
    caught_up(&c).await;
}

#[tokio::test(start_paused = true)]
async fn members_that_leave_together_warn_unless_they_save_their_maps() {
    for saves in [false, true] {
        let folder = tempfile::tempdir().unwrap();
        let lines = logged(Level::WARN, async {
            let mut cluster = Cluster::new(0);
            for name in ["a", "b", "c"] {
                cluster
                    .add(name, |it| it.state_file(folder.path().join(name)).save_maps(saves))
                    .await;
            }
            fill(cluster.node("a"), 1, 1);
            sleep(SETTLE).await;
            let leave = async |name| cluster.node(name).leave(LEAVE).await.writes_delivered;
            let (a, b, c) = tokio::join!(leave("a"), leave("b"), leave("c"));
            assert_eq!(a && b && c, saves);
            cluster
        });
        assert_eq!(warns_of_loss(&lines.await), !saves);
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_peer_does_not_hold_the_stop_and_causes_no_warning_if_another_peer_has_the_maps() {
    for (others, saves, warns) in [(1, false, true), (1, true, true), (2, false, false)] {
        let folder = tempfile::tempdir().unwrap();
        let lines = logged(Level::WARN, async {
            let mut cluster = Cluster::start(others).await;
            let file = folder.path().join("a");
            let node = cluster.add("a", |it| it.state_file(file).save_maps(saves)).await;
            sleep(SETTLE).await;
            cluster.freeze("n0").await;
            fill(&node, 1, 1);
            let start = Instant::now();
            assert_eq!(node.leave(AGENT_LEAVE).await.writes_delivered, others == 2);
            assert!(start.elapsed() <= LEAVE + SECOND / 10, "{:?}", start.elapsed());
            cluster
        });
        assert_eq!(warns_of_loss(&lines.await), warns, "{others} {saves}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_last_agent_hands_its_maps_to_a_seed_that_has_just_restarted() {
    let mut cluster = Cluster::start(2).await;
    fill(cluster.node("n1"), 3, 1);
    sleep(SETTLE).await;
    cluster.node("n0").leave(LEAVE).await;
    cluster.kill("n0").await;
    sleep(SECOND / 10).await;
    let seed = cluster.add("n0", |_| Node::builder("testing").name("n0")).await;
    assert!(cluster.node("n1").leave(AGENT_LEAVE).await.writes_delivered);
    assert_eq!(entries(&seed), 3);
}
