//! The limits and the guards of a node that answers requests.

use std::assert_matches;

use headcount_state::Status;
use headcount_store::{MapName, Message, SharedEntry, Update};
use headcount_wire::RequestHeader;
use tokio::io::DuplexStream;
use tokio::time::sleep;

use super::*;
use crate::Node;
use crate::net::streams::tests::plain_keys;
use crate::rpc::request::read_reply;
use crate::testing::{Memory, Network};
use crate::transport::Transport;

const SECOND: Duration = Duration::from_secs(1);

/// The voter "a", and a client on its network.
struct Server {
    network: Network,
    node: Node,
    client: Memory,
}

impl Server {
    async fn start() -> Server {
        let network = Network::new(0);
        let [own, client] = [1, 2].map(|port| network.bind(([127, 0, 0, 1], port).into()));
        let node = Node::builder("test").name("a").voters(["a"]).start_on(own).await.unwrap();
        node.serve("echo", async |body| body);
        Server { network, node, client }
    }

    /// Opens `count` connections, and then sends `bytes` on all of them at once.
    async fn send(&self, count: usize, bytes: &[u8]) -> Vec<Connection<DuplexStream>> {
        let mut connections = Vec::new();
        for _ in 0..count {
            let connect = self.client.connect(self.node.address());
            connections.push(Connection::open(&plain_keys(), [connect]).await.unwrap());
        }
        for connection in &mut connections {
            connection.write_all(bytes).await.unwrap();
        }
        sleep(SECOND / 100).await;
        connections
    }

    async fn ask(&self, request: &[u8]) -> Reply {
        read_reply(&mut self.send(1, request).await[0]).await.unwrap().0
    }
}

fn encode(caller: &str, request: Request) -> Vec<u8> {
    let mut header = RequestHeader::default();
    (header.caller, header.callee) = (Name::new(caller).ok(), Name::new("a").ok());
    request.encode(ClusterId::of("test"), &header)
}

fn call(caller: &str, service: &str, bytes: usize) -> Vec<u8> {
    encode(caller, Request::Call { service: service.to_owned(), body: vec![0; bytes].into() })
}

fn map_write(caller: &str, bytes: usize) -> Vec<u8> {
    let map = MapName { name: "map".into(), lifetime_s: 0 };
    let value = Some(vec![0; bytes].into());
    let updates = vec![Update::Entry(SharedEntry { map, key: "k".into(), written_ms: 1, value })];
    encode(caller, Request::Store(Message { updates, ..Message::default() }))
}

#[tokio::test(start_paused = true)]
async fn failed_left_and_evicted_members_cannot_write_to_the_store() {
    for status in [Status::Alive, Status::Failed, Status::Left, Status::Evicted] {
        let server = Server::start().await;
        let peer = Node::builder("test").name("b").seeds([server.node.address()]);
        let peer = peer.start_on(server.network.bind(([127, 0, 0, 1], 3).into())).await.unwrap();
        sleep(SECOND * 5).await;
        match status {
            Status::Failed => peer.shutdown().await,
            Status::Left => _ = peer.leave(SECOND).await,
            Status::Evicted => server.node.evict("b", SECOND * 60, "").await.unwrap(),
            _ => {}
        }
        sleep(SECOND).await;
        assert_eq!(server.node.member("b").unwrap().is_live(), status == Status::Alive);
        server.ask(&map_write("b", 1)).await;
        let is_written = server.node.store().map("map", None).get("k").is_some();
        assert_eq!(is_written, status == Status::Alive, "{status:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn at_most_160_requests_are_read_at_once_of_which_128_large_ones_or_64_mib() {
    for (length, most) in [(16_384_u32, 160), (16_385, 128), (4 << 20, 16)] {
        let (server, small) = (Server::start().await, call("b", "echo", 0));
        let head = [&small[..REQUEST_HEAD_BYTES - 4], &length.to_be_bytes()].concat();
        let _reading = server.send(most, &head).await;
        assert_matches!(server.ask(&head).await, Reply::Refused(Refusal::Overloaded), "{length}");
        assert_eq!(server.node.stats().calls.refused, 1, "{length}");
        assert_eq!(matches!(server.ask(&small).await, Reply::Body(_)), most < 160, "{length}");
    }
}

#[tokio::test(start_paused = true)]
async fn one_caller_gets_two_thirds_of_the_slots_of_each_class() {
    let server = Server::start().await;
    for (caller, service, slots) in [("b", "app", 192), ("b", "arbiter", 144), ("a", "arbiter", 48)]
    {
        server.node.serve(service, |_| std::future::pending());
        let before = server.node.stats().calls.refused;
        server.send(slots * 2 / 3 + 1, &call(caller, service, 0)).await;
        assert_eq!(server.node.stats().calls.refused - before, 1, "{slots}");
    }
}

#[tokio::test(start_paused = true)]
async fn each_class_keeps_a_bounded_number_of_idle_connections_for_a_minute() {
    let (server, start, mut connections) = (Server::start().await, Instant::now(), Vec::new());
    for (caller, service, most) in [("b", "app", 128), ("b", "arbiter", 64), ("a", "arbiter", 32)] {
        for number in 0..=most {
            let mut connection = server.send(1, &call(caller, service, 0)).await.remove(0);
            let (_, stays_open) = read_reply(&mut connection).await.unwrap();
            assert_eq!(stays_open, number < most, "{number} of {most}");
            connections.push(connection);
        }
    }
    assert_matches!(read_reply(&mut connections[0]).await, Ok((Reply::Closed, _)));
    assert_eq!(start.elapsed().as_secs(), 60);
}

#[tokio::test(start_paused = true)]
async fn requests_of_another_cluster_get_no_reply_and_at_most_32_connections_linger() {
    let (server, mut lingering) = (Server::start().await, 0);
    let request = Request::View.encode(ClusterId::of("other"), &RequestHeader::default());
    for mut connection in server.send(40, &request).await {
        assert_matches!(read_reply(&mut connection).await, Ok((Reply::Closed, _)));
        // As with TCP, only the second write finds that the peer is gone.
        connection.write_all(&[0]).await.unwrap();
        sleep(SECOND / 100).await;
        lingering += usize::from(connection.write_all(&[0]).await.is_ok());
    }
    assert_eq!(lingering, 32);
}

#[tokio::test(start_paused = true)]
async fn only_a_transfer_of_the_store_may_arrive_after_the_time_limit() {
    let server = Server::start().await;
    for (request, is_answered) in [(map_write("a", 9_000), true), (call("a", "echo", 9_000), false)]
    {
        let mut connection = server.send(1, &request[..100]).await.remove(0);
        for part in request[100..].chunks(5_000) {
            sleep(SECOND * 6).await;
            connection.write_all(part).await.unwrap();
        }
        let (reply, _) = read_reply(&mut connection).await.unwrap();
        assert_eq!(matches!(reply, Reply::Body(_)), is_answered);
    }
}

#[tokio::test(start_paused = true)]
async fn inspectors_beyond_the_limit_are_refused_and_counted_and_no_connection_is_kept() {
    let (server, mut header, mut refused) = (Server::start().await, RequestHeader::default(), 0);
    header.is_inspection = true;
    let request = Request::View.encode(ClusterId::of("test"), &header);
    for mut connection in server.send(20, &request).await {
        match read_reply(&mut connection).await.unwrap() {
            (Reply::Body(view), false) => {
                assert!(String::from_utf8_lossy(&view).contains("problems"))
            }
            (Reply::Refused(Refusal::Overloaded), false) => refused += 1,
            other => panic!("{other:?}"),
        }
    }
    // The first is answered at once, and 16 wait.
    assert_eq!((refused, server.node.stats().calls.refused), (3, 3));
}
