//! What a graceful leave waits for, and what it reports.

use std::time::{Duration, SystemTime};

use headcount::store::{Published, SharedMap};
use headcount::testing::Cluster;
use headcount::{Node, Serving, keys};
use tokio::time::{Instant, sleep, timeout};
use tracing::Level;

use crate::log::{logged, warns_of_loss};

const SECOND: Duration = Duration::from_secs(1);
const SETTLE: Duration = Duration::from_secs(20);

/// The deadline of an agent.
const LONG: Duration = Duration::from_secs(33);

fn map(node: &Node) -> SharedMap {
    node.store().map("m", None)
}

/// Returns whether the writes are delivered, and how long that took. Checks that a loss is logged.
async fn timed_leave(node: &Node) -> (bool, Duration) {
    let (began, mut outcome) = (Instant::now(), (false, Duration::ZERO));
    let leaving = async { outcome = (node.leave(LONG).await.writes_delivered, began.elapsed()) };
    let is_logged = warns_of_loss(&logged(Level::WARN, leaving).await);
    assert_eq!(is_logged, !outcome.0);
    outcome
}

async fn leave(node: &Node) -> bool {
    timed_leave(node).await.0
}

#[tokio::test(start_paused = true)]
async fn a_joining_node_delivers_its_entry_or_its_message() {
    for is_message in [false, true] {
        let mut cluster = Cluster::start(2).await;
        sleep(SETTLE).await;
        let mut messages = cluster.node("n1").store().subscribe("topic");
        let script = cluster.add("script", |it| it).await;
        cluster.delay(SECOND / 20, ["script"], ["n0", "n1"]);
        match is_message {
            true => script.store().publish("topic", "v").unwrap(),
            false => map(&script).put("k", "v").unwrap(),
        }
        assert!(leave(&script).await);
        cluster.kill("script").await;
        let message = timeout(SETTLE, messages.next()).await;
        assert_eq!(matches!(message, Ok(Some(Published::Message { .. }))), is_message);
        assert_eq!(map(cluster.node("n1")).get("k").is_some(), !is_message);
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_cannot_join_reports_its_writes_as_lost_even_with_a_file() {
    for is_message in [false, true] {
        let folder = tempfile::tempdir().unwrap();
        let mut cluster = Cluster::start(1).await;
        cluster.freeze("n0").await;
        let script = cluster.add("script", |it| it.state_file(folder.path().join("s"))).await;
        match is_message {
            true => script.store().publish("topic", "v").unwrap(),
            false => map(&script).put("k", "v").unwrap(),
        }
        let (is_delivered, time) = timed_leave(&script).await;
        assert!(!is_delivered && (SECOND * 3 / 2..SECOND * 5).contains(&time), "{time:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_only_host_delivers_its_entries_only_to_its_file() {
    for saves in [false, true] {
        let folder = tempfile::tempdir().unwrap();
        let mut cluster = Cluster::new(0);
        let node = cluster.add("a", |it| it.state_file(folder.path().join("a")).save_maps(saves));
        let node = node.await;
        map(&node).put("k", "v").unwrap();
        assert_eq!(leave(&node).await, saves);
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_peer_gets_three_seconds_and_a_detection_time_more_for_a_message() {
    for (has_message, limit) in [(false, SECOND * 3), (true, SECOND * 8)] {
        let mut cluster = Cluster::start(2).await;
        sleep(SETTLE).await;
        cluster.freeze("n1").await;
        let node = cluster.node("n0");
        map(node).put("k", "v").unwrap();
        if has_message {
            node.store().publish("topic", "v").unwrap();
        }
        let (is_delivered, time) = timed_leave(node).await;
        assert!(!is_delivered && time <= limit + SECOND / 100, "{time:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_reaches_a_peer_that_stalls_for_three_seconds() {
    let mut cluster = Cluster::start(3).await;
    sleep(SETTLE).await;
    let (node, mut messages) =
        (cluster.node("n0").clone(), cluster.node("n1").store().subscribe("t"));
    cluster.freeze("n1").await;
    node.store().publish("t", "v").unwrap();
    let (is_delivered, ()) = tokio::join!(leave(&node), async {
        sleep(SECOND * 3).await;
        cluster.thaw("n1");
    });
    assert!(is_delivered && timeout(SECOND, messages.next()).await.is_ok());
}

/// Two encrypted nodes with a round trip of a second.
async fn distant_pair() -> Cluster {
    let (mut cluster, key) = (Cluster::new(0), keys::generate().expect("a key").to_text());
    for name in ["n0", "n1"] {
        cluster.add(name, |it| it.keys(&key)).await;
    }
    sleep(SETTLE).await;
    cluster.delay(SECOND / 2, ["n0", "n1"], ["n0", "n1"]);
    sleep(SETTLE).await;
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_distant_peer_does_not_count_as_silent_and_gets_the_entries() {
    let mut cluster = distant_pair().await;
    let node = cluster.node("n0");
    (0..50).for_each(|key| map(node).put(key.to_string(), vec![7; 2_000]).unwrap());
    assert!(leave(node).await);
    cluster.kill("n0").await;
    assert_eq!(map(cluster.node("n1")).len(), 50);
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_answers_gets_more_than_a_detection_time_for_the_messages() {
    let cluster = distant_pair().await;
    let node = cluster.node("n0");
    (0..15).for_each(|_| node.store().publish("topic", vec![7; 60_000]).unwrap());
    let (is_delivered, time) = timed_leave(node).await;
    assert!(is_delivered && time > SECOND * 7, "{time:?}");
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_is_heard_but_answers_no_request_counts_as_silent() {
    let cluster = Cluster::start(3).await;
    sleep(SETTLE).await;
    cluster.cut_one_way(["n0"], ["n1", "n2"]);
    cluster.node("n0").store().publish("topic", "v").unwrap();
    let (is_delivered, time) = timed_leave(cluster.node("n0")).await;
    assert!(!is_delivered && time <= SECOND * 8, "{time:?}");
}

#[tokio::test(start_paused = true)]
async fn a_map_refuses_writes_once_the_leave_hands_it_over() {
    let cluster = Cluster::start(2).await;
    let node = cluster.node("n0");
    node.serve("slow", |body| async {
        sleep(SECOND).await;
        body
    });
    node.set_serving(Serving::Draining).await.unwrap();
    let writes = async {
        let mut count = 0;
        while map(node).put(count.to_string(), "v").is_ok() && count < 1_000 {
            count += 1;
            sleep(SECOND / 100).await;
        }
        count
    };
    let later = async {
        sleep(SECOND / 10).await;
        node.leave(LONG).await
    };
    let (_, count, left) = tokio::join!(cluster.node("n1").call("n0", "slow", ""), writes, later);
    assert!(left.writes_delivered && (100..200).contains(&count), "{count}");
    assert_eq!(map(cluster.node("n1")).len(), count);
    assert!(map(node).delete("0").unwrap_err().to_string().contains("is leaving"));
}

async fn with_clock_of_peer(ahead_ms: i64) -> Cluster {
    let mut cluster = Cluster::new(0);
    cluster.set_clock("n1", ahead_ms);
    for name in ["n0", "n1"] {
        cluster.add(name, |it| it).await;
    }
    cluster.agreement().await;
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_refused_entry_is_reported_and_the_others_are_delivered() {
    let cluster = with_clock_of_peer(-20_000).await;
    let node = cluster.node("n0");
    (0..50).for_each(|key| map(node).put(key.to_string(), vec![7; 60_000]).unwrap());
    map(node).put_at(SystemTime::now() + SECOND * 3_599, "ahead", "v").unwrap();
    assert!(!leave(node).await);
    assert_eq!(map(cluster.node("n1")).len(), 50);
}

#[tokio::test(start_paused = true)]
async fn an_entry_that_has_expired_at_the_peer_is_not_refused() {
    let cluster = with_clock_of_peer(20_000).await;
    let brief = cluster.node("n0").store().map("brief", Some(SECOND * 10));
    brief.put("k", "v").unwrap();
    brief.delivered(SECOND).await.unwrap();
    assert!(leave(cluster.node("n0")).await);
}

#[tokio::test(start_paused = true)]
async fn a_wait_after_a_bulk_load_does_not_list_what_the_peer_has() {
    let cluster = Cluster::start(2).await;
    let own = map(cluster.node("n0"));
    (0..40_000).for_each(|key| own.put(key.to_string(), "v").unwrap());
    cluster.until(|| map(cluster.node("n1")).len() == 40_000).await;
    cluster.delay(SECOND / 10, ["n0", "n1"], ["n0", "n1"]);
    own.put("last", "v").unwrap();
    own.delivered(SECOND * 2).await.unwrap();
    assert!(map(cluster.node("n1")).get("last").is_some());
}
