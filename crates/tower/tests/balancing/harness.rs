//! Starts nodes in memory, for tests in virtual time, and reads their changes.

use std::future::Future;
use std::net::SocketAddr;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use headcount::testing::Network;
use headcount::{Builder, Node};
use headcount_tower::{Replica, ServingMembers};
use tower::discover::Change;

/// A wait that takes this long fails the test. No other result depends on it.
const TEST_TIMEOUT: Duration = Duration::from_secs(60);

/// A builder for a node with the tag `http` for `port`.
pub(crate) fn replica(name: &str, port: u16) -> Builder {
    node(name).tag("http", format!(":{port}"))
}

/// A builder for a node without tags.
pub(crate) fn node(name: &str) -> Builder {
    let period = Duration::from_millis(200);
    Node::builder("tests").name(name).period(period)
}

/// Starts a node that joins through `seeds`. No address is used twice, so the clusters of parallel
/// tests never meet.
pub(crate) async fn start(builder: Builder, seeds: &[&Node]) -> Node {
    static NETWORK: LazyLock<Network> = LazyLock::new(|| Network::new(0));
    static PORTS: AtomicU16 = AtomicU16::new(1);
    let memory = NETWORK.bind(([127, 0, 0, 1], PORTS.fetch_add(1, Ordering::Relaxed)).into());
    let seeds: Vec<SocketAddr> = seeds.iter().map(|seed| seed.address()).collect();
    builder.seeds(seeds).start_on(memory).await.expect("it starts")
}

/// Waits until `condition` is true.
pub(crate) async fn wait_until(condition: impl Fn() -> bool) {
    let waiting = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    with_timeout(waiting).await;
}

/// Awaits `future`, and fails the test if that takes too long.
pub(crate) async fn with_timeout<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(TEST_TIMEOUT, future).await.expect("it finishes in time")
}

/// The next change, as `+name port` or `-name`.
pub(crate) async fn next(members: &mut ServingMembers<SocketAddr>) -> String {
    describe(&with_timeout(members.next()).await.expect("the node runs"))
}

/// All changes until there are none for 50 ms.
pub(crate) async fn available_changes(members: &mut ServingMembers<SocketAddr>) -> Vec<String> {
    let mut all = Vec::new();
    let quiet = Duration::from_millis(50);
    while let Ok(Some(change)) = tokio::time::timeout(quiet, members.next()).await {
        all.push(describe(&change));
    }
    all
}

fn describe(change: &Change<headcount::Name, Replica<SocketAddr>>) -> String {
    match change {
        Change::Insert(name, replica) => format!("+{name} {}", replica.endpoint().port()),
        Change::Remove(name) => format!("-{name}"),
    }
}
