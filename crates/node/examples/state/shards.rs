//! A shard map. It tells clients where to go. When a member joins or dies, shards move.
//!
//! Keys are not locks: while views differ, as during and after a partition, two members serve the
//! same shard. That suits a cache. `leases.rs` has shards that never have two owners.

use std::time::Duration;

use headcount::ownership::Ownership;
use headcount::store::{Batch, Error};
use headcount::testing::Cluster;
use headcount::{Builder, Member, Name, Node};

pub(crate) const SHARDS: usize = 16;

/// Only members with this tag hold shards, because agents and other services are members too.
const TAG: &str = "shards";

/// How long a holder that hears no peer waits before it takes all shards.
const ALONE: Duration = Duration::from_secs(2);

/// Reads only the tag, which is the same on all nodes. `is_serving` also depends on this node's own
/// links, so nodes would disagree about the holders.
pub(crate) fn holds_shards(member: &Member) -> bool {
    member.tags().contains_key(TAG)
}

pub(crate) fn holding_shards(builder: Builder) -> Builder {
    builder.tag(TAG, "yes")
}

/// Starts the members n0, n1 and so on, which all hold shards.
pub(crate) async fn start_cluster(size: usize) -> Cluster {
    let mut cluster = Cluster::new(0);
    for number in 0..size {
        cluster.add(&format!("n{number}"), holding_shards).await;
    }
    cluster.agreement().await;
    cluster
}

pub(crate) fn key(shard: usize) -> String {
    format!("shard/{shard}")
}

/// Takes the shards that belong here, and gives up those that moved, until the node stops.
pub(crate) async fn serve(node: Node) {
    let mut changes = node.watch_ownership(holds_shards).go_on_alone_after(ALONE);
    while let Some(ownership) = changes.next().await {
        rebalance(&node, &ownership);
    }
}

fn rebalance(node: &Node, ownership: &Ownership) {
    let mut batch = Batch::default();
    for shard in 0..SHARDS {
        match ownership.owns(key(shard)) {
            true => batch.set(key(shard), "serving"),
            false => batch.delete(key(shard)),
        };
    }
    // All moves of this member become visible at once.
    match node.store().write(batch) {
        // The last change comes when the node stops, and its keys end with it.
        Ok(_) | Err(Error::Stopped) => {}
        Err(error) => eprintln!("the shards of this member are not announced: {error}"),
    }
}

/// Where a client finds each shard.
pub(crate) fn holders(node: &Node) -> Vec<Option<Name>> {
    let held = node.store().prefix("shard/");
    let holder = |shard| held.iter().find(|(_, found, _)| **found == *key(shard));
    (0..SHARDS).map(|shard| holder(shard).map(|(member, ..)| member.clone())).collect()
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    /// How many shards each member announces, and how many different shards these are.
    fn announced(cluster: &Cluster) -> (Vec<usize>, usize) {
        let has = |node: &Node, shard: usize| node.store().get(node.name(), &key(shard)).is_some();
        let count = |node: &Node| (0..SHARDS).filter(|shard| has(node, *shard)).count();
        let covered = (0..SHARDS).filter(|shard| cluster.nodes().any(|node| has(node, *shard)));
        (cluster.nodes().map(count).collect(), covered.count())
    }

    #[tokio::test(start_paused = true)]
    async fn a_cut_link_moves_no_shard() {
        let cluster = start_cluster(3).await;
        cluster.nodes().for_each(|node| drop(tokio::spawn(serve(node.clone()))));
        sleep(Duration::from_secs(10)).await;
        let (before, covered) = announced(&cluster);
        assert_eq!((before.iter().sum(), covered), (SHARDS, SHARDS));
        cluster.cut(["n0"], ["n1"]);
        sleep(Duration::from_secs(60)).await;
        assert!(cluster.node("n0").member("n1").is_some_and(|member| member.is_unreachable()));
        assert_eq!(announced(&cluster), (before, SHARDS));
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_holder_takes_all_shards_when_it_is_alone() {
        let mut cluster = start_cluster(2).await;
        cluster.add("agent", |builder| builder).await;
        cluster.nodes().for_each(|node| drop(tokio::spawn(serve(node.clone()))));
        sleep(Duration::from_secs(10)).await;
        cluster.cut(["agent"], ["n0", "n1"]);
        cluster.cut(["n0"], ["n1"]);
        sleep(Duration::from_secs(10)).await;
        assert_eq!(announced(&cluster), (vec![0, SHARDS, SHARDS], SHARDS));
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_shards_of_a_dead_member_move() {
        let mut cluster = start_cluster(4).await;
        let nodes: Vec<Node> = cluster.nodes().cloned().collect();
        cluster.add("agent", |builder| builder).await;
        cluster.agreement().await;
        nodes.iter().for_each(|node| drop(tokio::spawn(serve(node.clone()))));
        let client = &nodes[0];
        cluster.until(|| holders(client).iter().all(Option::is_some)).await;
        let before = holders(client);
        cluster.kill("n3").await;
        let is_dead = |holder: &Option<Name>| holder.as_ref().is_none_or(|it| it.as_str() == "n3");
        cluster.until(|| !holders(client).iter().any(is_dead)).await;
        for (before, after) in before.iter().zip(holders(client)) {
            assert!(is_dead(before) || *before == after);
        }
    }
}
