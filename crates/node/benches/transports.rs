//! Compares the transports: a cluster of 100 real nodes in this process on each.
//!
//! ```text
//! cargo bench -p headcount --bench transports [-- NODES]
//! ```
//! Wall time. Run it on an idle machine. The bytes are those of the loopback interface, with the
//! headers of IP, UDP and TCP, so other programs that use it count too.

#![allow(clippy::print_stdout, reason = "a program for the terminal")]

use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use headcount::testing::{Network, freeze};
use headcount::{Builder, Node, Status};

const DEFAULT_NODES: usize = 100;

/// How long the idle cluster is measured.
const IDLE: Duration = Duration::from_secs(20);

#[derive(Clone)]
enum Over {
    Udp,
    Tcp,
    Memory(Network),
}

#[tokio::main]
async fn main() {
    let nodes = std::env::args().find_map(|arg| arg.parse().ok()).unwrap_or(DEFAULT_NODES);
    println!("{nodes} nodes                       udp        tcp     memory");
    let mut columns = Vec::new();
    for over in [Over::Udp, Over::Tcp, Over::Memory(Network::new(0))] {
        columns.push(measure(nodes, over).await);
    }
    let rows = [
        "all know all, s",
        "idle, bytes/s and node",
        "idle, processor us/s and node",
        "all know a killed node, s",
        "all know a silent node, s",
        "all know that it is back, s",
    ];
    for (row, name) in rows.iter().enumerate() {
        let cells: Vec<String> =
            columns.iter().map(|column| format!("{:>9.2}", column[row])).collect();
        println!("{name:31}{}", cells.join("  "));
    }
}

async fn measure(nodes: usize, over: Over) -> [f64; 6] {
    let start = Instant::now();
    let mut all: Vec<Node> = Vec::new();
    for number in 0..nodes {
        let seeds: Vec<SocketAddr> = all.iter().take(3).map(Node::address).collect();
        let builder = Node::builder("bench").name(format!("n{number}")).seeds(seeds);
        all.push(started(builder.bind("127.0.0.1:0"), number, &over).await);
    }
    until(|| all.iter().all(|node| node.members().live_len() == nodes)).await;
    let joined = start.elapsed();

    // The exchanges after the join end first.
    tokio::time::sleep(Duration::from_secs(10)).await;
    let (bytes, processor) = (sent_bytes(&all, &over), processor_ticks());
    tokio::time::sleep(IDLE).await;
    let per_node = 1.0 / (IDLE.as_secs_f64() * nodes as f64);
    let bytes = (sent_bytes(&all, &over) - bytes) as f64 * per_node;
    let processor = (processor_ticks() - processor) as f64 * 10_000.0 * per_node;

    let failed = |name: &'static str, except: usize| {
        let others = all[..nodes - except].to_vec();
        move || others.iter().all(|n| n.member(name).is_some_and(|m| m.status() == Status::Failed))
    };
    let names: [&'static str; 2] =
        [nodes - 1, nodes - 2].map(|number| &*Box::leak(format!("n{number}").into_boxed_str()));
    let start = Instant::now();
    all[nodes - 1].shutdown().await;
    until(failed(names[0], 1)).await;
    let killed = start.elapsed();
    let start = Instant::now();
    let frozen = freeze(&all[nodes - 2]).await;
    until(failed(names[1], 2)).await;
    let silent = start.elapsed();
    let start = Instant::now();
    drop(frozen);
    let alive = |n: &Node| n.member(names[1]).is_some_and(|m| m.status() == Status::Alive);
    until(|| all[..nodes - 2].iter().all(alive)).await;
    let back = start.elapsed();
    for node in &all {
        node.shutdown().await;
    }
    [
        joined.as_secs_f64(),
        bytes,
        processor,
        killed.as_secs_f64(),
        silent.as_secs_f64(),
        back.as_secs_f64(),
    ]
}

async fn started(builder: Builder, number: usize, over: &Over) -> Node {
    let builder = builder.will(false);
    let started = match over {
        Over::Udp => builder.start().await,
        Over::Tcp => builder.tcp_only().start().await,
        Over::Memory(network) => {
            let host = Ipv4Addr::from_bits(0x7f01_0000 + number as u32);
            builder.start_on(network.bind((host, 7_946).into())).await
        }
    };
    started.expect("it starts")
}

async fn until(condition: impl Fn() -> bool) {
    while !condition() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Bytes on the loopback interface; for memory those of the datagrams.
fn sent_bytes(nodes: &[Node], over: &Over) -> u64 {
    if let Over::Memory(_) = over {
        return nodes.iter().map(|node| node.stats().protocol.bytes_sent).sum();
    }
    let interfaces = std::fs::read_to_string("/proc/net/dev").unwrap_or_default();
    let loopback = interfaces.lines().find_map(|line| line.trim().strip_prefix("lo:"));
    loopback.and_then(|line| line.split_whitespace().next()?.parse().ok()).unwrap_or(0)
}

/// Processor time of this process, in hundredths of a second.
fn processor_ticks() -> u64 {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
    fields.skip(11).take(2).filter_map(|ticks| ticks.parse::<u64>().ok()).sum()
}
