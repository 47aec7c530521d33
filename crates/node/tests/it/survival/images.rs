//! State files that another member has written, as in a machine image.

use std::fs;

use headcount::testing::Network;
use headcount::{Builder, Node};
use tempfile::TempDir;
use tokio::time::sleep;

use super::{DAY, SETTLE, address, bans, missing, names};

async fn start(network: &Network, host: u8, builder: Builder) -> Node {
    builder.start_on(network.bind(address(host))).await.expect("it starts")
}

/// A member whose state file has its name.
fn member(folder: &TempDir, name: &str) -> Builder {
    Node::builder("c").name(name).state_file(folder.path().join(name))
}

/// The files a, b and c are copies of that of a member which had a peer and has banned x. Returns
/// that peer too.
async fn image(network: &Network) -> (TempDir, Node) {
    let folder = tempfile::tempdir().expect("a folder");
    let peer = start(network, 8, Node::builder("c").name("peer")).await;
    let template = start(network, 9, member(&folder, "template").seeds([address(8)])).await;
    template.evict("x", DAY, "").await.expect("there is room");
    sleep(SETTLE).await;
    template.shutdown().await;
    for name in ["a", "b", "c"] {
        fs::copy(folder.path().join("template"), folder.path().join(name)).expect("copied");
    }
    (folder, peer)
}

#[tokio::test(start_paused = true)]
async fn hosts_cloned_from_one_image_wait_for_bootstrap_expect_even_after_a_restart() {
    let network = Network::new(0);
    let (folder, peer) = image(&network).await;
    peer.shutdown().await;
    let copy = |name| member(&folder, name).seeds([address(1)]).bootstrap_expect(3);
    for _ in 0..2 {
        let alone = start(&network, 1, copy("a")).await;
        sleep(SETTLE).await;
        assert!(!alone.is_ready());
        alone.shutdown().await;
    }
    let mut nodes = Vec::new();
    for (host, name) in [(1, "a"), (2, "b"), (3, "c")] {
        nodes.push(start(&network, host, copy(name)).await);
    }
    sleep(SETTLE).await;
    for node in &nodes {
        // The copies cannot tell an image from renamed hosts whose peer is cut off.
        assert_eq!((node.is_ready(), missing(node)), (true, names(["peer"])), "{}", node.name());
    }

    for node in nodes {
        node.shutdown().await;
    }
    let restarted = start(&network, 1, copy("a")).await;
    sleep(SETTLE).await;
    assert_eq!((restarted.is_ready(), missing(&restarted)), (true, names(["b", "c", "peer"])));
}

#[tokio::test(start_paused = true)]
async fn a_renamed_member_keeps_its_bans_and_finds_its_peer_without_seeds() {
    let network = Network::new(0);
    let (folder, peer) = image(&network).await;
    peer.shutdown().await;
    let renamed = start(&network, 9, member(&folder, "a")).await;
    sleep(SETTLE).await;
    assert_eq!((bans(&renamed), missing(&renamed)), (names(["x"]), names(["peer"])));
    let peer = start(&network, 8, Node::builder("c").name("peer")).await;
    sleep(SETTLE).await;
    assert_eq!((renamed.members().live_len(), peer.members().live_len()), (2, 2));
}

#[tokio::test(start_paused = true)]
async fn the_former_owner_is_refused_while_its_file_is_in_use() {
    let network = Network::new(0);
    let (folder, _peer) = image(&network).await;
    let _new = start(&network, 1, member(&folder, "template").name("new")).await;
    sleep(SETTLE / 10).await;
    let refused = member(&folder, "template").start_on(network.bind(address(9))).await;
    let error = refused.expect_err("the file is in use").to_string();
    assert!(error.contains("the member new, which is running"), "{error}");
}
