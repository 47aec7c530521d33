//! A shard map. It tells clients where to go. When a member joins or dies, shards move.
//!
//! Keys are not locks: while views differ, as during and after a partition, two members serve the
//! same shard. That suits a cache. `leases.rs` has shards that never have two owners.

use headcount::store::Batch;
use headcount::testing::Cluster;
use headcount::{Builder, Members, Name, Node};
use xxhash_rust::xxh3::xxh3_64;

pub(crate) const SHARDS: usize = 16;

/// Only members with this tag hold shards, because agents and other services are members too.
const TAG: &str = "shards";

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

fn key(shard: usize) -> String {
    format!("shard/{shard}")
}

/// Takes the shards that belong here, and gives up those that moved, until the node stops.
pub(crate) async fn serve(node: Node) {
    let mut events = node.events();
    loop {
        rebalance(&node);
        if events.next().await.is_none() {
            return;
        }
    }
}

/// Rendezvous hashing: of all serving members with the tag, the one with the largest hash gets the
/// shard. Only the shards of a member that died move.
pub(crate) fn belongs_to(name: &str, shard: usize, members: &Members) -> bool {
    let holders = members.serving().filter(|member| member.tags().contains_key(TAG));
    let names = holders.map(|member| member.name().as_str());
    names.max_by_key(|name| xxh3_64(format!("{name}/{shard}").as_bytes())) == Some(name)
}

fn rebalance(node: &Node) {
    let members = node.members();
    let mut batch = Batch::default();
    for shard in 0..SHARDS {
        match belongs_to(node.name(), shard, &members) {
            true => batch.set(key(shard), "serving"),
            false => batch.delete(key(shard)),
        };
    }
    // All moves of this member become visible at once.
    if let Err(error) = node.store().write(batch) {
        eprintln!("the shards of this member are not announced: {error}");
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
    use super::*;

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
