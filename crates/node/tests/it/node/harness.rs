//! Starts nodes and waits for conditions.

use std::future::Future;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use headcount::{Builder, Node, Status};

/// A wait that takes this long fails the test. No other result depends on it.
const TEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Protocol period of most nodes in these tests.
pub(crate) const PERIOD: Duration = Duration::from_millis(100);

/// Protocol period for tests in real time in which nothing may time out. The detection time is five
/// periods.
pub(crate) const LONG_PERIOD: Duration = Duration::from_secs(5);

/// Interval at which conditions are checked.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The cluster of the calling test. Another test may get the port of a node that has stopped, and
/// members still call it.
pub(crate) fn cluster_name() -> String {
    std::thread::current().name().unwrap_or("tests").to_owned()
}

/// An address where nothing listens. Each call returns its own loopback address, because a free
/// port on a shared address might be given to another test.
pub(crate) fn closed_port() -> SocketAddr {
    static CALLS: AtomicU8 = AtomicU8::new(1);
    let [.., high, low] = std::process::id().to_be_bytes();
    let call = CALLS.fetch_add(1, Ordering::Relaxed);
    match cfg!(target_os = "linux") {
        // Not the default port, at which an agent may listen on all addresses.
        true => SocketAddr::from(([127, high | 0x80, low, call], 21_600)),
        // Other systems have only one loopback address.
        false => SocketAddr::from(([127, 0, 0, 1], 21_600 + u16::from(call))),
    }
}

/// A builder for a node on a free loopback port.
pub(crate) fn loopback_builder(name: &str) -> Builder {
    Node::builder(cluster_name()).name(name).bind("127.0.0.1:0").period(PERIOD)
}

/// Starts a node that joins through `seeds`.
pub(crate) async fn start(name: &str, seeds: &[&Node]) -> Node {
    let seeds: Vec<SocketAddr> = seeds.iter().map(|seed| seed.address()).collect();
    started(loopback_builder(name).seeds(seeds)).await
}

/// Starts a node with long timeouts, on a port that no other test takes after the node has stopped.
pub(crate) async fn start_on_sockets(name: &str, seeds: &[&Node]) -> Node {
    let builder = loopback_builder(name).bind(closed_port()).period(LONG_PERIOD);
    started(builder.seeds(seeds.iter().map(|seed| seed.address()))).await
}

/// Starts a node on the transport of these tests.
pub(crate) async fn started(builder: Builder) -> Node {
    crate::transports::start(builder).await.expect("it starts")
}

/// Starts nodes with these names and waits until all have joined and see each other. The first is
/// the seed of the others.
pub(crate) async fn cluster(names: &[&str]) -> Vec<Node> {
    let mut nodes: Vec<Node> = Vec::new();
    for name in names {
        let seeds: Vec<&Node> = nodes.first().into_iter().collect();
        let node = start(name, &seeds).await;
        nodes.push(node);
    }
    for node in &nodes {
        wait_until(|| node.is_ready() && node.members().live_len() == names.len()).await;
    }
    nodes
}

/// Waits until `condition` is true.
pub(crate) async fn wait_until(condition: impl Fn() -> bool) {
    let waiting = async {
        while !condition() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    with_timeout(waiting).await;
}

/// Awaits `future`, and fails the test if that takes too long.
pub(crate) async fn with_timeout<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(TEST_TIMEOUT, future).await.expect("it finishes in time")
}

/// Waits until `node` shows member `name` with this status.
pub(crate) async fn wait_for_status(node: &Node, name: &str, status: Status) {
    wait_until(|| node.member(name).is_some_and(|member| member.status() == status)).await;
}
