//! Examples of tests with an in-memory cluster. `docs/embedding.md` quotes the first one.

#![deny(unused_must_use)]

use headcount::Serving;
use headcount::testing::Cluster;

/// The peers among which the service spreads its work.
fn workers(node: &headcount::Node) -> Vec<String> {
    node.members().serving().map(|member| member.name().to_string()).collect()
}

#[tokio::test(start_paused = true)]
async fn work_moves_away_from_a_dead_peer() {
    let mut cluster = Cluster::start(3).await;
    let node = cluster.node("n0").clone();
    assert_eq!(workers(&node), ["n0", "n1", "n2"]);
    cluster.kill("n2").await;
    cluster.until(|| workers(&node) == ["n0", "n1"]).await;
}

#[tokio::test(start_paused = true)]
async fn nobody_sends_work_to_a_peer_that_drains() {
    let cluster = Cluster::start(3).await;
    let (client, server) = (cluster.node("n0"), cluster.node("n1"));
    server.set_serving(Serving::Draining).await.expect("it runs");
    cluster.until(|| client.members().serving().all(|member| member.name().as_str() != "n1")).await;
    assert!(client.member("n1").expect("still a member").is_live());
}

#[tokio::test(start_paused = true)]
async fn at_most_one_side_of_a_partition_acts() {
    let mut cluster = Cluster::new(1);
    for name in ["a", "b", "c"] {
        cluster.add(name, |builder| builder.voters(["a", "b", "c"])).await;
    }
    let acts = |name: &str| cluster.node(name).quorum().is_majority();
    cluster.until(|| acts("a") && acts("b") && acts("c")).await;
    cluster.cut(["a"], ["b", "c"]);
    cluster.until(|| !acts("a")).await;
    assert!(acts("b") && acts("c"));
}
