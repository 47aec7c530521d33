//! All members stop, their addresses go silent, and one returns with seeds that list only itself.

use headcount::testing::Cluster;
use headcount::{Builder, Doubt, Node};
use tempfile::TempDir;
use tokio::time::sleep;

use super::{LEAVE, SECOND, SETTLE, address, crash};

const ALL: [u8; 3] = [1, 2, 3];

/// `listed` stands for the hosts that a DNS name lists.
fn member(disk: &TempDir, name: &str, listed: &[u8]) -> Builder {
    let seeds = listed.iter().copied().map(address);
    let builder = Node::builder("testing").name(name).state_file(disk.path().join(name));
    builder.seeds(seeds).bootstrap_expect(1)
}

async fn running(listed: &[u8]) -> (Cluster, TempDir) {
    let (mut cluster, disk) = (Cluster::new(0), tempfile::tempdir().expect("a folder"));
    for name in ["a", "b", "c"] {
        cluster.add(name, |_| member(&disk, name, listed)).await;
    }
    assert_eq!(cluster.node("a").address(), address(1));
    sleep(SETTLE).await;
    (cluster, disk)
}

async fn stop_all(cluster: &mut Cluster, disk: &TempDir, is_graceful: bool) {
    if is_graceful {
        let [a, b, c] = ["a", "b", "c"].map(|name| cluster.node(name));
        tokio::join!(a.leave(LEAVE), b.leave(LEAVE), c.leave(LEAVE));
    }
    cluster.cut(["a"], ["b", "c"]);
    for name in ["a", "b", "c"] {
        match is_graceful {
            true => cluster.kill(name).await,
            false => crash(cluster, disk.path(), name).await,
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_only_listed_member_works_however_its_peers_stopped_and_after_further_restarts() {
    for is_graceful in [true, false] {
        let (mut cluster, disk) = running(&ALL).await;
        cluster.node("b").store().map("jobs", None).put("job", "daily").unwrap();
        // The name drops the instances that are about to stop.
        cluster.node("a").set_seeds([address(1)]).await.unwrap();
        sleep(SETTLE).await;
        stop_all(&mut cluster, &disk, is_graceful).await;
        for start in 0..3 {
            let node = cluster.add("a", |_| member(&disk, "a", &[1])).await;
            sleep(SECOND * 7).await;
            assert!(node.owns("job", |_| true), "{is_graceful}, {start}: {:?}", node.doubt());
            sleep(SETTLE).await;
            assert!(node.store().map("jobs", None).get("job").is_some());
            cluster.kill("a").await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_no_seed_has_listed_stays_expected() {
    for (listed, silent_peers) in [(&[1][..], 2), (&[1, 2], 1)] {
        let (mut cluster, disk) = running(listed).await;
        stop_all(&mut cluster, &disk, true).await;
        let node = cluster.add("a", |_| member(&disk, "a", &[1])).await;
        sleep(SETTLE).await;
        assert!(
            matches!(node.doubt(), Some(Doubt::Alone { silent_peers: n, .. }) if n == silent_peers)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_was_listed_only_in_an_earlier_run_stays_expected() {
    let (mut cluster, disk) = running(&ALL).await;
    cluster.kill("a").await;
    cluster.add("a", |_| member(&disk, "a", &[1])).await;
    sleep(SETTLE).await;
    stop_all(&mut cluster, &disk, true).await;
    let node = cluster.add("a", |_| member(&disk, "a", &[1])).await;
    sleep(SETTLE).await;
    assert!(matches!(node.doubt(), Some(Doubt::Alone { .. })));
}

#[tokio::test(start_paused = true)]
async fn a_member_stays_in_doubt_if_the_seeds_list_its_peers_before_it_starts_a_cluster() {
    let (mut cluster, disk) = running(&ALL).await;
    stop_all(&mut cluster, &disk, true).await;
    let node = cluster.add("a", |_| member(&disk, "a", &[1])).await;
    sleep(SECOND).await;
    node.set_seeds(ALL.map(address)).await.unwrap();
    sleep(SETTLE).await;
    assert!(matches!(node.doubt(), Some(Doubt::Alone { .. })));
}
