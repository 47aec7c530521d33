//! Compares the key-value state of Headcount with the crate chitchat, on real processes.
//!
//! ```text
//! cargo run --release --manifest-path benchmarks/chitchat/Cargo.toml -- [--nodes 100] [--keys 100] [--json]
//! ```
//! The clusters run one after the other in a network namespace of their own, so no other traffic is
//! counted. A node is this program with the subcommand `node`. Linux only, with `unshare` and `ip`.
//!
//! Each node is a single-threaded process that gossips once per second, with three seeds and no
//! encryption. Keys have 24 bytes, and values have 100 bytes. A run changes 20 keys and lets 5
//! nodes join. Byte counts include all headers, at an MTU of 1,500. Use an idle machine.
//!
//! The differences have these causes:
//!
//! - When idle, chitchat sends a digest of all nodes, which V1 compresses. Headcount sends a single
//!   hash.
//! - chitchat sends a change with its next gossip round. Headcount sends it at once.
//! - chitchat sends the state to a joining node in datagrams of 64 KB. Headcount uses a TCP stream.
//!   chitchat's catch-up callback is not measured.
//! - Only chitchat compresses values, which saves a quarter of their size here.
//!
//! For steady writes, each node rewrites 20 keys every 5 s, and 300 of these writes are timed. Each
//! node must receive about 50,000 bytes of keys and values per second. A write of this size does
//! not fit into one of Headcount's datagrams, so nodes fetch it over TCP, with up to ten requests
//! per second. That is faster than chitchat's gossip, but takes more CPU time, and more bytes than
//! V1. The 100 nodes need 1.9 cores together, so expect longer times if less is available.

mod cluster;
mod node;
mod usage;

use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail};
use clap::{Parser, Subcommand, ValueEnum};
use cluster::Measurement;
use node::Library;
use serde::Serialize;

/// Compares the key-value state of Headcount with the crate chitchat, on real processes.
#[derive(Parser)]
#[command(disable_help_subcommand = true)]
struct Args {
    /// Nodes of each cluster.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u16).range(2..=1_000))]
    nodes: u16,
    /// Keys of each node.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u16).range(1..=5_000))]
    keys: u16,
    /// Prints JSON instead of a table.
    #[arg(long)]
    json: bool,
    /// The program already runs in a network namespace of its own.
    #[arg(long, hide = true)]
    isolated: bool,
    #[command(subcommand)]
    role: Option<Role>,
}

#[derive(Subcommand)]
enum Role {
    /// Runs one node of a cluster.
    #[command(hide = true)]
    Node(node::Settings),
}

#[derive(Serialize)]
struct Report {
    nodes: u16,
    keys_per_node: u16,
    key_bytes: usize,
    value_bytes: usize,
    libraries: Vec<Measurement>,
}

// One thread for each node, whichever library it uses.
#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let args = Args::parse();
    if let Some(Role::Node(settings)) = args.role {
        return node::run(settings).await;
    }
    if !args.isolated {
        return isolate();
    }
    let mut libraries = Vec::new();
    for library in Library::value_variants() {
        let measured = cluster::measure(*library, args.nodes, args.keys).await;
        libraries.push(measured.with_context(|| format!("{library:?}"))?);
    }
    if args.json {
        let (key_bytes, value_bytes) = (node::KEY_BYTES, node::VALUE_BYTES);
        let (nodes, keys_per_node) = (args.nodes, args.keys);
        let report = Report { nodes, keys_per_node, key_bytes, value_bytes, libraries };
        println!("{}", serde_json::to_string_pretty(&report)?);
    } else {
        print_table(&args, &libraries);
    }
    Ok(())
}

/// Replaces this process by the same program in a network namespace of its own.
fn isolate() -> Result<()> {
    // A user who is not root needs a user namespace, too.
    for options in [&["--net"][..], &["--net", "--map-root-user"]] {
        let mut attempt = Command::new("unshare");
        attempt.args(options).arg("true").stderr(Stdio::null());
        if !attempt.status().context("the program `unshare` is needed")?.success() {
            continue;
        }
        // Packets as on Ethernet. Without the limit of segments, TCP packets on loopback have up to
        // 64 KiB.
        let script = r#"ip link set lo mtu 1500 gso_max_segs 1 up && exec "$0" --isolated "$@""#;
        let mut isolated = Command::new("unshare");
        isolated.args(options).args(["sh", "-c", script]).arg(std::env::current_exe()?);
        return Err(isolated.args(std::env::args_os().skip(1)).exec().into());
    }
    bail!("cannot create a network namespace: run this as root, or allow user namespaces")
}

fn print_table(args: &Args, libraries: &[Measurement]) {
    type Row = (&'static str, fn(&Measurement) -> f64);
    let rows: [Row; 12] = [
        ("idle: bytes sent per node and second", |m| m.idle_bytes_per_node_second),
        ("idle: processor time per node and second, us", |m| m.idle_cpu_us_per_node_second),
        ("resident memory of a node, MB", |m| m.resident_bytes as f64 / 1e6),
        ("changed key is on all nodes, median, s", |m| m.change_median_seconds),
        ("changed key is on all nodes, worst, s", |m| m.change_worst_seconds),
        ("new node has all keys, median, s", |m| m.join_median_seconds),
        ("new node has all keys, worst, s", |m| m.join_worst_seconds),
        ("traffic for a new node, median, kB", |m| m.join_median_bytes / 1e3),
        ("busy: write is on all nodes, median, s", |m| m.busy_median_seconds),
        ("busy: write is on all nodes, worst, s", |m| m.busy_worst_seconds),
        ("busy: bytes sent per node and second", |m| m.busy_bytes_per_node_second),
        ("busy: processor time per node and second, us", |m| m.busy_cpu_us_per_node_second),
    ];
    print!("{:46}", format!("{} nodes with {} keys each", args.nodes, args.keys));
    libraries.iter().for_each(|measurement| print!("{:>14}", measurement.library.name()));
    println!();
    for (name, value) in rows {
        print!("{name:46}");
        for measurement in libraries {
            let value = value(measurement);
            print!("{value:>14.*}", if value < 100.0 { 2 } else { 0 });
        }
        println!();
    }
}
