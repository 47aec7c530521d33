//! `headcount sim replay`: the messages and events of a run as text.

use std::time::Duration;

use headcount::member::Time;
use headcount_sim::{Entry, Selection, Simulation};
use serde::Serialize;

use crate::failure::Failure;
use crate::show::terminal::fitted;
use crate::sim::source::{Source, unusable};
use crate::{input, output};

/// Virtual time between two batches of output.
const STEP: Duration = Duration::from_millis(500);

/// The flags of `headcount sim replay`.
#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    source: Source,

    /// Seed of the run's random numbers
    #[arg(long, default_value_t = 1)]
    seed: u64,

    /// Prints what this node sent and received, and its events. Without --node and --member, the
    /// events of all nodes are printed
    #[arg(long, value_name = "n3")]
    node: Option<String>,

    /// Prints only messages and events about this member
    #[arg(long, value_name = "n7")]
    member: Option<String>,

    /// Start, in virtual time
    #[arg(long, value_name = "20s", value_parser = input::duration)]
    from: Option<Duration>,

    /// End, in virtual time
    #[arg(long, value_name = "40s", value_parser = input::duration)]
    to: Option<Duration>,

    /// Prints one JSON document instead of text
    #[arg(long)]
    json: bool,
}

/// The filter and the matching messages and events.
#[derive(Serialize)]
struct Replay<'a> {
    scenario: &'a str,
    seed: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    node: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    member: Option<&'a str>,
    entries: Vec<Entry>,
}

pub(super) fn run(args: &Args) -> Result<(), Failure> {
    let scenario = args.source.load()?;
    let end = Time::ZERO + args.to.unwrap_or(scenario.duration).min(scenario.duration);
    let from = Time::ZERO + args.from.unwrap_or_default();
    if from > end {
        let problem = format!("is after the end at {end}; begin earlier");
        return Err(Failure::input(format!("--from {from}"), problem));
    }

    let mut simulation = Simulation::new(&scenario, args.seed).map_err(unusable)?;
    let selection =
        Selection { node: args.node.clone(), member: args.member.clone(), from, to: end };
    simulation.record(selection).map_err(|error| Failure::Input(format!("--{error}")))?;

    let mut entries = Vec::new();
    while simulation.now() < end {
        simulation.run_until((simulation.now() + STEP).min(end));
        let new = simulation.recorded();
        if args.json {
            entries.extend(new);
        } else {
            output::raw(&fitted(
                &new.iter().map(|entry| entry.to_string() + "\n").collect::<String>(),
            ))?;
            output::stop_if_closed()?;
        }
    }

    for (flag, label) in [("--node", &args.node), ("--member", &args.member)] {
        if let Some(label) = label.as_ref().filter(|label| !has(&simulation, label)) {
            let last = simulation.len().saturating_sub(1);
            let problem = format!("there was no such node; use n0 to n{last}");
            return Err(Failure::input(format!("{flag} {label}"), problem));
        }
    }

    if !args.json {
        return Ok(());
    }
    output::json(&Replay {
        scenario: &scenario.name,
        seed: args.seed,
        node: args.node.as_deref(),
        member: args.member.as_deref(),
        entries,
    })
}

fn has(simulation: &Simulation, label: &str) -> bool {
    (0..simulation.len()).any(|node| simulation.label(node) == Some(label))
}
