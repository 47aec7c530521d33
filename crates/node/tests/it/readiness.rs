//! When a running node is not ready, although no seed has refused it.

use std::time::Duration;

use headcount::testing::{Cluster, Network};
use headcount::{Doubt, Node};
use tokio::time::{sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn a_node_founds_no_cluster_while_the_name_of_a_seed_does_not_resolve() {
    // The label is too long for DNS, so the lookup fails without a name server.
    let (own, unresolved) = ("127.0.0.1:7946", format!("{}.invalid:7946", "x".repeat(64)));
    let mut cluster = Cluster::new(1);
    let node =
        cluster.add("a", |it| it.plain().bootstrap_expect(1).seeds([own, &unresolved])).await;
    sleep(30 * SECOND).await;
    assert_eq!((node.is_ready(), node.doubt()), (false, Some(Doubt::Joining)));

    node.set_seeds([own]).await.unwrap();
    sleep(SECOND).await;
    assert_eq!((node.is_ready(), node.doubt()), (true, None));
}

#[tokio::test(start_paused = true)]
async fn a_node_is_not_ready_while_it_waits_for_its_address() {
    let transport = Network::new(1).bind(([0, 0, 0, 0], 7_946).into());
    let builder = Node::builder("testing").name("a").plain().advertise("interface:absent0");
    let node = builder.start_on(transport).await.unwrap();
    for second in 0..30 {
        assert_eq!((node.is_ready(), node.doubt()), (false, Some(Doubt::Joining)), "{second} s");
        sleep(SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_is_not_ready_once_it_has_begun_to_leave() {
    let mut cluster = Cluster::start(2).await;
    sleep(15 * SECOND).await;
    cluster.freeze("n1").await;
    let node = cluster.node("n0").clone();
    assert!(!node.leave(SECOND / 10).await.complete);
    assert_eq!((node.is_ready(), node.doubt()), (false, Some(Doubt::Excluded)));

    cluster.thaw("n1");
    assert!(timeout(30 * SECOND, node.ready()).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_node_that_leaves_during_its_ban_is_not_ready_after_the_ban() {
    let cluster = Cluster::start(2).await;
    let node = cluster.node("n1");
    cluster.node("n0").evict("n1", 10 * SECOND, "test").await.unwrap();
    cluster.until(|| !node.is_ready()).await;
    node.leave(SECOND).await;
    assert!(timeout(60 * SECOND, node.ready()).await.is_err());
}
