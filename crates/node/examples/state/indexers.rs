//! The members of a search cluster: which services each runs and whether it is ready, and how far
//! each indexer is. With other libraries this needs a gossiped map for everything. Here, what
//! describes a member is a tag, and what changes often is a key.

use std::time::Duration;

use headcount::store::{Change, Changes, Error};
use headcount::{Name, Node, NodeError, Serving};

/// Tells what this member does. All learn it together with the member itself.
pub(crate) async fn announce(node: &Node, services: &str, grpc: &str) -> Result<(), NodeError> {
    node.set_tags([("services", services), ("grpc", grpc)]).await?;
    node.set_serving(Serving::Serving).await
}

/// The addresses of the members that run a service and are ready.
pub(crate) fn addresses(node: &Node, service: &str) -> Vec<String> {
    let runs = |services: &String| services.split(',').any(|found| found == service);
    let members = node.members();
    let ready = members.serving().filter(|member| member.tags().get("services").is_some_and(runs));
    ready.filter_map(|member| member.tags().get("grpc").cloned()).collect()
}

/// Tells how far this indexer is in a shard. The position is dropped if the indexer does not renew
/// it.
pub(crate) fn set_position(node: &Node, shard: &str, position: u64) -> Result<(), Error> {
    let key = format!("position/{shard}");
    let value = position.to_string();
    node.store().set_for(key, value, Duration::from_secs(600)).map(drop)
}

/// The latest positions of all indexers, as they change. The present ones come first.
pub(crate) fn positions(node: &Node) -> Changes {
    node.store().watch("position/")
}

/// The next position that an indexer reports.
pub(crate) async fn next_position(changes: &mut Changes) -> Option<(Name, String, u64)> {
    while let Some(change) = changes.next().await {
        if let Change::Set { member, key, value } = change
            && let Some(position) = std::str::from_utf8(&value).ok().and_then(|it| it.parse().ok())
        {
            return Some((member, key.trim_start_matches("position/").to_owned(), position));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use headcount::testing::Cluster;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_searcher_finds_the_indexers_and_their_positions() {
        let cluster = Cluster::start(3).await;
        let [searcher, indexer] = ["n0", "n1"].map(|name| cluster.node(name));
        announce(searcher, "searcher", "10.0.0.1:7281").await.expect("it runs");
        announce(indexer, "indexer,ingester", "10.0.0.2:7281").await.expect("it runs");
        cluster.until(|| addresses(searcher, "indexer") == ["10.0.0.2:7281"]).await;
        let mut changes = positions(searcher);
        set_position(indexer, "logs/3", 4_711).expect("short");
        let (member, shard, position) = next_position(&mut changes).await.expect("it runs");
        assert_eq!((member.as_str(), &*shard, position), ("n1", "logs/3", 4_711));
        indexer.set_serving(Serving::Draining).await.expect("it runs");
        cluster.until(|| addresses(searcher, "indexer").is_empty()).await;
    }
}
