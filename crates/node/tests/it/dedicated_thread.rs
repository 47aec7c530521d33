//! A node whose protocol runs on a thread of its own.

use std::cell::RefCell;
use std::net::{TcpListener, UdpSocket};
use std::sync::{Arc, Barrier, Weak};
use std::thread;
use std::time::Duration;

use headcount::testing::Network;
use headcount::{Builder, Node, NodeError};
use tokio::runtime::{self, Runtime};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use crate::node::harness::{LONG_PERIOD, closed_port, loopback_builder};

const TEST_TIMEOUT: Duration = Duration::from_secs(30);

fn builder(name: &str) -> Builder {
    loopback_builder(name).period(LONG_PERIOD).dedicated_thread()
}

fn one_worker() -> Runtime {
    runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .thread_name("application")
        .enable_all()
        .build()
        .expect("a runtime")
}

async fn until(condition: impl Fn() -> bool) {
    let wait = async {
        while !condition() {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(TEST_TIMEOUT, wait).await.expect("in time");
}

/// A reference that lives as long as the node's thread. That thread drops the handlers, and this
/// handler then moves the reference into a thread-local variable.
fn thread_life(node: &Node) -> Weak<()> {
    thread_local!(static KEPT: RefCell<Option<Arc<()>>> = const { RefCell::new(None) });
    struct Marker(Arc<()>);
    impl Drop for Marker {
        fn drop(&mut self) {
            KEPT.set(Some(Arc::clone(&self.0)));
        }
    }
    let marker = Marker(Arc::new(()));
    let life = Arc::downgrade(&marker.0);
    node.serve("marker", move |body| {
        let _marker = &marker;
        async { body }
    });
    life
}

/// A stopping node waits at most a second for its thread. Only the tests of real timing rely on
/// that being enough.
async fn assert_thread_ended(life: &Weak<()>) {
    if cfg!(feature = "system-tests") {
        assert_eq!(life.strong_count(), 0);
    }
    until(|| life.strong_count() == 0).await;
}

#[test]
fn the_protocol_answers_while_a_handler_blocks_the_only_worker() {
    assert_serves_while_blocked(LONG_PERIOD, Duration::ZERO);
}

#[cfg(feature = "system-tests")]
#[test]
fn a_node_stays_a_member_while_a_handler_blocks_for_longer_than_the_detection_time() {
    assert_serves_while_blocked(Duration::from_secs(1), Duration::from_secs(7));
}

fn assert_serves_while_blocked(period: Duration, blocked_for: Duration) {
    let builder = |name| builder(name).period(period);
    let (own, other) = (one_worker(), one_worker());
    let busy = own.block_on(builder("busy").start()).expect("it starts");
    let peer = other.block_on(builder("peer").seeds([busy.address()]).start()).expect("it starts");
    other.block_on(until(|| peer.member("busy").is_some() && busy.member("peer").is_some()));
    let barrier = Arc::new(Barrier::new(2));
    let (release, (entered, mut entries)) = (Arc::clone(&barrier), mpsc::unbounded_channel());
    busy.serve("block", move |body| {
        entered.send(thread::current().name().map(str::to_owned)).expect("the test waits");
        release.wait();
        async { body }
    });
    let meanwhile = async {
        let thread = timeout(TEST_TIMEOUT, entries.recv()).await.expect("in time").flatten();
        sleep(blocked_for).await;
        let is_serving = peer.member("busy").is_some_and(|it| it.is_serving());
        let answers = peer.view_of("busy").await.is_ok();
        barrier.wait();
        assert_eq!((thread.as_deref(), is_serving, answers), (Some("application"), true, true));
    };
    let (reply, ()) =
        other.block_on(async { tokio::join!(peer.call("busy", "block", "body"), meanwhile) });
    assert_eq!(reply.expect("an answer"), "body");
}

#[tokio::test]
async fn a_shutdown_cancels_handlers_and_ends_the_thread() {
    let node = builder("a").start().await.expect("it starts");
    let peer = builder("b").seeds([node.address()]).start().await.expect("it starts");
    until(|| peer.member("a").is_some()).await;
    let (life, held) = (thread_life(&node), Arc::new(()));
    let handlers = Arc::downgrade(&held);
    node.serve("endless", move |_| {
        let held = Arc::clone(&held);
        async move {
            let _held = held;
            std::future::pending().await
        }
    });
    let stop = async {
        until(|| handlers.strong_count() == 2).await;
        node.shutdown().await;
        assert_thread_ended(&life).await;
    };
    assert!(tokio::join!(peer.call("a", "endless", ""), stop).0.is_err());
    until(|| handlers.strong_count() == 0).await;
}

#[tokio::test]
async fn dropping_the_last_handle_ends_the_thread() {
    for builder in [builder("a"), builder("a").tcp_only()] {
        let life = thread_life(&builder.start().await.expect("it starts"));
        until(|| life.strong_count() == 0).await;
    }
}

#[test]
fn the_end_of_the_runtime_stops_the_node_and_ends_the_thread() {
    let runtime = one_worker();
    let node = runtime.block_on(builder("a").bind(closed_port()).start()).expect("it starts");
    let life = thread_life(&node);
    drop(runtime);
    one_worker().block_on(assert_thread_ended(&life));
    assert!(!node.condition().running);
    assert!(UdpSocket::bind(node.bound()).is_ok() && TcpListener::bind(node.bound()).is_ok());
}

#[tokio::test]
async fn a_failed_start_names_its_cause() {
    let node = builder("a").start().await.expect("it starts");
    let taken = builder("b").bind(node.bound()).start().await;
    assert!(matches!(taken, Err(NodeError::Bind { .. })));
    let custom = builder("b").start_on(Network::new(1).bind(node.bound())).await;
    assert!(matches!(custom, Err(NodeError::Setting { field: "dedicated_thread", .. })));
}
