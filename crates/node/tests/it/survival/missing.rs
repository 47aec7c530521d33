//! Missing members after restarts.

use std::path::Path;

use headcount::testing::{Cluster, Network};
use headcount::view::{MemberView, QuorumView};
use headcount::{Builder, Event, Node};
use tokio::time::sleep;

use super::{LEAVE, SECOND, SETTLE, address, caught_up, missing, names};

/// Members that join and are killed, and whose records expire.
async fn lose(cluster: &mut Cluster, count: usize) {
    let lost: Vec<String> = (0..count).map(|number| format!("x{number}")).collect();
    for some in lost.chunks(5) {
        for name in some {
            cluster.add(name, short_tombstones).await;
        }
        cluster.agreement().await;
        for name in some {
            cluster.kill(name).await;
        }
        cluster.agreement().await;
    }
    sleep(SETTLE * 2).await;
}

fn short_tombstones(builder: Builder) -> Builder {
    builder.tombstone_ttl(SECOND * 30)
}

async fn restart(cluster: &mut Cluster, name: &str, with: impl FnOnce(Builder) -> Builder) -> Node {
    cluster.node(name).leave(LEAVE).await;
    cluster.kill(name).await;
    cluster.add(name, with).await
}

/// The bytes that the running nodes send in five minutes.
async fn idle_bytes(cluster: &Cluster) -> u64 {
    let sent =
        |node: &Node| node.stats().protocol.bytes_sent + node.stats().protocol.stream_bytes_sent;
    let before: u64 = cluster.nodes().map(sent).sum();
    sleep(SECOND * 300).await;
    cluster.nodes().map(sent).sum::<u64>() - before
}

#[tokio::test(start_paused = true)]
async fn a_hundred_missing_members_survive_all_restarts_without_records_events_or_traffic() {
    const HOSTS: [&str; 3] = ["a", "b", "c"];
    let (mut cluster, folder) = (Cluster::new(0), tempfile::tempdir().expect("a folder"));
    let with_file = |name: &str| {
        let path = folder.path().join(name);
        |it| short_tombstones(it).state_file(path)
    };
    for name in HOSTS {
        cluster.add(name, short_tombstones).await;
    }
    sleep(SETTLE).await;
    let without_missing = idle_bytes(&cluster).await;
    lose(&mut cluster, 100).await;
    let age = |node: &Node| MemberView::of(node, "x0").expect("it is listed").since_s;
    let (expected, first_age) = (missing(cluster.node("a")), age(cluster.node("a")));
    assert_eq!(expected.len(), 100);
    let start = tokio::time::Instant::now();
    for name in HOSTS {
        let node = restart(&mut cluster, name, with_file(name)).await;
        let mut events = node.events();
        caught_up(&node).await;
        assert_eq!((missing(&node), node.members().len()), (expected.clone(), HOSTS.len()));
        while let Some(event) = events.try_next() {
            assert!(!matches!(event, Event::Failed(_) | Event::CutOff { .. }), "{event}");
        }
    }
    sleep(SETTLE).await;
    let with_missing = idle_bytes(&cluster).await;
    assert!(with_missing * 100 < without_missing * 103, "{with_missing} and {without_missing}");

    for name in HOSTS {
        cluster.kill(name).await;
    }
    sleep(SETTLE).await;
    for name in HOSTS {
        cluster.add(name, with_file(name)).await;
    }
    sleep(SETTLE).await;
    for node in cluster.nodes() {
        assert_eq!(missing(node), expected);
        assert!((age(node) - first_age - start.elapsed().as_secs_f64()).abs() < 3.0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_is_missing_only_for_what_is_left_of_its_time() {
    let (mut cluster, brief) = (Cluster::new(0), |it: Builder| it.missing_ttl(SECOND * 100));
    for name in ["a", "b", "x"] {
        cluster.add(name, brief).await;
    }
    cluster.agreement().await;
    cluster.kill("x").await;
    sleep(SECOND * 70).await;
    let b = restart(&mut cluster, "b", brief).await;
    sleep(SECOND * 20).await;
    assert_eq!(missing(&b), names(["x"]));
    sleep(SECOND * 20).await;
    assert_eq!(missing(&b), names([]));
}

#[tokio::test(start_paused = true)]
async fn a_member_that_was_forgotten_during_an_absence_stays_forgotten() {
    let (mut cluster, folder) = (Cluster::start(2).await, tempfile::tempdir().expect("a folder"));
    let with_file = |it: Builder| it.state_file(folder.path().join("state"));
    cluster.add("away", with_file).await;
    lose(&mut cluster, 2).await;
    cluster.kill("away").await;
    cluster.node("n0").evict("x0", SECOND * 60, "").await.expect("there is room");
    sleep(SECOND * 120).await;
    cluster.add("away", with_file).await;
    sleep(SETTLE).await;
    cluster.nodes().for_each(|node| assert_eq!(missing(node), names(["x1"]), "{}", node.name()));
}

#[tokio::test(start_paused = true)]
async fn a_restarted_member_counts_the_same_voters_for_an_expected_size() {
    let (mut cluster, three) = (Cluster::new(0), |it| short_tombstones(it).expected_size(3));
    for name in ["a", "b", "dead"] {
        cluster.add(name, three).await;
    }
    cluster.agreement().await;
    cluster.kill("dead").await;
    sleep(SETTLE * 3).await;
    restart(&mut cluster, "b", three).await;
    cluster.add("replacement", three).await;
    let quorums = |cluster: &Cluster| -> Vec<_> {
        cluster.nodes().map(QuorumView::of).map(|it| (it.majority, it.excess)).collect()
    };
    sleep(SETTLE).await;
    assert_eq!(quorums(&cluster), [(false, 1); 3]);
    cluster.node("b").evict("dead", SECOND * 60, "").await.expect("there is room");
    sleep(SETTLE).await;
    assert_eq!(quorums(&cluster), [(true, 0); 3]);
}

async fn start(network: &Network, host: u8, state: Option<&Path>) -> Node {
    let builder = Node::builder("c").name(format!("n{host}")).seeds([address(1)]);
    let builder = state.into_iter().fold(builder, Builder::state_file);
    builder.start_on(network.bind(address(host))).await.expect("it starts")
}

#[tokio::test(start_paused = true)]
async fn members_that_restart_together_get_the_missing_list_from_a_peer_that_kept_running() {
    restart_two_of_three_survivors(false).await;
}

#[tokio::test(start_paused = true)]
async fn a_member_gets_the_list_although_its_seed_had_not_taken_it_yet() {
    restart_two_of_three_survivors(true).await;
}

/// n4 fails, and n1 and n2 restart. If `n3_comes_first`, the seed n1 has just met n3 when n2 joins.
async fn restart_two_of_three_survivors(n3_comes_first: bool) {
    let network = Network::new(0);
    let mut nodes = Vec::new();
    for host in 1..=4 {
        nodes.push(start(&network, host, None).await);
    }
    sleep(SETTLE).await;
    nodes[3].shutdown().await;
    sleep(SETTLE).await;
    for node in &nodes[..2] {
        node.leave(LEAVE).await;
        node.shutdown().await;
    }
    sleep(SETTLE).await;
    let seed = start(&network, 1, None).await;
    if n3_comes_first {
        let _ = nodes[2].join([address(1)], SETTLE).await;
    }
    let restarted = [seed, start(&network, 2, None).await];
    sleep(SETTLE).await;
    for node in restarted.iter().chain([&nodes[2]]) {
        assert_eq!(missing(node), names(["n4"]), "{}", node.name());
    }
}

#[tokio::test(start_paused = true)]
async fn members_that_restarted_together_ask_a_longer_running_peer_at_its_first_ack() {
    for seed in 0..5 {
        let (mut cluster, restarted) = (Cluster::new(seed), ["a", "b"]);
        for name in ["a", "b", "stays"] {
            cluster.add(name, short_tombstones).await;
        }
        lose(&mut cluster, 1).await;
        cluster.cut(restarted, ["stays"]);
        for name in restarted {
            cluster.kill(name).await;
        }
        for name in restarted {
            cluster.add(name, short_tombstones).await;
        }
        sleep(SETTLE).await;
        assert_eq!(missing(cluster.node("a")), names([]));
        cluster.heal();
        cluster.until(|| cluster.nodes().all(|node| node.members().live_len() == 3)).await;
        // A member probes its two peers in turn.
        sleep(SECOND * 3).await;
        cluster.nodes().for_each(|node| assert_eq!(missing(node), names(["x0"]), "seed {seed}"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_lone_member_adopts_no_missing_members_from_a_restarted_seed() {
    let (network, folder) = (Network::new(0), tempfile::tempdir().expect("a folder"));
    let state = folder.path().join("state");
    let seed = start(&network, 1, Some(&state)).await;
    let (lone, gone) = (start(&network, 2, None).await, start(&network, 3, None).await);
    sleep(SETTLE).await;
    for node in [seed, gone] {
        node.leave(LEAVE).await;
        node.shutdown().await;
    }
    sleep(SETTLE).await;
    let seed = start(&network, 1, Some(&state)).await;
    sleep(SETTLE).await;
    assert_eq!([missing(&seed), missing(&lone)], [names([]), names([])]);
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_seeds_lead_to_itself_is_ready_although_its_old_peers_are_silent() {
    let (network, folder) = (Network::new(0), tempfile::tempdir().expect("a folder"));
    let (state, seeds) = (folder.path().join("state"), folder.path().join("seeds"));
    let nodes = [start(&network, 1, Some(&state)).await, start(&network, 2, None).await];
    sleep(SETTLE).await;
    for node in nodes {
        node.shutdown().await;
    }
    std::fs::write(&seeds, address(9).to_string()).expect("written");
    let builder = Node::builder("c").name("n1").state_file(state).bootstrap_expect(1);
    let builder = builder.discover(headcount::discovery::SeedFile(seeds));
    let node = builder.start_on(network.bind(address(9))).await.expect("it starts");
    sleep(SECOND * 3).await;
    assert!(!node.is_ready(), "it looks for its peer first");
    sleep(SECOND * 5).await;
    assert!(node.is_ready());
    let _peer = start(&network, 2, None).await;
    sleep(SETTLE).await;
    assert_eq!(node.members().live_len(), 2, "it has kept looking");
}

#[tokio::test(start_paused = true)]
async fn a_shorter_missing_ttl_erases_nothing_at_the_peers_and_fetches_back_off() {
    let mut cluster = Cluster::start(2).await;
    let brief = cluster.add("brief", |it| it.missing_ttl(SECOND * 30)).await;
    lose(&mut cluster, 5).await;
    sleep(SECOND * 1_200).await;
    let before = brief.stats().protocol;
    sleep(SECOND * 600).await;
    assert_eq!(["n0", "n1", "brief"].map(|name| missing(cluster.node(name)).len()), [5, 5, 0]);
    let after = brief.stats().protocol;
    let fetched = after.stream_bytes_received - before.stream_bytes_received;
    assert!(fetched * 100 < (after.bytes_received - before.bytes_received) * 3, "{fetched}");
}

#[tokio::test(start_paused = true)]
async fn a_forgotten_member_that_was_only_frozen_returns_and_is_missed_again() {
    let mut cluster = Cluster::start(3).await;
    cluster.freeze("n2").await;
    sleep(SETTLE).await;
    assert_eq!(cluster.node("n0").forget(&["n2"]).await.expect("it runs").len(), 1);
    sleep(SETTLE).await;
    cluster.thaw("n2");
    cluster.agreement().await;
    cluster.kill("n2").await;
    sleep(SETTLE).await;
    cluster.nodes().for_each(|node| assert_eq!(missing(node), names(["n2"])));
}

#[tokio::test(start_paused = true)]
async fn an_agent_has_not_caught_up_with_only_its_own_session() {
    let mut cluster = Cluster::start(1).await;
    cluster.add("s", |it| it.tag("session", "n0")).await;
    sleep(SETTLE).await;
    assert!(cluster.node("n0").catching_up().await.is_some());
    cluster.add("n1", |it| it).await;
    caught_up(cluster.node("n0")).await;
}

#[tokio::test(start_paused = true)]
async fn sessions_are_not_among_the_members_that_a_new_cluster_expects() {
    let mut cluster = Cluster::new(0);
    let agent = cluster.add("n0", |it| it.bootstrap_expect(3)).await;
    cluster.add("n1", |it| it).await;
    cluster.add("s", |it| it.tag("session", "n0")).await;
    sleep(SETTLE).await;
    assert_eq!((agent.members().live_len(), agent.is_ready()), (3, false));
    cluster.add("n2", |it| it).await;
    cluster.until(|| agent.is_ready()).await;
}

#[tokio::test(start_paused = true)]
async fn expired_peers_in_the_state_file_cause_neither_traffic_nor_isolation() {
    let (network, folder) = (Network::new(0), tempfile::tempdir().expect("a folder"));
    let start = async |host: u8| {
        let builder = Node::builder("c").name(format!("n{host}")).missing_ttl(SECOND * 60);
        let builder = match host {
            1 => builder.state_file(folder.path().join("state")),
            _ => builder.seeds([address(1)]),
        };
        builder.start_on(network.bind(address(host))).await.expect("it starts")
    };
    let sent = async |node: &Node| {
        let before = node.stats().protocol.bytes_sent;
        sleep(SECOND * 120).await;
        node.stats().protocol.bytes_sent - before
    };
    let (first, peer) = (start(1).await, start(2).await);
    sleep(SETTLE).await;
    let young = sent(&first).await;
    let dead = start(3).await;
    sleep(SETTLE).await;
    first.shutdown().await;
    dead.shutdown().await;
    sleep(SETTLE).await;
    let first = start(1).await;
    sleep(SECOND * 700).await;
    let old = sent(&first).await;
    assert!(old * 10 < young * 11, "{old} bytes, and {young} before");
    peer.shutdown().await;
    sleep(SECOND * 90).await;
    assert!(!first.condition().isolated);
}
