//! `headcount local`: a demo cluster of real nodes in this process. One node is killed, restarted
//! or leaves, and the program shows how the others react.

mod cluster;
mod demo;
mod observations;
mod outcome;
mod screen;
mod snapshot;
mod status_table;
mod steps;

use std::net::Ipv4Addr;
use std::time::Duration;

use headcount::config::Detector;

use crate::agent::arbiter::AgentArbiter;
use crate::agent::http::{Endpoint, Listeners};
use crate::agent::{DEFAULT_SESSIONS, HttpAddress, Sessions};
use crate::failure::Failure;
use crate::signals::Signals;
use crate::{input, output};
use cluster::Cluster;
use demo::{Demo, Pace};
use screen::Screen;
use steps::Steps;

/// Each node needs two sockets, and many systems allow 1,024 per process.
const NODES_MAX: usize = 256;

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

    /// Failure detector: observers, lifeguard or swim
    #[arg(long, value_name = "DETECTOR", default_value = "observers", value_parser = input::detector)]
    detector: Detector,

    /// No pauses between the steps. There are none either if the output is not a terminal
    #[arg(long)]
    fast: bool,

    /// Keeps the nodes running after the demo until Ctrl-C, the first one with an HTTP API
    #[arg(long)]
    keep: bool,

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
    let screen = Screen::new(args.json);
    let pace = if args.fast || !screen.is_live() { Pace::Fast } else { Pace::ForReaders };
    let mut demo = Demo::new(&args, pace, screen);
    let (outcome, result) = demo.run(&args).await;
    let printed = match (args.json, &result) {
        (_, Err(Failure::Input(_) | Failure::Closed)) => Ok(()),
        (true, _) => output::json(&outcome),
        (false, Ok(())) if !args.keep => output::raw(&(outcome.summary() + &next_steps())),
        (false, _) => output::raw(&outcome.summary()),
    };
    result.and(printed)?;
    if args.keep {
        keep(&demo.cluster, args.json).await?;
    }
    demo.cluster.stop().await;
    Ok(())
}

/// What to try after the demo, as commands for the way in which this process was started.
fn next_steps() -> String {
    let program = match std::env::var_os("CARGO") {
        Some(_) if cfg!(debug_assertions) => "cargo run --",
        Some(_) => "cargo run --release --",
        None => "headcount",
    };
    format!(
        "\ntry next\n  \
         {program} local --nodes 50                 a larger cluster\n  \
         {program} local --steps converge --keep    query a running cluster from another terminal\n  \
         {program} agent --help                     one member per process\n  \
         {program} sim swarm --seeds 1..101         a hundred simulated clusters with random faults\n"
    )
}

/// Serves the HTTP API of the first node until a signal or a leave request.
async fn keep(cluster: &Cluster, json: bool) -> Result<(), Failure> {
    let Some(node) = cluster.first() else { return Ok(()) };
    let listeners = Listeners::bind(HttpAddress::At((Ipv4Addr::LOCALHOST, 0).into()), None)?;
    let mut signals = Signals::listen()?;
    let sessions =
        Sessions::start(node.clone(), cluster.template(), false, DEFAULT_SESSIONS.into());
    let contest =
        AgentArbiter::none(node, "the demo has no leader election; start agents".to_owned());
    let serving = crate::agent::ServingControl::without_checks(node);
    let mut endpoint =
        Endpoint::start(listeners, node.clone(), sessions.clone(), contest, serving)?;
    let address = endpoint.address();
    let text = format!(
        "\n{} nodes keep running until Ctrl-C. Open http://{address} in a browser, or ask {} from another \
         terminal:\n  headcount members --agent {address}",
        cluster.running().count(),
        node.name(),
    );
    if json {
        output::note(&text)
    } else {
        output::line(&text)?
    }
    tokio::select! {
        _ = signals.next() => {}
        _ = endpoint.left() => {}
    }
    endpoint.stop().await;
    sessions.leave().await;
    Ok(())
}

fn nodes(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(nodes @ 1..=NODES_MAX) => Ok(nodes),
        _ => Err(format!("is not a number from 1 to {NODES_MAX}")),
    }
}
