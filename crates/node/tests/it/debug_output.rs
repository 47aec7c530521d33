//! What `{:?}` shows of handles and snapshots.

use std::future::{pending, ready};
use std::time::Duration;

use headcount::testing::Cluster;
use tokio::sync::mpsc;
use tokio::time::timeout;

#[tokio::test(start_paused = true)]
async fn the_handles_of_jobs_show_their_settings_their_key_and_their_count() {
    let cluster = Cluster::start(1).await;
    let changes = cluster.node("n0").watch_ownership(|_| true).go_on_alone_after(Duration::ZERO);
    let expected = "OwnershipChanges { go_on_alone_after: Some(0ns), requires_quorum: false, .. }";
    assert_eq!(format!("{changes:?}"), expected);

    let (sender, mut started) = mpsc::channel(1);
    let jobs = changes.spawn_jobs(["mail"], move |job| {
        sender.try_send(job).expect("only one job starts");
        pending::<Result<(), String>>()
    });
    let job = timeout(Duration::from_secs(60), started.recv()).await.unwrap().unwrap();
    assert_eq!(format!("{job:?}"), r#"Job { key: "mail", .. }"#);
    assert_eq!(format!("{jobs:?}"), "Jobs { running: 1, .. }");
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_shows_each_member_and_the_view_id() {
    let cluster = Cluster::start(2).await;
    let members = cluster.node("n0").members();
    let shown = format!("{members:?}");
    assert!(shown.contains(&format!("live: 2, view_id: {}", members.view_id())), "{shown}");
    assert!(members.iter().all(|member| shown.contains(&format!("{member:?}"))), "{shown}");
}

#[tokio::test(start_paused = true)]
async fn an_owned_map_shows_its_length_and_a_value_itself() {
    let cluster = Cluster::start(1).await;
    let map = cluster.node("n0").watch_ownership(|_| true).into_map();
    let value = map.get_or_load("k", || ready(Ok::<_, String>(7))).await.unwrap();
    assert_eq!(format!("{map:?} {value:?}"), "OwnedMap { len: 1, .. } 7");
}
