//! `headcount sim`: simulations on a virtual network in virtual time. One file per command.

pub mod batch;
mod built_in;
mod checks;
mod compare;
mod hashes;
mod ignored;
mod list;
mod memory;
pub mod plot;
pub mod progress;
mod replay;
mod run;
mod shrink;
mod skipped;
pub mod source;
pub mod statistics;
mod swarm;
mod sweep;
mod timeline;
mod views;

use crate::failure::Failure;

/// The commands of `headcount sim`.
#[derive(clap::Subcommand)]
pub(crate) enum Command {
    /// Runs one scenario with one seed and prints its timeline, checks, views and metrics
    Run(run::Args),
    /// Lists the built-in scenarios, which run by name
    List(list::Args),
    /// Prints a commented scenario, to save and change
    New(built_in::NewArgs),
    /// Runs scenarios with many seeds and lists the failed runs, each with the command that repeats
    /// it
    Sweep(sweep::Args),
    /// Runs randomly generated scenarios, and shrinks those that fail
    Swarm(swarm::Args),
    /// Prints the messages and events of a run, filtered by node or member
    Replay(replay::Args),
    /// Reduces a failing scenario: shorter, with fewer nodes and faults, but still failing
    Shrink(shrink::Args),
    /// Runs two scenarios with the same seeds and prints their metrics side by side
    Compare(compare::Args),
    /// Plots the runs of a scenario on a self-contained HTML page, with a replay of who sees whom
    /// and of how updates spread
    Plot(plot::Args),
}

/// Runs `command`.
///
/// # Errors
/// The scenario is invalid, or a check failed.
pub(crate) fn run(command: Command) -> Result<(), Failure> {
    match command {
        Command::Run(args) => run::run(&args),
        Command::List(args) => list::run(&args),
        Command::New(args) => built_in::new(&args),
        Command::Sweep(args) => sweep::run(&args),
        Command::Swarm(args) => swarm::run(&args),
        Command::Replay(args) => replay::run(&args),
        Command::Shrink(args) => shrink::run(&args),
        Command::Compare(args) => compare::run(&args),
        Command::Plot(args) => plot::run(&args),
    }
}
