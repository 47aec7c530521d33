use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use headcount::Node;
use headcount::analytics::{Presence, Reliability};

use super::harness::{cluster_name, loopback_builder, wait_until};
use super::in_memory::{start, started};

fn reliability(node: &Node, name: &str) -> Option<Reliability> {
    node.reliability().members.into_iter().find(|member| member.name.as_str() == name)
}

fn presence(node: &Node, name: &str) -> Option<Presence> {
    reliability(node, name).map(|member| member.presence)
}

async fn start_observer(path: &Path) -> Node {
    started(loopback_builder("observer").history_file(path)).await
}

/// Stops the observer for long enough to leave a gap in its history. The next observer begins at
/// the host's wall clock, which must first catch up with virtual time.
async fn stop_observer(observer: Node) {
    observer.shutdown().await;
    let restart = UNIX_EPOCH + Duration::from_millis(observer.reliability().at_ms + 10);
    std::thread::sleep(restart.duration_since(SystemTime::now()).unwrap_or_default());
}

#[tokio::test(start_paused = true)]
async fn events_of_other_members_are_recorded_even_without_a_file() {
    let observer = start("observer", &[]).await;
    let other = start("other", &[&observer]).await;
    wait_until(|| presence(&observer, "other") == Some(Presence::Up)).await;
    other.leave(Duration::from_secs(20)).await;
    wait_until(|| presence(&observer, "other") == Some(Presence::Left)).await;
    let report = observer.reliability();
    assert_eq!((report.members.len(), report.cluster.totals.failures), (1, 0));
    let history = observer.history();
    let (_, member) = history.members().next().expect("one");
    let events: Vec<&str> = member.events().map(|event| event.what.as_str()).collect();
    assert_eq!(events, ["joined", "left"]);
}

#[tokio::test(start_paused = true)]
async fn a_history_survives_the_restart_of_its_observer() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("history");
    let observer = start_observer(&path).await;
    let failing = start("failing", &[&observer]).await;
    let steady = start("steady", &[&observer]).await;
    wait_until(|| presence(&observer, "steady") == Some(Presence::Up)).await;
    wait_until(|| presence(&observer, "failing") == Some(Presence::Up)).await;
    failing.shutdown().await;
    wait_until(|| presence(&observer, "failing") == Some(Presence::Down)).await;
    let before = reliability(&observer, "failing").expect("recorded");
    assert_eq!((before.totals.failures, before.totals.recoveries), (1, 0));
    stop_observer(observer).await;

    let observer = start_observer(&path).await;
    let report = observer.reliability();
    assert_eq!((report.gaps, report.cluster.totals.failures), (1, 1));
    assert_eq!(presence(&observer, "failing"), Some(Presence::Down), "it has not come back");
    assert_eq!(
        presence(&observer, "steady"),
        Some(Presence::Unseen),
        "not heard of since the restart"
    );
    assert!(report.since_ms < before.outage.map(|outage| outage.since_ms));
    let again = start("failing", &[&observer]).await;
    let _ = steady.join([observer.address()], Duration::from_secs(20)).await;
    wait_until(|| presence(&observer, "failing") == Some(Presence::Up)).await;
    wait_until(|| presence(&observer, "steady") == Some(Presence::Up)).await;
    let after = reliability(&observer, "failing").expect("recorded");
    assert_eq!((after.totals.failures, after.totals.recoveries), (1, 1));
    assert_eq!(after.totals.restarts, 1, "another process of the name");
    assert_eq!(after.totals.mttr().samples, 0, "its outage was not seen as a whole");
    assert_eq!(reliability(&observer, "steady").map(|steady| steady.totals.restarts), Some(0));
    stop_observer(observer).await;
    drop(again);

    // Restart again, with the file written by two processes. The time between them counts for no
    // member.
    let observer = start_observer(&path).await;
    let report = observer.reliability();
    assert_eq!((report.gaps, report.cluster.totals.recoveries), (2, 1));
    let all_ms = report.at_ms - report.since_ms.expect("it has begun");
    assert!(report.watched < Duration::from_millis(all_ms));
}

#[tokio::test(start_paused = true)]
async fn only_a_long_pause_of_the_process_is_a_gap_in_the_history() {
    for (pause_s, gaps, watched_s) in [(15, 0, 16), (600, 1, 1)] {
        let observer = start("observer", &[]).await;
        tokio::time::advance(Duration::from_secs(pause_s)).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        let report = observer.reliability();
        assert_eq!(report.gaps, gaps, "{pause_s} s");
        assert!(report.watched >= Duration::from_secs(watched_s), "{report:?}");
        let all_ms = report.at_ms - report.since_ms.expect("it has begun");
        let unwatched = Duration::from_millis(all_ms) - report.watched;
        assert!(unwatched >= Duration::from_secs(gaps * pause_s), "{report:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_unusable_history_file_fails_the_start() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("history");
    let first = start_observer(&path).await;
    let second = loopback_builder("second").history_file(&path).start().await;
    let error = second.expect_err("it is in use").to_string();
    assert!(error.starts_with("history_file: ") && error.contains("a file of its own"), "{error}");
    first.shutdown().await;
    let error = Node::builder("others").bind("127.0.0.1:0").history_file(&path).start().await;
    let error = error.expect_err("another cluster").to_string();
    assert!(error.contains(&format!("belongs to the cluster {:?}", cluster_name())), "{error}");
}

#[tokio::test(start_paused = true)]
async fn the_stop_is_recorded_when_the_last_handle_is_dropped() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("history");
    drop(start_observer(&path).await);
    let written = || fs::read_to_string(&path).unwrap_or_default();
    wait_until(|| written().ends_with("\"event\":\"stopped\"}\n")).await;
}
