//! A writer waits until its writes to shared maps can survive its crash.

use std::time::{Duration, SystemTime};

use headcount::internal::MapInternals;
use headcount::store::{DeliveryError, SharedMap};
use headcount::testing::Cluster;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);

fn map(cluster: &Cluster, name: &str) -> SharedMap {
    cluster.node(name).store().map("m", None)
}

/// Writes an entry. Returns the result of the wait, and its time in milliseconds.
async fn write(map: &SharedMap, value: &'static str) -> (Result<(), DeliveryError>, u128) {
    let start = Instant::now();
    map.put("k", value).expect("a small entry");
    (map.delivered(SECOND * 3).await, start.elapsed().as_millis())
}

#[tokio::test(start_paused = true)]
async fn writes_of_any_number_and_size_are_at_the_peer_when_the_wait_ends() {
    for (count, bytes) in [(1, 1), (16, 60_000), (17, 60_000), (20_000, 1)] {
        let cluster = Cluster::start(2).await;
        cluster.delay(SECOND / 100, ["n0", "n1"], ["n0", "n1"]);
        let own = map(&cluster, "n0");
        (0..count).for_each(|key| own.put(key.to_string(), vec![7; bytes]).unwrap());
        own.delivered(SECOND * 10).await.unwrap();
        assert_eq!(map(&cluster, "n1").entries().len(), count);

        own.delete("0").unwrap();
        own.delivered(SECOND).await.unwrap();
        assert_eq!(map(&cluster, "n1").get("0"), None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_hundred_writers_share_two_round_trips() {
    let cluster = Cluster::start(2).await;
    cluster.delay(SECOND / 20, ["n0", "n1"], ["n0", "n1"]);
    write(&map(&cluster, "n0"), "opens the connection").await.0.unwrap();
    assert!((100..110).contains(&write(&map(&cluster, "n0"), "one round trip").await.1));

    let start = Instant::now();
    let mut writers = JoinSet::new();
    for key in 0..100 {
        let (own, peer) = (map(&cluster, "n0"), map(&cluster, "n1"));
        writers.spawn(async move {
            own.put(key.to_string(), "v").unwrap();
            own.delivered(SECOND).await.unwrap();
            assert!(peer.get(&key.to_string()).is_some());
        });
    }
    writers.join_all().await;
    assert!(start.elapsed() < SECOND / 2, "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_silent_peer_delays_one_write_if_another_peer_answers() {
    for silent in ["n1", "n2"] {
        let mut cluster = Cluster::start(3).await;
        cluster.freeze(silent).await;
        let (result, time_ms) = write(&map(&cluster, "n0"), "first").await;
        assert!(result.is_ok() && time_ms < 300, "{result:?} {time_ms}");
        assert!(write(&map(&cluster, "n0"), "second").await.1 < 50);
    }
}

#[tokio::test(start_paused = true)]
async fn behind_a_cut_the_wait_fails_at_its_deadline_and_later_at_once_despite_a_file() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(1).await;
    cluster.add("a", |it| it.state_file(folder.path().join("a"))).await;
    sleep(SECOND * 10).await;
    cluster.cut(["a"], ["n0"]);
    assert_eq!(write(&map(&cluster, "a"), "1").await, (Err(DeliveryError::TimedOut), 3_000));
    cluster.kill("a").await;
    cluster.add("a", |it| it.state_file(folder.path().join("a"))).await;
    assert_eq!(write(&map(&cluster, "a"), "2").await, (Err(DeliveryError::Alone), 0));
}

#[tokio::test(start_paused = true)]
async fn a_session_is_no_other_host() {
    let mut cluster = Cluster::start(1).await;
    cluster.add("session", |it| it.tag("session", "n0")).await;
    cluster.agreement().await;
    assert_eq!(write(&map(&cluster, "n0"), "1").await, (Err(DeliveryError::OnlyCopy), 0));
}

#[tokio::test(start_paused = true)]
async fn an_entry_that_the_peer_refuses_is_not_delivered() {
    let mut cluster = Cluster::new(0);
    cluster.set_clock("n1", -20_000);
    for name in ["n0", "n1"] {
        cluster.add(name, |it| it).await;
    }
    cluster.agreement().await;
    map(&cluster, "n0").put_at(SystemTime::now() + SECOND * 3_599, "k", "v").unwrap();
    assert_eq!(map(&cluster, "n0").delivered(SECOND).await, Err(DeliveryError::TimedOut));
}

#[tokio::test(start_paused = true)]
async fn a_sole_node_saves_for_each_waiter_without_a_pause_and_fails_if_it_cannot() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("a.maps");
    let mut cluster = Cluster::new(0);
    cluster.add("a", |it| it.state_file(folder.path().join("a"))).await;
    for value in ["first", "second", "third"] {
        assert_eq!(write(&map(&cluster, "a"), value).await, (Ok(()), 0));
        assert!(String::from_utf8_lossy(&std::fs::read(&file).unwrap()).contains(value));
        assert!(std::fs::read_to_string(folder.path().join("a")).unwrap().contains("saves_maps"));
    }
    std::fs::remove_file(&file).unwrap();
    std::fs::create_dir(&file).unwrap();
    assert_eq!(write(&map(&cluster, "a"), "fourth").await, (Err(DeliveryError::NotSaved), 0));
    std::fs::remove_dir(&file).unwrap();
    assert_eq!(write(&map(&cluster, "a"), "fifth").await, (Ok(()), 0));
}

#[tokio::test(start_paused = true)]
async fn the_wait_ends_as_soon_as_the_only_peer_has_failed() {
    let cluster = Cluster::start(2).await;
    cluster.cut(["n0"], ["n1"]);
    let own = map(&cluster, "n0");
    own.put("k", "v").unwrap();
    let has_failed = || cluster.node("n0").members().live_len() == 1;
    let ((result, ended), failed) =
        tokio::join!(async { (own.delivered(SECOND * 60).await, Instant::now()) }, async {
            cluster.until(has_failed).await;
            Instant::now()
        });
    assert_eq!(result, Err(DeliveryError::Alone));
    let apart = ended.max(failed) - ended.min(failed);
    assert!(apart < SECOND / 2, "{apart:?}");
}

#[tokio::test(start_paused = true)]
async fn the_wait_for_one_entry_ignores_a_bulk_load_and_a_refused_entry() {
    let mut cluster = Cluster::new(0);
    cluster.set_clock("n1", -20_000);
    for name in ["n0", "n1"] {
        cluster.add(name, |it| it).await;
    }
    cluster.agreement().await;
    cluster.delay(SECOND / 10, ["n0", "n1"], ["n0", "n1"]);
    let own = map(&cluster, "n0");
    (0..500).for_each(|key| own.put(key.to_string(), vec![7; 60_000]).unwrap());
    own.put_at(SystemTime::now() + SECOND * 3_599, "ahead", "v").unwrap();
    own.put("k", "v").unwrap();
    let wait = |key| own.entry_delivered(key, SECOND * 2);
    let results = tokio::join!(own.delivered(SECOND * 2), wait("ahead"), wait("k"));
    assert_eq!(results, (Err(DeliveryError::TimedOut), Err(DeliveryError::TimedOut), Ok(())));
    assert!(map(&cluster, "n1").get("k").is_some());
}
