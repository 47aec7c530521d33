//! What services do with the keys of members. Each file is an example of its own, with a test that
//! runs it in a cluster in virtual time: `cargo test -p headcount --example state`.

#![expect(clippy::print_stdout, reason = "it shows the outcome")]

mod indexers;
mod leases;
mod rate_limit;
mod shards;

use headcount::Node;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn main() -> Result {
    let mut cluster = shards::start_cluster(3).await;
    let nodes: Vec<Node> = cluster.nodes().cloned().collect();

    // Virtual time does not move the wall clock, so all these requests fall into one window.
    let now = std::time::SystemTime::now();
    let mut passed = 0;
    for request in 0..200 {
        passed += u32::from(rate_limit::allow(&nodes[request % 3], "10.0.0.7", now)?);
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    println!("{passed} of 200 requests passed, at three members that share one limit");

    indexers::announce(&nodes[1], "indexer", "10.0.0.2:7281").await?;
    cluster.until(|| !indexers::addresses(&nodes[0], "indexer").is_empty()).await;
    let mut positions = indexers::positions(&nodes[0]);
    indexers::set_position(&nodes[1], "logs/3", 4_711)?;
    if let Some((member, shard, position)) = indexers::next_position(&mut positions).await {
        println!("{member} has indexed {shard} up to {position}");
    }

    nodes.iter().for_each(|node| drop(tokio::spawn(shards::serve(node.clone()))));
    cluster.until(|| shards::holders(&nodes[0]).iter().all(Option::is_some)).await;
    println!("shards at first:  {}", show(&nodes[0]));
    cluster.kill("n2").await;
    let moved = || shards::holders(&nodes[0]).into_iter().flatten().all(|it| it.as_str() != "n2");
    cluster.until(|| moved() && shards::holders(&nodes[0]).iter().all(Option::is_some)).await;
    println!("without n2:       {}", show(&nodes[0]));

    let owners = [0, 1].map(|index| leases::Leases::start(&nodes[index], &["n0", "n1", "n2"]));
    cluster.until(|| owners.iter().flat_map(leases::Leases::owned).count() == shards::SHARDS).await;
    println!("leased to n0:     {:?}", owners[0].owned());
    Ok(())
}

fn show(node: &Node) -> String {
    let holders = shards::holders(node).into_iter().flatten();
    holders.map(|name| name.to_string()).collect::<Vec<_>>().join(" ")
}
