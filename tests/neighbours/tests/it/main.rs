//! The libraries work with the features and the runtime of another program.

mod cluster;
mod runtimes;
mod types;

use std::time::Duration;

use anyhow::{Context, Result};
use headcount::{Builder, Node};
use tokio::time::{sleep, timeout};

const LIMIT: Duration = Duration::from_secs(20);

/// A file that release 0.1.7 has written.
fn released(file: &str) -> String {
    format!("{}/../released/files/0.1.7/{file}", env!("CARGO_MANIFEST_DIR"))
}

fn builder(name: &str) -> Builder {
    Node::builder("released").name(name).bind("127.0.0.1:0").key_file(released("keys"))
}

/// Starts a node, and the peer `r2`.
async fn pair(first: Builder) -> Result<(Node, Node)> {
    let first = first.start().await?;
    let second = builder("r2").seeds([first.address()]).start().await?;
    until("the join", || first.members().live_len() == 2 && second.is_ready()).await?;
    Ok((first, second))
}

async fn until(what: &str, is_done: impl Fn() -> bool) -> Result<()> {
    let waiting = async {
        while !is_done() {
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(LIMIT, waiting).await.with_context(|| format!("waiting for {what}"))
}
