//! The time of [`Node::owns`](headcount::Node::owns) among three members, for a key of this node
//! and for another key.
//!
//! ```text
//! cargo bench -p headcount --bench owns
//! ```

#![allow(clippy::print_stdout, reason = "a program for the terminal")]

use std::hint::black_box;
use std::time::Instant;

use headcount::testing::Cluster;

const CALLS: u32 = 100_000;
const ROUNDS: usize = 20;

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let cluster = Cluster::start(3).await;
    let node = cluster.node("n0");

    for is_own in [true, false] {
        let key = (0..=u8::MAX).map(|key| [key]).find(|key| node.owns(key, |_| true) == is_own);
        let key = key.expect("each member owns some keys");
        let round = |_| {
            let start = Instant::now();
            assert!((0..CALLS).all(|_| node.owns(black_box(key), |_| true) == is_own));
            start.elapsed() / CALLS
        };
        let fastest = (0..ROUNDS).map(round).min().unwrap_or_default();
        println!("owns = {is_own}: {fastest:?}");
    }
}
