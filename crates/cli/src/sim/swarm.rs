//! `headcount sim swarm`: runs scenarios drawn at random.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::iter;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Instant;

use headcount_sim::{Limits, Met, Report, Scenario, shrink, swarm};
use serde::Serialize;

use crate::failure::Failure;
use crate::output;
use crate::show::format::plural;
use crate::show::table;
use crate::show::terminal::{Terminal, fitted};
use crate::sim::batch::{self, Job};
use crate::sim::progress::Progress;
use crate::sim::shrink::{BROKEN, failed_checks, write};
use crate::sim::source::{Changes, jobs, processors, read, seeds, unusable};

/// The flags of `headcount sim swarm`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Seeds to run, without the end of the range. Each one stands for a scenario
    #[arg(long, value_name = "A..B", default_value = "1..1001", value_parser = seeds)]
    seeds: Range<u64>,

    #[command(flatten)]
    changes: Changes,

    /// Number of parallel runs. Default: one per CPU
    #[arg(long, value_parser = jobs)]
    jobs: Option<usize>,

    /// Directory for the failing scenarios, each reduced as by `headcount sim shrink`
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,

    /// Maximum number of runs to reduce one scenario
    #[arg(long, default_value_t = Limits::default().runs)]
    runs: usize,

    /// Prints one JSON document instead of text
    #[arg(long)]
    json: bool,
}

/// The result of a swarm.
#[derive(Serialize)]
struct Swarm {
    runs: usize,
    failed: usize,
    /// Number of failed runs by the first check that failed.
    checks: BTreeMap<String, usize>,
    /// Number of runs in which each check had something to measure.
    judged: BTreeMap<String, usize>,
    /// The states that the nodes were in when faults hit them.
    met: Met,
    virtual_s: f64,
    wall_s: f64,
    failures: Vec<Found>,
}

/// A scenario that failed.
#[derive(Serialize)]
struct Found {
    seed: u64,
    /// The first check that failed, or `broken` if the run panicked.
    check: String,
    detail: String,
    /// The command that repeats it.
    replay: String,
}

pub(super) fn run(args: &Args) -> Result<(), Failure> {
    let begun = Instant::now();
    // An invalid setting ends the command before any run.
    args.changes.draw(args.seeds.start).map_err(unusable)?;

    let seeds: Vec<u64> = args.seeds.clone().collect();
    let mut progress = Progress::new(seeds.len());
    let runs = progress.runs();
    let mut virtual_s = 0.0;
    let mut met = Met::new();
    let mut failures = Vec::new();
    let mut judged = BTreeMap::new();
    let work = |seed: &u64| {
        batch::play_with_progress(&Job { scenario: &args.changes.draw(*seed)?, seed: *seed }, &runs)
    };

    batch::run(&seeds, args.jobs.unwrap_or_else(processors), work, |number, result| {
        if let Ok(report) = &result {
            virtual_s += report.virtual_s;
            for check in &report.checks {
                *judged.entry(check.name.clone()).or_default() += usize::from(!check.is_skipped());
            }
            for (kind, states) in &report.met {
                let sums = met.entry(*kind).or_default();
                states.iter().for_each(|(state, count)| *sums.entry(state).or_default() += count);
            }
        }
        let failed = first_failure(result);
        progress.step(failed.is_none());
        failures.extend(failed.map(|(check, detail)| {
            let seed = seeds[number];
            let settings = args.changes.flags();
            let replay = format!("headcount sim swarm --seeds {seed}..{}{settings}", seed + 1);
            Found { seed, check, detail, replay }
        }));
    });
    progress.end();

    failures.sort_by_key(|found| found.seed);
    if let Some(out) = &args.out {
        fs::create_dir_all(out).map_err(|error| {
            let problem = format!("cannot be created: {error}; name another directory");
            Failure::input(format!("--out {}", out.display()), problem)
        })?;
        failures.iter_mut().try_for_each(|found| found.reduce(args, out))?;
    }

    let mut checks = BTreeMap::new();
    for found in &failures {
        *checks.entry(found.check.clone()).or_default() += 1;
    }
    let (runs, failed) = (seeds.len(), failures.len());
    let wall_s = begun.elapsed().as_secs_f64();
    let swarm = Swarm { runs, failed, checks, judged, met, virtual_s, wall_s, failures };

    match args.json {
        true => output::json(&swarm),
        false => output::raw(&fitted(&swarm.describe())),
    }?;
    match failed {
        0 => Ok(()),
        _ => Err(Failure::Unmet(format!("{failed} of {} failed", plural(runs as u64, "scenario")))),
    }
}

/// The first failed check and its detail, or the reason of a panic.
fn first_failure(result: Result<Report, String>) -> Option<(String, String)> {
    match result {
        Ok(report) => {
            let check = swarm::failed_checks(&report).next()?;
            let detail = check.detail.lines().next().unwrap_or_default();
            Some((check.name.clone(), detail.to_owned()))
        }
        Err(problem) => Some((BROKEN.to_owned(), problem)),
    }
}

impl Found {
    /// Writes the smallest scenario that fails the same check.
    fn reduce(&mut self, args: &Args, directory: &Path) -> Result<(), Failure> {
        let scenario = args.changes.draw(self.seed).map_err(unusable)?;
        let fails =
            |scenario: &Scenario, seed: u64| failed_checks(scenario, seed).contains(&self.check);
        output::note(&format!("reducing seed {}: {}", self.seed, self.check));
        let limits = Limits { runs: args.runs, ..Limits::default() };
        let shrunk = shrink(&scenario, self.seed, limits, fails, |_| {}).map_err(unusable)?;
        let file = directory.join(format!("{}.toml", scenario.name));
        let toml = shrunk.scenario.to_toml().map_err(unusable)?;
        write(&file, &toml)?;
        self.replay = read(&file)?.replay(shrunk.seed);
        Ok(())
    }
}

impl Swarm {
    fn describe(&self) -> String {
        let Swarm { runs, failed, virtual_s, wall_s, .. } = self;
        let hours = virtual_s / 3_600.0;
        let scenarios = plural(*runs as u64, "scenario");
        let mut text =
            format!("{scenarios}, {hours:.1} virtual hours in {wall_s:.0} s: {failed} failed\n");
        for (check, count) in &self.checks {
            text += &format!("  {check}: {count}\n");
        }
        let tables = self.describe_met() + &self.describe_judged();
        // The tables would push the result off a screen.
        text = if Terminal::now().height.is_some() {
            format!("{tables}\n{text}")
        } else {
            text + &tables
        };
        for Found { seed, check, detail, replay } in &self.failures {
            text += &format!("seed {seed}: {check}: {detail}\n  {replay}\n");
        }
        text
    }

    /// A table of the share of runs that each check judged.
    fn describe_judged(&self) -> String {
        let row = |(check, count): (&String, &usize)| {
            vec![check.clone(), count.to_string(), format!("{} %", count * 100 / self.runs)]
        };
        let header = ["check", "runs judged", "share"].map(str::to_owned);
        format!("\n{}\n", table::aligned(header.into(), self.judged.iter().map(row)))
    }

    /// A table: one row for each kind of fault, one column for each state.
    fn describe_met(&self) -> String {
        let states: BTreeSet<&str> =
            self.met.values().flat_map(|met| met.keys().copied()).collect();
        let row = |(kind, met): (&&str, &BTreeMap<&str, u64>)| {
            let count = |state| met.get(state).map_or_else(String::new, u64::to_string);
            iter::once((*kind).to_owned()).chain(states.iter().map(count)).collect()
        };
        let header = iter::once("struck").chain(states.iter().copied()).map(str::to_owned);
        table::figures(header.collect(), self.met.iter().map(row)) + "\n"
    }
}
