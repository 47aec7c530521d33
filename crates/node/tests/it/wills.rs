//! Wills of embedded nodes, in virtual time.

use std::cell::RefCell;
use std::io;
use std::time::Duration;

use headcount::health::HealthLevel;
use headcount::testing::Cluster;
use headcount::{Events, Node};
use tokio::time::sleep;

const AT_ONCE: Duration = Duration::from_millis(10);

thread_local! {
    static LOG: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// Writes to the log of the test that runs on this thread.
struct Log;

impl io::Write for Log {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        LOG.with_borrow_mut(|log| log.write(line))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Failures and restarts in the logs of all nodes.
fn logged() -> [usize; 2] {
    let log = LOG.with_borrow(|log| String::from_utf8_lossy(log).into_owned());
    ["event=failed", "event=restarted"].map(|event| log.matches(event).count())
}

/// Four nodes that have given their wills, and the first of them.
async fn cluster() -> (Cluster, Node) {
    // Fails if another test has done it.
    let _ = tracing_subscriber::fmt().with_ansi(false).with_writer(|| Log).try_init();
    LOG.take();
    let cluster = Cluster::start(4).await;
    sleep(Duration::from_secs(5)).await;
    let first = cluster.node("n0").clone();
    (cluster, first)
}

fn about(events: &mut Events, name: &str) -> Vec<&'static str> {
    let events = std::iter::from_fn(|| events.try_next());
    let events = events.filter(|event| event.member().is_some_and(|it| it.name().as_str() == name));
    events.map(|event| event.name()).collect()
}

/// Failures and restarts in the history.
fn recorded(node: &Node) -> (u64, u64) {
    let figures = node.reliability().cluster.totals;
    (figures.failures, figures.restarts)
}

#[tokio::test(start_paused = true)]
async fn a_crash_is_an_event_at_once_and_reaches_log_health_and_history_a_second_later() {
    let (mut cluster, n0) = cluster().await;
    let mut events = n0.events();
    cluster.kill("n3").await;
    sleep(AT_ONCE).await;
    assert!(cluster.nodes().all(|node| node.member("n3").is_some_and(|it| it.is_proven_dead())));
    assert_eq!(about(&mut events, "n3"), ["failed"]);
    sleep(Duration::from_millis(900)).await;
    assert_eq!(
        (n0.health().level, n0.health().missing, recorded(&n0)),
        (HealthLevel::Healthy, 1, (0, 0))
    );
    assert_eq!(logged(), [0, 0]);
    sleep(Duration::from_millis(1_100)).await;
    assert_eq!(logged(), [3, 0]);
    assert_eq!((n0.health().level, recorded(&n0)), (HealthLevel::Degraded, (1, 0)));
}

#[tokio::test(start_paused = true)]
async fn a_quick_restart_emits_two_events_but_is_logged_only_as_a_restart() {
    let (mut cluster, n0) = cluster().await;
    let mut events = n0.events();
    cluster.kill("n3").await;
    sleep(Duration::from_millis(900)).await;
    cluster.add("n3", |builder| builder).await;
    sleep(Duration::from_secs(3)).await;
    assert_eq!(about(&mut events, "n3"), ["failed", "restarted"]);
    assert_eq!(logged(), [0, 3]);
    assert_eq!((n0.health().level, recorded(&n0)), (HealthLevel::Healthy, (0, 1)));
}

#[tokio::test(start_paused = true)]
async fn a_leave_is_not_a_proven_crash_even_if_its_datagrams_are_lost() {
    let (mut cluster, n0) = cluster().await;
    cluster.lose(1.0, ["n3"], ["n0", "n1", "n2"]);
    cluster.node("n3").leave(AT_ONCE).await;
    cluster.kill("n3").await;
    cluster.until(|| n0.members().live_len() == 3).await;
    assert_eq!(n0.stats().protocol.failures_proven, 0);
}

#[tokio::test(start_paused = true)]
async fn a_node_without_fast_crash_detection_takes_no_part_but_accepts_crash_proofs() {
    let (mut cluster, n0) = cluster().await;
    let without = cluster.add("without", |builder| builder.will(false)).await;
    sleep(Duration::from_secs(5)).await;
    cluster.kill("n3").await;
    sleep(Duration::from_secs(20)).await;
    let stats = without.stats().protocol;
    assert_eq!((stats.wills_taken, stats.failures_proven), (0, 1));
    cluster.kill("without").await;
    cluster.agreement().await;
    assert!(!n0.member("without").expect("known").is_proven_dead());
}

#[tokio::test(start_paused = true)]
async fn each_member_of_a_stable_cluster_registers_with_three_watchers_only_once() {
    let (cluster, _) = cluster().await;
    sleep(Duration::from_secs(300)).await;
    assert_eq!(cluster.nodes().map(|node| node.stats().protocol.wills_taken).sum::<u64>(), 4 * 3);
}
