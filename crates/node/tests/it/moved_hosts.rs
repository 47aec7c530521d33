//! A host leaves its cluster, and starts again with the seed of another cluster of the same name.

use std::time::Duration;

use headcount::Node;
use headcount::testing::Cluster;
use headcount::view::View;
use tokio::time::{sleep, timeout};

use crate::returns::{add, stop};

const SECOND: Duration = Duration::from_secs(1);

fn live(node: &Node) -> Vec<String> {
    node.members().live().map(|member| member.name().to_string()).collect()
}

/// The cluster of `old`, `peer` and `host`, whose seed is `old`, and the cluster of `new`. `host` has
/// just left.
async fn after_the_leave(random_seed: u64) -> Cluster {
    let mut cluster = Cluster::new(random_seed);
    let seeds = [add(&mut cluster, "old", "old", &[]).await.address()];
    add(&mut cluster, "new", "new", &[]).await;
    for name in ["peer", "host"] {
        add(&mut cluster, name, name, &seeds).await;
    }
    sleep(SECOND * 5).await;
    stop(&mut cluster, "host").await;
    cluster
}

async fn join_new_cluster(cluster: &mut Cluster) {
    let seeds = [cluster.node("new").address()];
    add(cluster, "host", "host", &seeds).await;
}

#[tokio::test(start_paused = true)]
async fn a_moved_host_does_not_merge_two_clusters_with_live_seeds() {
    for random_seed in 0..4 {
        let mut cluster = after_the_leave(random_seed).await;
        join_new_cluster(&mut cluster).await;
        let notes =
            || Vec::from_iter(View::of(cluster.node("host")).notes.into_iter().map(|it| it.kind));
        sleep(SECOND * 15).await;
        assert_eq!(notes(), ["former_cluster"]);
        sleep(SECOND * 400).await;
        assert!(notes().is_empty());
        assert_eq!(live(cluster.node("new")), ["host", "new"]);
        assert_eq!(live(cluster.node("old")), ["old", "peer"]);
        assert!(cluster.node("host").stats().protocol.foreign_rejected > 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_moved_host_does_not_merge_the_clusters_when_its_old_seed_restarts() {
    for pause in [SECOND / 10, SECOND * 6] {
        let mut cluster = after_the_leave(0).await;
        join_new_cluster(&mut cluster).await;
        sleep(pause).await;
        stop(&mut cluster, "old").await;
        sleep(SECOND * 3).await;
        add(&mut cluster, "old", "old", &[]).await;
        sleep(SECOND * 60).await;
        assert_eq!(live(cluster.node("new")), ["host", "new"], "{pause:?}");
        assert_eq!(live(cluster.node("old")), ["old", "peer"], "{pause:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_moved_host_is_not_taken_back_while_its_new_seed_is_slow() {
    let mut cluster = after_the_leave(0).await;
    cluster.freeze("new").await;
    join_new_cluster(&mut cluster).await;
    sleep(SECOND * 3 / 2).await;
    cluster.thaw("new");
    sleep(SECOND * 60).await;
    assert_eq!(live(cluster.node("new")), ["host", "new"]);
}

#[tokio::test(start_paused = true)]
async fn a_moved_host_does_not_merge_the_clusters_when_its_new_seeds_restart_in_turn() {
    let mut cluster = after_the_leave(0).await;
    let first = cluster.node("new").address();
    let seeds = [first, add(&mut cluster, "next", "next", &[first]).await.address()];
    sleep(SECOND).await;
    // The first ping of the old cluster arrives when all seeds are younger than the host.
    cluster.cut(["host"], ["old", "peer"]);
    add(&mut cluster, "host", "host", &seeds).await;
    for name in ["new", "next"] {
        sleep(SECOND * 5).await;
        stop(&mut cluster, name).await;
        add(&mut cluster, name, name, &seeds).await;
    }
    cluster.heal();
    sleep(SECOND * 60).await;
    assert_eq!(live(cluster.node("new")), ["host", "new", "next"]);
}

#[tokio::test(start_paused = true)]
async fn seeds_that_restart_together_are_taken_back_by_members_without_a_live_seed() {
    for (random_seed, gap) in (0..).zip([Duration::ZERO, SECOND / 100, SECOND / 5]) {
        let mut cluster = Cluster::new(random_seed);
        let first = add(&mut cluster, "a", "a", &[]).await.address();
        let seeds = [first, add(&mut cluster, "b", "b", &[first]).await.address()];
        let joined = add(&mut cluster, "c", "c", &[]).await;
        assert!(joined.join(seeds, SECOND).await.joined());
        joined.store().map("m", None).put("k", "v").unwrap();
        sleep(SECOND * 5).await;

        // The seeds find each other before the first ping arrives.
        stop(&mut cluster, "a").await;
        stop(&mut cluster, "b").await;
        cluster.cut(["a", "b"], ["c"]);
        for name in ["b", "a"] {
            add(&mut cluster, name, name, &seeds).await;
            sleep(gap).await;
        }
        sleep(SECOND).await;
        cluster.heal();
        sleep(SECOND * 5).await;
        for node in cluster.nodes() {
            assert_eq!(live(node), ["a", "b", "c"], "{gap:?}");
            assert!(node.store().map("m", None).get("k").is_some(), "{gap:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_host_whose_seed_is_silent_is_taken_back_also_with_a_local_worker() {
    for has_worker in [false, true] {
        let mut cluster = after_the_leave(0).await;
        let seeds = [cluster.node("old").address()];
        stop(&mut cluster, "old").await;
        cluster.cut(["old"], ["peer", "host"]);
        let mut node = add(&mut cluster, "host", "host", &seeds).await;
        if has_worker {
            node = add(&mut cluster, "worker", "worker", &[node.address()]).await;
        }
        let is_back = timeout(SECOND * 6, cluster.until(|| node.member("peer").is_some())).await;
        assert!(is_back.is_ok(), "{has_worker}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_cluster_without_seeds_takes_back_each_restarted_host() {
    let mut cluster = Cluster::new(0);
    let first = add(&mut cluster, "a", "a", &[]).await.address();
    for name in ["b", "c"] {
        assert!(add(&mut cluster, name, name, &[]).await.join([first], SECOND).await.joined());
    }
    for name in ["c", "a", "b"] {
        sleep(SECOND * 5).await;
        stop(&mut cluster, name).await;
        let node = add(&mut cluster, name, name, &[]).await;
        sleep(SECOND).await;
        assert_eq!(live(&node), ["a", "b", "c"]);
    }
}
