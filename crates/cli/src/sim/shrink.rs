//! `headcount sim shrink`: reduces a failing scenario.

use std::path::{Path, PathBuf};

use headcount_sim::{Limits, Scenario, shrink};
use serde::Serialize;

use crate::failure::Failure;
use crate::output;
use crate::show::format::plural;
use crate::show::terminal::{fitted, remark};
use crate::sim::batch::{self, Job};
use crate::sim::progress::Progress;
use crate::sim::source::{Source, read, unusable};

/// Stands for the check of a run that panicked or could not start.
pub(super) const BROKEN: &str = "broken";

/// The flags of `headcount sim shrink`.
#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    source: Source,

    /// Seed with which the scenario fails
    #[arg(long, default_value_t = 1)]
    seed: u64,

    /// Check that must keep failing. Default: the first failed check
    #[arg(long)]
    check: Option<String>,

    /// File for the reduced scenario. Default: the standard output
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,

    /// Maximum number of runs
    #[arg(long, default_value_t = Limits::default().runs)]
    runs: usize,

    /// Number of seeds to try for each candidate
    #[arg(long, default_value_t = Limits::default().seeds)]
    seeds: u64,

    /// Prints one JSON document instead of text
    #[arg(long)]
    json: bool,
}

/// The reduced scenario.
#[derive(Serialize)]
struct Found<'a> {
    /// The check that fails.
    check: &'a str,
    seed: u64,
    /// Number of runs that the search took.
    runs: usize,
    nodes: usize,
    virtual_s: f64,
    faults: usize,
    /// The command that runs it.
    replay: String,
    /// The scenario.
    toml: &'a str,
}

pub(super) fn run(args: &Args) -> Result<(), Failure> {
    let mut scenario = args.source.load()?;
    let check = failing_check(&scenario, args)?;
    remark(&format!("{check} fails with {}", size(&scenario)));
    if let Some(name) = args.out.as_ref().and_then(|out| out.file_stem()) {
        name.to_string_lossy().as_ref().clone_into(&mut scenario.name);
    }

    let limits = Limits { runs: args.runs, seeds: args.seeds };
    let fails = |scenario: &Scenario, seed: u64| failed_checks(scenario, seed).contains(&check);
    let shrunk = shrink(&scenario, args.seed, limits, fails, |attempt| {
        let (runs, change, seed) = (attempt.runs, attempt.change, attempt.seed);
        remark(&format!("run {runs}: still with seed {seed}, {change}"));
    });
    let shrunk = shrunk.map_err(unusable)?;

    let (small, seed) = (&shrunk.scenario, shrunk.seed);
    remark(&format!("{check} fails with {}, after {} runs", size(small), shrunk.runs));
    let toml = small.to_toml().map_err(unusable)?;
    let replay = match &args.out {
        Some(out) => {
            write(out, &toml)?;
            read(out)?.replay(seed)
        }
        None => format!("headcount sim run {}.toml --seed {seed}", small.name),
    };

    if args.json {
        return output::json(&Found {
            check: &check,
            seed,
            runs: shrunk.runs,
            nodes: small.nodes,
            virtual_s: small.duration.as_secs_f64(),
            faults: small.faults.len(),
            replay,
            toml: &toml,
        });
    }
    match args.out {
        Some(_) => output::line(&fitted(&replay)),
        None => output::raw(&format!("# {check} fails: {replay}\n{toml}")),
    }
}

/// Writes the reduced scenario to `out`.
pub(super) fn write(out: &Path, toml: &str) -> Result<(), Failure> {
    output::file(out, toml).map_err(|error| {
        let problem = format!("cannot be written: {error}; name another file");
        Failure::input(format!("--out {}", out.display()), problem)
    })
}

/// Selects the check that must keep failing.
fn failing_check(scenario: &Scenario, args: &Args) -> Result<String, Failure> {
    let failed = failed_checks(scenario, args.seed);
    let place = || format!("{} with seed {}", scenario.name, args.seed);
    match (&args.check, failed.first()) {
        (_, None) => {
            let fix = "no check fails; use a --seed with a failed check, as listed by sim sweep";
            Err(Failure::input(place(), fix))
        }
        (Some(wanted), Some(_)) if !failed.contains(wanted) => {
            let fix = format!("--check {wanted} does not fail; use {}", failed.join(" or "));
            Err(Failure::input(place(), fix))
        }
        (Some(wanted), Some(_)) => Ok(wanted.clone()),
        (None, Some(first)) => Ok(first.clone()),
    }
}

pub(super) fn failed_checks(scenario: &Scenario, seed: u64) -> Vec<String> {
    let progress = Progress::new(1);
    let result =
        batch::attempt(|| batch::play_with_progress(&Job { scenario, seed }, &progress.runs()));
    progress.end();
    match result {
        Ok(report) => {
            let failed = report.checks.into_iter().filter(|check| !check.pass);
            failed.map(|check| check.name).collect()
        }
        Err(_) => vec![BROKEN.to_owned()],
    }
}

fn size(scenario: &Scenario) -> String {
    let Scenario { nodes, duration, faults, .. } = scenario;
    let (nodes, faults) = (plural(*nodes as u64, "node"), plural(faults.len() as u64, "fault"));
    format!("{nodes}, {} s, {faults}", duration.as_secs_f64())
}
