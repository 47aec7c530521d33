//! What the state file keeps, and when it is written.

use std::path::Path;

use tokio::time::sleep;

use super::*;
use crate::driver::publisher::tests::{engine, engine_with_peers};
use crate::testing::Cluster;

const SECOND: Duration = Duration::from_secs(1);

/// Peers whose names and ports are the times of their loss.
fn with_lost_peers(times_ms: impl IntoIterator<Item = u16>) -> Saved {
    let peer = |ms: u16| SavedPeer {
        name: ms.to_string(),
        address: ([127, 0, 0, 2], ms).into(),
        lost_ms: ms.into(),
        zone: String::new(),
        claim: String::new(),
    };
    Saved { known: times_ms.into_iter().map(peer).collect(), ..Saved::default() }
}

fn members(peers: u16) -> Members {
    engine_with_peers(peers, Time::ZERO).snapshot(Time::ZERO)
}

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
fn a_lost_peer_is_kept_until_it_is_banned_or_expires_while_another_peer_is_live() {
    let bans = [Ban { name: Name::new("3").unwrap(), until_ms: u64::MAX, reason: String::new() }];
    for (live, expected) in [(0, ["0", "2", "1"]), (1, ["p0", "0", "2"])] {
        let mut saved = with_lost_peers(0..4);
        saved.follow_peers(&members(live), &bans, 1_001, SECOND);
        assert_eq!(names(&saved.known), expected);
    }
}

#[test]
fn at_most_64_live_peers_and_the_64_latest_lost_ones_are_kept() {
    let mut saved = with_lost_peers(1..=100);
    saved.follow_peers(&members(65), &[], 100, SECOND);
    let (live, lost): (Vec<_>, Vec<_>) =
        saved.known.iter().map(|it| it.lost_ms).partition(|ms| *ms == 0);
    assert_eq!((live.len(), lost), (33, (37..=100).rev().collect()));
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
            facts: Default::default(),
            now: Time::ZERO,
            unix_ms: 0,
            has_met_peer,
            key_fingerprints: written.clone(),
            ended: vec![(id, life)],
            replacements: vec![(id, life, id); 1_025],
            epoch: 0,
            parameters: None,
            bans: Vec::new(),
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
