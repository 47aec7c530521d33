//! An evicted process that keeps running while all members restart.

use headcount::testing::Cluster;
use headcount::{Builder, Node};
use tokio::time::sleep;

use super::{DAY, SETTLE, address, missing, names};

#[tokio::test(start_paused = true)]
async fn an_evicted_process_neither_erases_a_missing_member_nor_brings_back_a_session() {
    for seeds in [[1, 2], [1, 4]] {
        let (mut cluster, folder) = (Cluster::new(1), tempfile::tempdir().unwrap());
        let member = |name: &str| {
            let builder = Node::builder("testing").name(name).state_file(folder.path().join(name));
            move |_: Builder| builder.seeds(seeds.map(address))
        };
        for name in ["a", "b", "dead", "evicted"] {
            cluster.add(name, member(name)).await;
        }
        cluster.add("job", |builder| builder.tag("session", "a").will(false)).await;
        sleep(SETTLE).await;
        cluster.node("a").evict("evicted", DAY, "test").await.unwrap();
        cluster.kill("dead").await;
        sleep(SETTLE).await;
        for name in ["a", "b", "job"] {
            cluster.kill(name).await;
        }
        for name in ["a", "b"] {
            cluster.add(name, member(name)).await;
            sleep(SETTLE).await;
        }
        for name in ["a", "b"] {
            assert_eq!(
                missing(cluster.node(name)),
                names(["dead"]),
                "{name} with the seeds {seeds:?}"
            );
        }
        assert!(cluster.node("a").unban("evicted").await.unwrap());
        cluster.until(|| cluster.node("evicted").is_ready()).await;
    }
}
