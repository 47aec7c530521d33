//! How long the ten minutes of `tests/it/memory.rs` take: 50 nodes in memory, ten faults.
//!
//! ```text
//! cargo bench -p headcount --bench memory
//! ```

#![allow(clippy::print_stdout, reason = "a program for the terminal")]

mod eventful;

use std::time::Instant;

use eventful::{NODES, run};

fn main() {
    for _ in 0..5 {
        let start = Instant::now();
        let events = run(NODES).len();
        let took = start.elapsed().as_secs_f64();
        println!("{NODES} nodes, ten faults, ten minutes, {events} events: {took:.2} s");
    }
}
