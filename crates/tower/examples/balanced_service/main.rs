//! Compares load balancing over headcount's members with a static list of addresses.
//!
//! Three replicas of an HTTP service run under load. One is killed, one drained, one paused, and
//! the failed requests are counted for each way of balancing.
//!
//! Run it from the root of the repository: `cargo run --release --example balanced_service`. It
//! takes 45 seconds.

mod cluster;
mod load;
mod phases;
mod replica;
mod report;

use std::io::{Error, ErrorKind};
use std::process::ExitCode;

use clap::Parser;
use tokio::signal::unix::{SignalKind, signal};

use crate::phases::Timing;
use crate::replica::ReplicaArgs;

/// Any error ends the example with its message.
type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Compares load balancing over headcount's members with a static list, while replicas are killed,
/// drained and paused.
#[derive(Parser)]
struct Args {
    /// Requests per second for each of the three balancers, 1 to 1,000
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    rate: u32,

    /// Runs a quarter as long, with a detection time of 1 s instead of 5 s
    #[arg(long)]
    short: bool,

    /// Prints one JSON document instead of a table
    #[arg(long)]
    json: bool,

    #[command(subcommand)]
    role: Option<Role>,
}

#[derive(clap::Subcommand)]
enum Role {
    /// One replica, started by the example itself
    #[command(hide = true)]
    Replica(ReplicaArgs),
}

#[tokio::main]
async fn main() -> ExitCode {
    match run(Args::parse()).await {
        Ok(code) => code,
        Err(error) => {
            report::note(&format!("error: {error}"));
            ExitCode::from(2)
        }
    }
}

async fn run(args: Args) -> Result<ExitCode> {
    if let Some(Role::Replica(args)) = args.role {
        replica::run(args).await?;
        return Ok(ExitCode::SUCCESS);
    }
    let timing = if args.short { Timing::SHORT } else { Timing::FULL };
    let mut terminated = signal(SignalKind::terminate())?;
    let report = tokio::select! {
        report = phases::run(args.rate, timing) => report?,
        _ = tokio::signal::ctrl_c() => return Err(interrupted()),
        _ = terminated.recv() => return Err(interrupted()),
    };
    report.print(args.json)?;
    Ok(if report.fewer_failed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// The error for an interrupt. By then the phases are dropped, and the replicas with them.
fn interrupted() -> Box<dyn std::error::Error + Send + Sync> {
    Error::new(ErrorKind::Interrupted, "interrupted; the replicas have been stopped").into()
}
