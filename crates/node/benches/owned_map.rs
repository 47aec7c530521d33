//! The time of an access to an `OwnedMap` with a million keys, and the longest one while keys move.

#![expect(clippy::print_stdout, reason = "it shows the results")]

use std::convert::Infallible;
use std::error::Error;
use std::future::ready;
use std::time::{Duration, Instant};

use headcount::ownership::OwnedMap;
use headcount::{Node, Serving};

const KEYS: usize = 1_000_000;

async fn access(map: &OwnedMap<usize>, key: usize) {
    _ = map.get_or_load(&key.to_string(), || ready(Ok::<_, Infallible>(key))).await;
}

/// Accesses keys until the map has at most `len` values. Returns the longest time from the start of
/// one access to that of the next, in which the other tasks of this thread run too.
async fn longest_access_until(map: &OwnedMap<usize>, len: usize) -> Duration {
    let (mut longest, mut key) = (Duration::ZERO, 0);
    while map.len() > len {
        let began = Instant::now();
        key = (key + 7_919) % KEYS;
        let map = map.clone();
        _ = tokio::spawn(async move { access(&map, key).await }).await;
        longest = longest.max(began.elapsed());
    }
    longest
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let builder = |name| Node::builder("bench").name(name).bind("127.0.0.1:0").dedicated_thread();
    let node = builder("a").start().await?;
    let map = node.watch_ownership(|_| true).into_map();
    for step in ["load", "access"] {
        let began = Instant::now();
        for key in 0..KEYS {
            access(&map, key).await;
        }
        println!("{step}: {:?} for each key", began.elapsed() / KEYS as u32);
    }

    let _peer = builder("b").seeds([node.address()]).start().await?;
    println!("longest access in a join: {:?}", longest_access_until(&map, KEYS / 100 * 51).await);
    node.set_serving(Serving::Draining).await?;
    println!("longest access in a drain: {:?}", longest_access_until(&map, 0).await);
    Ok(())
}
