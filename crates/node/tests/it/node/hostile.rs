use std::net::SocketAddr;
use std::time::Duration;

use headcount::Node;
use headcount::testing::Network;
use headcount::transport::Transport;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::Instant;

use super::harness::{PERIOD, cluster, wait_until, with_timeout};

#[tokio::test]
async fn malformed_datagrams_are_counted_and_ignored() {
    let nodes = cluster(&["a", "b"]).await;
    let before = nodes[0].stats().protocol.malformed_rejected;
    let stranger = UdpSocket::bind("127.0.0.1:0").await.expect("a free port");
    // The empty one is a port probe, and not counted.
    for length in [0, 1, 13, 14, 100, 1_400, 9_000] {
        let junk: Vec<u8> = (0..length).map(|i| (i * 37 + length) as u8).collect();
        stranger.send_to(&junk, nodes[0].address()).await.expect("sent");
    }
    wait_until(|| nodes[0].stats().protocol.malformed_rejected == before + 6).await;
    assert!(nodes[0].condition().is_healthy());
    assert_eq!(nodes[0].members().len(), 2);
}

#[tokio::test]
async fn malformed_streams_are_counted_and_closed() {
    let nodes = cluster(&["a", "b"]).await;
    let failed = |node: &Node| {
        let stats = node.stats();
        stats.sockets.streams_failed + stats.protocol.malformed_rejected
    };
    let before = failed(&nodes[0]);
    let junk: [&[u8]; 4] = [
        b"GET / HTTP/1.1\r\n\r\n",
        &[0xff; 64],
        &[0, 0, 0, 3, 1, 2, 3],
        &[0, 0, 0, 16, b'H', 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9],
    ];
    for bytes in junk {
        let mut stream = TcpStream::connect(nodes[0].address()).await.expect("accepted");
        stream.write_all(bytes).await.expect("sent");
        // The node closes the connection, with a reset if it left bytes unread.
        let _ = with_timeout(stream.read_to_end(&mut Vec::new())).await;
    }
    wait_until(|| failed(&nodes[0]) >= before + 4).await;
    assert!(nodes[0].condition().is_healthy());
    assert_eq!(nodes[0].members().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn idle_connections_do_not_prevent_new_members_from_joining() {
    let (network, start) = (Network::new(0), Instant::now());
    let [a, b, stranger] = [1, 2, 3].map(|port| network.bind(([127, 0, 0, 1], port).into()));
    let seed = Node::builder("idle").name("a").start_on(a).await.expect("it starts");
    let mut idle = Vec::new();
    for _ in 0..200 {
        idle.push(stranger.connect(seed.address()).await.expect("accepted"));
    }
    let node = Node::builder("idle").name("b").seeds([seed.address()]).start_on(b).await;
    with_timeout(node.expect("it starts").ready()).await.expect("it runs");
    for oldest in &mut idle[..200 - 128] {
        assert_eq!(oldest.read(&mut [0]).await.expect("closed"), 0);
    }
    assert_eq!(start.elapsed().as_secs(), 1, "after the grace time, and before their timeout");
}

#[tokio::test]
async fn a_node_of_another_cluster_is_rejected_and_counted() {
    let nodes = cluster(&["a", "b"]).await;
    let seed: SocketAddr = nodes[0].address();
    let stranger = Node::builder("other").name("x").bind("127.0.0.1:0").period(PERIOD);
    let stranger = stranger.seeds([seed]).start().await.expect("it starts");
    let report = stranger.join([seed], Duration::from_secs(20)).await;
    assert!(!report.joined());
    wait_until(|| nodes[0].stats().protocol.foreign_rejected >= 3).await;
    assert!(!stranger.is_ready());
    assert_eq!(stranger.members().len(), 1);
    for node in &nodes {
        assert!(node.members().get("x").is_none());
        assert_eq!(node.members().len(), 2);
    }
}
