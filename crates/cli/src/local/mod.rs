//! `headcount local`: a cluster of real nodes in this process. In a short demo one node is killed,
//! restarted or leaves, and the program shows how the others react. With `--keep`, the user then
//! injects faults.

mod action;
mod cluster;
mod command;
mod commentary;
mod demo;
mod descriptors;
mod editor;
mod execute;
mod impairment;
mod keep;
mod keyboard;
mod network;
mod observations;
mod outcome;
mod prompt;
mod screen;
mod server;
mod shared;
mod snapshot;
mod steps;
mod transport;

use std::io::{self, IsTerminal};
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use headcount::config::{Detector, Exchange, GossipMode};

use crate::failure::Failure;
use crate::show::terminal::fitted;
use crate::{agent, input, output};
use cluster::NODES_MAX;
use demo::{Demo, Pace};
use screen::Screen;
use steps::Steps;

/// The flags of `headcount local`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Number of nodes to start
    #[arg(long, default_value_t = 5, value_parser = nodes)]
    nodes: usize,

    /// Steps to run, in this order: converge, kill, restart, leave
    #[arg(long, default_value = "converge,kill,restart")]
    steps: Steps,

    /// Protocol period (probe interval). Default: 1s as for an agent, or 200ms without pauses
    #[arg(long, value_name = "DURATION", value_parser = input::duration)]
    period: Option<Duration>,

    /// Longest period while links are healthy, for the detectors lifeguard and swim. Default: the
    /// period
    #[arg(long, value_name = "DURATION", value_parser = input::duration)]
    period_max: Option<Duration>,

    /// Failure detector: observers, lifeguard or swim
    #[arg(long, value_name = "DETECTOR", default_value = "observers", value_parser = input::detector)]
    detector: Detector,

    /// What the nodes gossip: changes (only changed records), or tables (the whole member table, in
    /// every period and after a change)
    #[arg(long, value_name = "MODE", default_value = "changes", value_parser = input::gossip)]
    gossip: GossipMode,

    /// Number of random peers in each gossip round, 1 to 64
    #[arg(long, value_name = "PEERS", default_value_t = 3, value_parser = input::count)]
    fanout: usize,

    /// How differing member tables are made equal: full (whole tables), sketch (only the
    /// differences), stream (whole tables, always over TCP), or auto, which chooses by size
    #[arg(long, value_name = "MODE", default_value = "auto", value_parser = input::exchange)]
    exchange: Exchange,

    /// No pauses between the steps. There are none either if the output is not a terminal
    #[arg(long)]
    fast: bool,

    /// Keeps the nodes running until Ctrl-C. Kill, pause or partition them at a prompt, in the web
    /// UI or over HTTP. With --steps converge, the demo is skipped
    #[arg(long)]
    keep: bool,

    /// Loopback address of the web UI and the HTTP API, with --keep. Default: a free port
    #[arg(long, value_name = "IP:PORT", requires = "keep", value_parser = http)]
    http: Option<SocketAddr>,

    /// Prints one JSON document instead of the demo
    #[arg(long)]
    json: bool,

    /// Time limit for all steps together
    #[arg(long, value_name = "DURATION", default_value = "120s", value_parser = input::duration)]
    timeout: Duration,
}

/// Runs the demo.
///
/// # Errors
/// The steps need more nodes, a node does not start, or a step does not finish in time.
pub(crate) async fn run(args: Args) -> Result<(), Failure> {
    let nodes_min = args.steps.nodes_min();
    if args.nodes < nodes_min {
        let problem = format!("these steps need at least {nodes_min} nodes; raise --nodes");
        return Err(Failure::input(format!("--nodes {}", args.nodes), problem));
    }
    if args.period_max.is_some() && args.detector == Detector::Observers {
        let problem =
            "has no effect with the detector observers; add --detector lifeguard, or remove it";
        return Err(Failure::input("--period-max", problem));
    }

    // A port in use is reported before the demo.
    let address = args.http.unwrap_or((Ipv4Addr::LOCALHOST, 0).into());
    let listener = args.keep.then(|| agent::http::bind("http", address)).transpose()?;
    let has_terminal = io::stdin().is_terminal() && io::stdout().is_terminal();
    let for_prompt =
        (args.keep && has_terminal && !args.json).then(descriptors::LowDescriptors::reserve);

    let screen = Screen::new(args.json);
    let pace = if args.fast || !screen.is_live() { Pace::Fast } else { Pace::ForReaders };
    let mut demo = Demo::new(&args, pace, screen);
    let (outcome, result) = demo.run(&args).await;
    match (args.json, &result) {
        (_, Err(Failure::Input(_))) => Ok(()),
        (true, _) => output::json(&outcome),
        (false, Ok(())) if !args.keep => output::raw(&fitted(&(outcome.summary() + &next_steps()))),
        (false, _) => output::raw(&fitted(&outcome.summary())),
    }?;
    result?;

    if let Some(listener) = listener {
        return keep::run(demo.cluster, listener, for_prompt, program(), args.json).await;
    }
    demo.cluster.stop().await;
    Ok(())
}

/// The command that starts this program, in the way in which this process was started.
fn program() -> &'static str {
    match std::env::var_os("CARGO") {
        Some(_) if cfg!(debug_assertions) => "cargo run --",
        Some(_) => "cargo run --release --",
        None => "headcount",
    }
}

/// What to try after the demo.
fn next_steps() -> String {
    let program = program();
    format!(
        "\ntry next\n  \
         {program} local --nodes 50                 a larger cluster\n  \
         {program} local --steps converge --keep    break the cluster yourself\n  \
         {program} agent --help                     one member per process\n  \
         {program} sim swarm --seeds 1..101         100 random simulations\n"
    )
}

fn http(text: &str) -> Result<SocketAddr, String> {
    let problem = "is not a loopback address, and every client that reaches it could stop the nodes; use 127.0.0.1";
    Some(input::address(text)?).filter(|it| it.ip().is_loopback()).ok_or_else(|| problem.to_owned())
}

fn nodes(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(nodes @ 1..=NODES_MAX) => Ok(nodes),
        _ => Err(format!("is not a number from 1 to {NODES_MAX}")),
    }
}
