//! The Rust member of `benchmarks/data/run`. Prints the CPU seconds of each operation as JSON.
//!
//! Arguments: `map SEED`, `groups SEED` or `history FILE`

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a program for the terminal")]

use std::error::Error;
use std::hint::black_box;
use std::time::Duration;

use headcount::Node;
use rustix::time::{ClockId, clock_gettime};
use serde_json::{Value, json};

const REPEAT_S: f64 = 0.3;

fn process_cpu_s() -> f64 {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}

/// The mean CPU time of an operation, which gets the number of its run.
fn cpu_s<T>(operation: impl Fn(usize) -> T) -> f64 {
    let (before, mut runs) = (process_cpu_s(), 0);
    while process_cpu_s() - before < REPEAT_S {
        (runs..=2 * runs).for_each(|run| drop(black_box(operation(run))));
        runs = 2 * runs + 1;
    }
    (process_cpu_s() - before) / runs as f64
}

fn measure_map(node: &Node) -> Value {
    let map = node.store().map("m", None);
    let size = map.len();
    let any_key = |run: usize| format!("k{:07}", run * 7_919 % size);
    json!({
        "get": cpu_s(|run| map.get(&any_key(run))),
        "list ten": cpu_s(|_| map.prefix("k000500")),
        "count": cpu_s(|_| map.len()),
        "list all": cpu_s(|_| map.entries()),
        "put": cpu_s(|run| map.put(any_key(run), "0123456789")),
    })
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let [subject, source] = &arguments[..] else {
        eprintln!("benchmarks/data/run starts this program");
        return Ok(());
    };
    let builder = Node::builder("headcount").name("rust").bind("127.0.0.1:0").plain();
    let builder =
        if subject == "history" { builder.history_file(source) } else { builder.seeds([source]) };
    let node = builder.start().await?;
    tokio::time::timeout(Duration::from_secs(120), node.store().complete()).await??;

    let times = match subject.as_str() {
        "map" => measure_map(&node),
        "groups" => json!({
            "list leaders": cpu_s(|_| headcount_lead::leaders(&node)),
            "find one leader": cpu_s(|_| headcount_lead::leader(&node, "g0000")),
        }),
        _ => json!({ "report of all members": cpu_s(|_| node.reliability()) }),
    };
    node.leave(Duration::from_secs(30)).await;
    println!("{times}");
    Ok(())
}
