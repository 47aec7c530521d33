//! For how long the peers of a state file serve as seeds.

use headcount::Node;
use headcount::keys::Key;
use headcount::testing::Network;
use headcount::view::HealthView;
use tempfile::TempDir;
use tokio::time::sleep;

use super::{LEAVE, SETTLE, address};

/// Starts the member nHOST with the key that consists of this byte.
async fn start(network: &Network, disk: &TempDir, host: u8, key: u8, seeds: &[u8]) -> Node {
    let builder = Node::builder("c")
        .name(format!("n{host}"))
        .keys(Key::from_bytes([key; Key::BYTES]).to_text())
        .seeds(seeds.iter().map(|seed| address(*seed)))
        .state_file(disk.path().join(host.to_string()));
    builder.start_on(network.bind(address(host))).await.expect("it starts")
}

/// Whether a node gets datagrams or streams with another key.
async fn is_contacted(node: &Node) -> bool {
    let refused = || {
        let seal = node.stats().seal;
        seal.refused_key + seal.refused_altered + seal.streams_without_key
    };
    let before = refused();
    sleep(SETTLE * 4).await;
    refused() > before
}

/// Two members are split off with a new key, and keep their state files.
#[tokio::test(start_paused = true)]
async fn forgotten_peers_of_a_state_file_are_contacted_only_as_configured_seeds() {
    for (seeds, stays_seed) in [(&[1][..], false), (&[1, 3][..], true)] {
        let (network, disk) = (Network::new(0), tempfile::tempdir().expect("a folder"));
        let mut nodes = Vec::new();
        for host in 1..=3 {
            nodes.push(start(&network, &disk, host, 1, &[3]).await);
        }
        sleep(SETTLE).await;
        let restart = async |nodes: &mut Vec<Node>| {
            for host in [1, 2] {
                let node = &mut nodes[usize::from(host) - 1];
                node.leave(LEAVE).await;
                node.shutdown().await;
                *node = start(&network, &disk, host, 2, seeds).await;
            }
            sleep(SETTLE).await;
        };
        restart(&mut nodes).await;
        assert_eq!(HealthView::of(&nodes[1]).remembered_peers, ["n3"]);
        assert!(is_contacted(&nodes[2]).await);

        for node in &nodes[..2] {
            node.forget(&["n3"]).await.expect("it runs");
        }
        sleep(SETTLE).await;
        assert_eq!(HealthView::of(&nodes[1]).remembered_peers, [""; 0]);
        assert_eq!(is_contacted(&nodes[2]).await, stays_seed);
        restart(&mut nodes).await;
        assert_eq!(is_contacted(&nodes[2]).await, stays_seed, "after another restart");
    }
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_has_left_is_found_again_although_it_has_no_seeds_and_no_state_file() {
    let (network, disk) = (Network::new(0), tempfile::tempdir().expect("a folder"));
    let first = start(&network, &disk, 1, 1, &[]).await;
    let second = start(&network, &disk, 2, 1, &[1]).await;
    sleep(SETTLE).await;
    second.shutdown().await;
    let second = start(&network, &disk, 2, 1, &[]).await;
    sleep(SETTLE).await;
    first.leave(LEAVE).await;
    first.shutdown().await;
    sleep(SETTLE).await;
    let _first = start(&network, &tempfile::tempdir().expect("a folder"), 1, 1, &[]).await;
    sleep(SETTLE).await;
    assert_eq!(second.members().live_len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_lone_node_has_no_problem_once_its_last_old_peer_is_forgotten() {
    let (network, disk) = (Network::new(0), tempfile::tempdir().expect("a folder"));
    let nodes = [start(&network, &disk, 1, 1, &[]).await, start(&network, &disk, 2, 1, &[1]).await];
    sleep(SETTLE).await;
    for node in &nodes {
        node.shutdown().await;
    }
    let alone = start(&network, &disk, 1, 1, &[]).await;
    sleep(SETTLE).await;
    assert!(alone.problems().iter().any(|problem| problem.kind == "old_peers_silent"));
    alone.forget(&["n2"]).await.expect("it runs");
    sleep(SETTLE).await;
    assert_eq!(alone.problems(), []);
}

#[tokio::test(start_paused = true)]
async fn forgetting_a_saved_peer_keeps_an_address_that_a_live_member_has_now() {
    let (network, disk) = (Network::new(0), tempfile::tempdir().expect("a folder"));
    let nodes = [start(&network, &disk, 1, 1, &[]).await, start(&network, &disk, 2, 1, &[1]).await];
    sleep(SETTLE).await;
    for node in &nodes {
        node.shutdown().await;
    }

    // Without seeds or a state file, the successor can be found only through the saved address.
    let start_successor = async || {
        let key = Key::from_bytes([1; Key::BYTES]).to_text();
        let builder = Node::builder("c").name("successor").keys(key);
        builder.start_on(network.bind(address(2))).await.expect("it starts")
    };
    let successor = start_successor().await;
    let node = start(&network, &disk, 1, 1, &[]).await;
    sleep(SETTLE).await;
    assert_eq!(node.forget(&["n2"]).await.expect("it runs").len(), 1);

    successor.leave(LEAVE).await;
    successor.shutdown().await;
    sleep(SETTLE).await;
    let _successor = start_successor().await;
    sleep(SETTLE).await;
    assert_eq!(node.members().live_len(), 2);
}
