//! Calls under load: whether a burst succeeds, and what stuck calls cost another service and a
//! leader.
//!
//! ```text
//! ulimit -n 1024 && cargo bench -p headcount-arbiter --bench calls [-- SECONDS]
//! ```
//! Three voters and a leader run in this process, over encrypted connections on loopback. The
//! leader makes all calls, to the voters in turn. Wall time, so run it on an idle machine.

#![allow(clippy::print_stdout, reason = "a program for the terminal")]

use std::error::Error;
use std::future::pending;
use std::time::{Duration, Instant};

use headcount::Node;
use headcount_arbiter::{Elections, Voters};
use tokio::task::JoinSet;
use tokio::time::{interval, sleep};

const VOTERS: [&str; 3] = ["a", "b", "c"];

const CALLS: usize = 1_000;

/// The time that the handler of the burst takes.
const WORK: Duration = Duration::from_millis(100);

/// A call to the healthy service starts at this interval, whether or not the last one has returned.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(2);

/// The length of each measurement. Stuck calls time out and start again twice within it.
const DEFAULT_SECONDS: u64 = 25;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let seconds = std::env::args().find_map(|arg| arg.parse().ok()).unwrap_or(DEFAULT_SECONDS);
    let (duration, disk) = (Duration::from_secs(seconds.max(1)), tempfile::tempdir()?);
    let (key, voters) = (headcount::keys::generate()?.to_text(), Voters::new(VOTERS)?);
    let mut nodes: Vec<Node> = Vec::new();
    for name in VOTERS.into_iter().chain(["leader"]) {
        let builder = Node::builder("bench").name(name).bind("127.0.0.1:0").keys(key.clone());
        let node = builder.voters(VOTERS).seeds(nodes.iter().map(Node::address)).start().await?;
        node.serve("echo", async |body| body);
        node.serve("stuck", |_| pending());
        node.serve("work", async |body| {
            sleep(WORK).await;
            body
        });
        nodes.push(node);
    }
    for node in &nodes[..VOTERS.len()] {
        Elections::voter(node, voters.clone(), disk.path().join(node.name())).await?;
    }
    let leader = &nodes[VOTERS.len()];
    leader.wait_for(nodes.len()).await?;
    let seat = Elections::client(leader, voters).group("bench").campaign().await;

    let (start, mut burst) = (Instant::now(), JoinSet::new());
    for member in VOTERS.into_iter().cycle().take(CALLS) {
        let leader = leader.clone();
        burst.spawn(async move { leader.call(member, "work", "").await });
    }
    let succeeded = burst.join_all().await.iter().filter(|answer| answer.is_ok()).count();
    let took = start.elapsed();
    println!("{CALLS} concurrent calls of {WORK:?} each: {succeeded} succeeded, in {took:.2?}\n");

    println!("another service, for {duration:?}      calls  failed   p50, µs   p99, µs");
    let idle_p99 = measure("idle", leader, duration).await;
    if seat.token().is_err() {
        return Err("the lease was lost before any call was stuck; use an idle machine".into());
    }
    let mut stuck = JoinSet::new();
    for member in VOTERS.into_iter().cycle().take(CALLS) {
        let leader = leader.clone();
        stuck.spawn(async move { while leader.call(member, "stuck", "").await.is_err() {} });
    }
    let stuck_p99 = measure(&format!("with {CALLS} stuck calls"), leader, duration).await;
    println!("\np99 with stuck calls / idle: {:.2}", stuck_p99.div_duration_f64(idle_p99));
    println!("calls that ended as overloaded: {}", leader.stats().calls.overloaded);
    // A seat that was lost never becomes valid again.
    println!("leases lost: {}", u8::from(seat.token().is_err()));
    Ok(())
}

/// Calls the healthy service for this time, and prints a row. Returns the 99th percentile.
async fn measure(label: &str, caller: &Node, duration: Duration) -> Duration {
    let (mut ticks, mut calls) = (interval(SAMPLE_INTERVAL), JoinSet::new());
    let count = duration.div_duration_f64(SAMPLE_INTERVAL) as usize;
    for member in VOTERS.into_iter().cycle().take(count) {
        ticks.tick().await;
        let (caller, start) = (caller.clone(), Instant::now());
        calls
            .spawn(async move { (caller.call(member, "echo", "").await.is_ok(), start.elapsed()) });
    }
    let mut samples = calls.join_all().await;
    samples.sort_by_key(|(_, time)| *time);
    let failed = samples.iter().filter(|(succeeded, _)| !succeeded).count();
    let [p50, p99] = [50, 99].map(|percent| samples[count * percent / 100].1);
    println!("{label:30}{count:>6}{failed:>8}{:>10}{:>10}", p50.as_micros(), p99.as_micros());
    p99
}
