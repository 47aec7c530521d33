//! What the state file keeps, and when it is written.

use std::path::Path;

use serde_json::{Value, json};
use tokio::time::sleep;

use super::*;
use crate::driver::publisher::tests::engine;
use crate::testing::Cluster;

const SECOND: Duration = Duration::from_secs(1);

fn names(peers: &[SavedPeer]) -> Vec<&str> {
    peers.iter().map(|peer| peer.name.as_str()).collect()
}

fn read(path: &Path) -> Saved {
    serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap()
}

/// The node "a" writes the file. Its peer n0 runs, n1 has left, and n2 has failed.
async fn settled_cluster(path: &Path) -> Cluster {
    let mut cluster = Cluster::start(3).await;
    cluster.add("a", |it| it.state_file(path)).await;
    sleep(SAVE_INTERVAL + SECOND).await;
    cluster.node("n1").leave(SECOND).await;
    cluster.kill("n2").await;
    sleep(SAVE_INTERVAL * 2).await;
    cluster
}

#[tokio::test(start_paused = true)]
async fn the_file_is_written_within_ten_seconds_of_a_change_and_not_otherwise() {
    let path = tempfile::NamedTempFile::new().unwrap().into_temp_path();
    let mut cluster = settled_cluster(&path).await;
    assert_eq!(names(&read(&path).known), ["n0", "n2"]);
    std::fs::remove_file(&path).unwrap();
    cluster.set_clock("a", 300);
    sleep(SAVE_INTERVAL * 2).await;
    assert!(!path.exists(), "a small drift of the clock is no change");
    cluster.node("a").forget(&["n2"]).await.unwrap();
    sleep(SECOND * 10).await;
    assert_eq!(names(&read(&path).known), ["n0"]);
}

#[tokio::test(start_paused = true)]
async fn a_failed_write_is_repeated_within_ten_seconds_although_nothing_changes() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("lib/state");
    let cluster = settled_cluster(&path).await;
    let has_problem = || cluster.node("a").problems().iter().any(|it| it.kind == "state_file");
    assert!(has_problem());
    std::fs::create_dir(folder.path().join("lib")).unwrap();
    sleep(SECOND * 10).await;
    assert!(!has_problem());
    assert_eq!(names(&read(&path).known), ["n0", "n2"]);
}

#[tokio::test(start_paused = true)]
async fn an_unacknowledged_leave_keeps_live_members_in_the_file_even_if_a_peer_left_earlier() {
    let path = tempfile::NamedTempFile::new().unwrap().into_temp_path();
    let mut cluster = settled_cluster(&path).await;
    cluster.cut(["a"], ["n0", "n1"]);
    cluster.node("a").leave(SECOND).await;
    cluster.kill("a").await;
    assert_eq!(names(&read(&path).members.unwrap()), ["n2", "n0"], "the missing come first");
}

#[test]
fn replacements_are_bounded_and_ended_lives_return_only_in_the_same_cluster() {
    let (id, life, keys) = (MemberId::of("b"), engine().table().own_life(), KeyList::plain());
    let (same, other) = (keys.fingerprints(), vec!["other".to_owned()]);
    for (has_met_peer, written, returns) in
        [(true, &same, true), (false, &same, false), (true, &other, false)]
    {
        let (mut saved, mut engine) = (Saved::default(), engine());
        saved.follow_facts(&Persistent {
            stored: Stored {
                ended: vec![(id, life)],
                replacements: vec![(id, life, id); 1_025],
                ..Stored::default()
            },
            peers: Vec::new(),
            now: Time::ZERO,
            unix_ms: 0,
            has_met_peer,
            is_forming: false,
            key_fingerprints: written.clone(),
        });
        assert_eq!(saved.replacements.len(), 1_024);
        saved.restore(&mut engine, Time::ZERO, &keys);
        assert_eq!(engine.table().ended_lives().next(), returns.then_some((id, life)));
    }
}

#[test]
fn the_file_of_an_older_release_belongs_to_the_cluster_and_an_absent_file_does_not() {
    for (generation, is_of_cluster) in [(1, true), (0, false)] {
        let mut saved = Saved { generation, ..Saved::default() };
        saved.restore(&mut engine(), Time::ZERO, &KeyList::plain());
        assert_eq!(saved.is_of_cluster, is_of_cluster);
    }
}

#[tokio::test(start_paused = true)]
async fn the_settings_and_peers_of_a_file_without_facts_are_kept_until_they_have_moved() {
    let path = tempfile::NamedTempFile::new().unwrap().into_temp_path();
    // The file of another name is written at once, before the node has published its facts.
    let old = json!({
        "version": 1, "cluster": "testing", "name": "old", "generation": 1, "peers": ["10.9.9.9:1"],
        "epoch": 3, "bans": [{ "name": "x", "until_ms": u64::MAX, "reason": "" }],
        "parameters": { "detector": 3, "detection_time_ms": 4_500, "period_ms": 900, "changed_by": 0 },
    });
    std::fs::write(&path, old.to_string()).unwrap();
    let file = || serde_json::from_slice::<Value>(&std::fs::read(&path).unwrap()).unwrap();
    let twins = |file: &Value| json!(["peers", "epoch", "bans", "parameters"].map(|it| &file[it]));

    let mut cluster = Cluster::new(1);
    cluster.add("a", |it| it.state_file(&path)).await;
    cluster.until(|| file()["name"] == "a").await;
    assert_eq!((twins(&file()), file().get("facts")), (twins(&old), None));

    sleep(SAVE_INTERVAL + SECOND).await;
    assert_eq!(twins(&file()), json!([null, null, null, null]));
    assert_eq!(file()["known"][0]["address"], "10.9.9.9:1");
    cluster.kill("a").await;
    let node = cluster.add("a", |it| it.state_file(&path)).await;
    sleep(SECOND).await;
    assert_eq!(node.bans()[0].name.as_str(), "x");
    assert_eq!(node.parameters().period, Duration::from_millis(900));
}
