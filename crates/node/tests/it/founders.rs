//! A node without seeds may begin a cluster, or may be the restarted seed of a running one.

use std::time::Duration;

use headcount::internal::StoreInternals;
use headcount::testing::Cluster;
use headcount::view::View;
use headcount::{Builder, Node};
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);

/// A [`Cluster`] would add seeds of its own.
async fn add_alone(cluster: &mut Cluster, name: &str) -> Node {
    cluster.add(name, |_| Node::builder("testing").name(name)).await
}

fn has_entry(node: &Node) -> bool {
    node.store().map("m", None).get("k").is_some()
}

/// `seed` has no seeds, and is the only seed of the others. The map has one entry.
async fn with_one_seed(size: usize) -> Cluster {
    let mut cluster = Cluster::new(size as u64);
    let seed = add_alone(&mut cluster, "seed").await;
    for name in (1..size).map(|number| format!("n{number}")) {
        cluster.add(&name, |_| Node::builder("testing").name(&name).seeds([seed.address()])).await;
    }
    seed.store().map("m", None).put("k", "v").expect("a small entry");
    sleep(SECOND * 3).await;
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_restarted_seed_is_synchronized_and_complete_only_with_the_data_of_its_cluster() {
    for size in [2, 3, 5, 12] {
        let mut cluster = with_one_seed(size).await;
        for down_ms in [0, 100, 700, 2_900, 6_100, 400_000] {
            for is_graceful in [true, false] {
                if is_graceful {
                    cluster.node("seed").leave(SECOND * 3).await;
                }
                cluster.kill("seed").await;
                sleep(Duration::from_millis(down_ms)).await;
                let seed = add_alone(&mut cluster, "seed").await;
                let store = seed.store();
                let had_entry = tokio::join!(
                    async { (store.complete().await.unwrap(), has_entry(&seed)).1 },
                    async { (store.first_sync().await, has_entry(&seed)).1 },
                );
                assert_eq!(
                    had_entry,
                    (true, true),
                    "{size}, {down_ms} ms, graceful: {is_graceful}"
                );
                sleep(SECOND * 10).await;
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_seed_in_a_crash_loop_is_complete_only_with_the_data_of_its_cluster() {
    let mut cluster = with_one_seed(3).await;
    for crash in 0..40 {
        cluster.kill("seed").await;
        sleep(Duration::from_millis(crash * 23)).await;
        let seed = add_alone(&mut cluster, "seed").await;
        seed.store().complete().await.unwrap();
        assert!(has_entry(&seed), "crash {crash}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_seed_that_its_cluster_finds_late_catches_up() {
    let mut cluster = with_one_seed(3).await;
    let map = cluster.node("n1").store().map("m", None);
    (0..50).for_each(|key| map.put(key.to_string(), vec![0; 60_000]).unwrap());
    sleep(SECOND * 10).await;
    cluster.cut(["seed"], ["n1", "n2"]);
    cluster.kill("seed").await;
    let seed = add_alone(&mut cluster, "seed").await;
    seed.store().complete().await.unwrap();
    cluster.heal();
    cluster.delay(SECOND / 10, ["seed"], ["n1", "n2"]);
    let count = || seed.store().map("m", None).entries().len();
    cluster.until(|| !seed.store().is_synchronized() || count() == 51).await;
    assert!(count() < 51, "the entries have arrived without a catch-up");
    seed.store().complete().await.unwrap();
    assert_eq!(count(), 51);
}

#[tokio::test(start_paused = true)]
async fn a_new_cluster_is_complete_within_three_seconds_under_constant_writes() {
    let start = Instant::now();
    let cluster = Cluster::start(3).await;
    assert!(cluster.node("n0").catching_up().await.unwrap().contains("just started"));
    let store = cluster.node("n1").store().clone();
    tokio::spawn(async move {
        while store.set("position", format!("{:?}", start.elapsed())).is_ok() {
            sleep(SECOND / 200).await;
        }
    });
    cluster.node("n0").store().complete().await.unwrap();
    assert_eq!(start.elapsed().as_millis() / 100, 15);
    for node in cluster.nodes() {
        node.store().complete().await.unwrap();
    }
    assert!(start.elapsed() < SECOND * 3, "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_lone_node_with_new_seeds_waits_for_their_data() {
    let mut cluster = with_one_seed(2).await;
    let late = add_alone(&mut cluster, "late").await;
    late.store().complete().await.unwrap();
    late.set_seeds([late.address()]).await.unwrap();
    assert!(late.store().is_synchronized());
    late.set_seeds([cluster.node("seed").address()]).await.unwrap();
    assert!(!late.store().is_synchronized());
    late.store().complete().await.unwrap();
    assert!(has_entry(&late));
}

/// `a` and `b` restart together while `c`, which has the only copy of a map, is cut off.
async fn restart_beside_cut(configure: impl Fn(Builder, &str) -> Builder) -> Cluster {
    let seeds = ["127.0.0.1:7946", "127.0.0.2:7946", "127.0.0.3:7946"];
    let mut cluster = Cluster::new(0);
    for name in ["a", "b", "c"] {
        cluster.add(name, |it| it.seeds(seeds)).await;
    }
    sleep(SECOND * 10).await;
    cluster.cut(["a", "b"], ["c"]);
    for name in ["a", "b"] {
        cluster.kill(name).await;
    }
    for name in ["a", "b"] {
        cluster.add(name, |it| configure(it.seeds(seeds), name)).await;
    }
    sleep(SECOND * 20).await;
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_new_cluster_is_not_caught_up_until_its_silent_seed_answers_refuses_or_is_removed() {
    for ending in ["answers", "refuses", "is removed"] {
        let mut cluster = restart_beside_cut(|it, _| it).await;
        let a = cluster.node("a").clone();
        let reason = a.catching_up().await.unwrap();
        assert!(reason.contains("(127.0.0.3:7946)"), "{reason}");
        assert_eq!(Vec::from_iter(View::of(&a).notes.into_iter().map(|note| note.text)), [reason]);
        assert!(a.store().is_synchronized());

        match ending {
            "answers" => cluster.heal(),
            "refuses" => (cluster.kill("c").await, cluster.heal()).1,
            _ => a.set_seeds(["127.0.0.2:7946", "127.0.0.9:7946"]).await.unwrap(),
        }
        sleep(SECOND * 60).await;
        assert_eq!((a.catching_up().await, View::of(&a).notes), (None, vec![]), "{ending}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_joins_a_running_cluster_does_not_wait_for_a_silent_seed() {
    let mut cluster = restart_beside_cut(|it, _| it).await;
    cluster.kill("a").await;
    let a = cluster.add("a", |it| it.seeds(["127.0.0.2:7946", "127.0.0.3:7946"])).await;
    sleep(SECOND * 10).await;
    assert_eq!((a.catching_up().await, View::of(&a).notes), (None, vec![]));
}

#[tokio::test(start_paused = true)]
async fn readiness_waits_for_the_data_once() {
    let mut cluster = with_one_seed(2).await;
    let map = cluster.node("n1").store().map("m", None);
    (0..50).for_each(|key| map.put(key.to_string(), vec![0; 60_000]).unwrap());
    cluster.delay(SECOND / 10, ["seed", "n1"], ["seed", "n1"]);
    cluster.kill("seed").await;
    let seed = add_alone(&mut cluster, "seed").await;
    assert!(seed.is_ready());
    cluster.until(|| seed.is_ready_with_data()).await;
    assert_eq!(seed.store().map("m", None).entries().len(), 51);

    let late = add_alone(&mut cluster, "late").await;
    cluster.until(|| late.is_ready_with_data()).await;
    late.set_seeds([seed.address()]).await.unwrap();
    assert!(late.is_ready_with_data() && !late.store().is_synchronized());
}

#[tokio::test(start_paused = true)]
async fn the_first_host_after_a_full_stop_is_ready_although_it_waits_for_its_peers() {
    let folder = tempfile::tempdir().unwrap();
    let with_file = |it: Builder| it.state_file(folder.path().join("a"));
    let mut cluster = Cluster::new(0);
    cluster.add("a", with_file).await;
    cluster.add("b", |it| it).await;
    sleep(SECOND * 20).await;
    cluster.cut(["a"], ["b"]);
    for name in ["a", "b"] {
        cluster.kill(name).await;
    }
    let a = cluster.add("a", with_file).await;
    sleep(SECOND * 10).await;
    assert!(a.is_ready_with_data() && a.doubt().is_some() && !a.store().is_synchronized());
}

#[tokio::test(start_paused = true)]
async fn a_founder_that_gets_seeds_at_once_is_complete_only_with_their_data() {
    let mut cluster = with_one_seed(2).await;
    let late = add_alone(&mut cluster, "late").await;
    cluster.cut(["late"], ["seed", "n1"]);
    sleep(SECOND).await;
    late.set_seeds([cluster.node("seed").address()]).await.unwrap();
    let heal = async {
        sleep(SECOND).await;
        cluster.heal();
    };
    let complete = async { (late.store().complete().await.unwrap(), has_entry(&late)).1 };
    assert!(tokio::join!(complete, heal).0);
}
