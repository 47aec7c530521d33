//! A node that has not joined assigns no key.

use headcount::testing::Cluster;
use tokio::time::timeout;

use super::{CALM, SECOND};

#[tokio::test(start_paused = true)]
async fn the_assignment_is_empty_until_the_join() {
    let mut cluster = Cluster::start(2).await;
    cluster.cut(["n0"], ["n1"]);
    cluster.kill("n0").await;
    let node = cluster.add("n0", |builder| builder).await;
    let mut changes = node.watch_assignment(|_| true);
    assert!(timeout(10 * SECOND, changes.next()).await.is_err());
    assert!(node.assignment(|_| true).owner("key").is_none());

    cluster.heal();
    let first = timeout(CALM, changes.next()).await.unwrap().unwrap();
    assert_eq!((first.old.members().len(), first.new.members().len()), (0, 2));
    assert_eq!(node.assignment(|_| true).id(), first.new.id());
}
