//! Measures a join to a cluster of real nodes on the loopback interface.

use std::error::Error;
use std::time::{Duration, Instant};

use headcount::store::Batch;
use headcount::{Node, NodeError};

const NODES: usize = 20;

/// Keys per node. With values of 100 bytes, the cluster holds 10 MB.
const KEYS: usize = 4_032;

const STEP: Duration = Duration::from_millis(50);

/// Seconds until a joining node has the keys of all other nodes.
#[tokio::main]
pub(super) async fn newcomer_s() -> Result<f64, Box<dyn Error>> {
    let mut nodes: Vec<Node> = Vec::new();
    for _ in 0..NODES {
        let node = start(&nodes).await?;
        let mut batch = Batch::default();
        for key in 0..KEYS {
            batch.set(format!("{key:0>24}"), vec![0; 100]);
        }
        node.store().write(batch)?;
        nodes.push(node);
    }
    while !nodes.iter().all(has_all) {
        tokio::time::sleep(STEP).await;
    }
    for node in &nodes {
        node.store().complete().await?;
    }
    let begun = Instant::now();
    let newcomer = start(&nodes).await?;
    while !has_all(&newcomer) {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    Ok(begun.elapsed().as_secs_f64())
}

async fn start(others: &[Node]) -> Result<Node, NodeError> {
    let seeds = others.first().map(Node::address);
    let builder = Node::builder("keys").name(format!("n{}", others.len())).seeds(seeds);
    builder.bind("127.0.0.1:0").start().await
}

/// A batch arrives atomically, so checking one key of each node is enough.
fn has_all(node: &Node) -> bool {
    let first = format!("{:0>24}", 0);
    (0..NODES).all(|other| node.store().get(&format!("n{other}"), &first).is_some())
}
