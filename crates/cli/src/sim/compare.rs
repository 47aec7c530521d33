//! `headcount sim compare`: runs two scenarios with the same seeds and compares their metrics.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::PathBuf;

use headcount_sim::{Report, Scenario};
use serde::Serialize;

use crate::failure::Failure;
use crate::output;
use crate::show::format::plural;
use crate::show::table;
use crate::show::terminal::{Terminal, fitted, remark};
use crate::sim::batch;
use crate::sim::memory;
use crate::sim::progress::Progress;
use crate::sim::skipped::SkippedChecks;
use crate::sim::source::{
    Changes, SLOW_CRASH_DETECTION, jobs, processors, seeds, unusable, with_settings,
};
use crate::sim::statistics::{Summary, short};

/// The flags of `headcount sim compare`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// First scenario: a file, or the name of a built-in scenario
    a: PathBuf,

    /// Second scenario file. Default: the first file, with the settings of --b
    b: Option<PathBuf>,

    #[command(flatten)]
    changes: Changes,

    /// Overrides a setting of the first scenario only; may be repeated
    #[arg(long = "a", value_name = "PATH=VALUE")]
    a_settings: Vec<String>,

    /// Overrides a setting of the second scenario only; may be repeated
    #[arg(long = "b", value_name = "PATH=VALUE")]
    b_settings: Vec<String>,

    /// Seeds to run, without the end of the range
    #[arg(long, value_name = "A..B", value_parser = seeds, default_value = "1..11")]
    seeds: Range<u64>,

    /// Number of parallel runs. Default: one per CPU, as memory allows
    #[arg(long, value_parser = jobs)]
    jobs: Option<usize>,

    /// Prints one JSON document instead of text
    #[arg(long)]
    json: bool,
}

/// The metrics of both scenarios.
#[derive(Serialize)]
struct Comparison {
    first_seed: u64,
    last_seed: u64,
    a: Side,
    b: Side,
    /// All metrics of either scenario, by name.
    metrics: BTreeMap<String, Pair>,
    /// Runs that panicked or could not start: the command that repeats the run, and the error text.
    broken: BTreeMap<String, String>,
}

/// One of the two scenarios.
#[derive(Serialize)]
struct Side {
    scenario: String,
    /// The command that runs its first seed.
    replay: String,
    /// Number of complete runs.
    runs: usize,
    /// Number of runs in which no check failed.
    passed: usize,
    skipped_checks: SkippedChecks,
}

/// One metric of both scenarios.
#[derive(Serialize)]
struct Pair {
    a: Option<Summary>,
    b: Option<Summary>,
    /// Mean of the second scenario divided by that of the first; `None` if undefined.
    ratio: Option<f64>,
}

pub(super) fn run(args: &Args) -> Result<(), Failure> {
    let [a, b] = scenarios(args)?;
    for (letter, scenario) in [("A", &a), ("B", &b)] {
        args.changes.check_memory(scenario).map_err(unusable)?;
        if !scenario.wills.enabled && !args.json {
            remark(&format!("{letter}: {SLOW_CRASH_DETECTION}"));
        }
    }
    let comparison = compare(&a, &b, args);
    if args.json {
        output::json(&comparison)?;
    } else {
        output::raw(&fitted(&comparison.describe()))?;
    }
    match comparison.broken.len() {
        0 => Ok(()),
        broken => {
            Err(Failure::Unmet(format!("{} broke before the end", plural(broken as u64, "run"))))
        }
    }
}

fn scenarios(args: &Args) -> Result<[Scenario; 2], Failure> {
    if args.b.is_none() && args.a_settings == args.b_settings {
        let problem = "is compared with itself; name a second file, or settings by --a and --b";
        return Err(Failure::input(args.a.display(), problem));
    }
    let a = args.changes.load(&args.a)?;
    let b = match &args.b {
        Some(file) => args.changes.load(file)?,
        None => a.clone(),
    };
    let both =
        [with_settings("--a", &a, &args.a_settings)?, with_settings("--b", &b, &args.b_settings)?];
    both.iter().for_each(super::ignored::warn);
    Ok(both)
}

fn compare(a: &Scenario, b: &Scenario, args: &Args) -> Comparison {
    let jobs = batch::jobs([a, b].map(|scenario| (scenario, args.seeds.clone())));
    let mut progress = Progress::new(jobs.len());
    let runs = progress.runs();

    let mut sides: [Vec<Report>; 2] = [Vec::new(), Vec::new()];
    let mut broken = BTreeMap::new();
    batch::run(
        &jobs,
        memory::jobs(args.jobs, processors(), [a, b]),
        |job| batch::play_with_progress(job, &runs),
        |number, result| {
            progress.step(result.as_ref().is_ok_and(|report| report.outcome().is_good()));
            match result {
                Ok(report) => sides[2 * number / jobs.len()].push(report),
                Err(problem) => {
                    broken.insert(jobs[number].scenario.replay(jobs[number].seed), problem);
                }
            }
        },
    );
    progress.end();

    let [of_a, of_b] = &sides;
    let names: BTreeSet<&String> = sides.iter().flatten().flat_map(|r| r.metrics.keys()).collect();
    let pair = |name: &String| (name.clone(), Pair::of(summary(of_a, name), summary(of_b, name)));
    let side = |scenario: &Scenario, reports: &[Report]| Side {
        scenario: scenario.name.clone(),
        replay: scenario.replay(args.seeds.start),
        runs: reports.len(),
        passed: reports.iter().filter(|report| report.passed()).count(),
        skipped_checks: SkippedChecks::of(reports.iter().flat_map(|report| &report.checks)),
    };
    Comparison {
        first_seed: args.seeds.start,
        last_seed: args.seeds.end - 1,
        a: side(a, of_a),
        b: side(b, of_b),
        metrics: names.into_iter().map(pair).collect(),
        broken,
    }
}

fn summary(reports: &[Report], metric: &str) -> Option<Summary> {
    let mut values: Vec<f64> =
        reports.iter().filter_map(|report| report.metrics.get(metric).copied()).collect();
    // Runs finish in any order, and a sum of floats depends on the order.
    values.sort_by(f64::total_cmp);
    Summary::of(values)
}

impl Pair {
    fn of(a: Option<Summary>, b: Option<Summary>) -> Pair {
        let ratio = a.zip(b).and_then(|(a, b)| (a.mean != 0.0).then(|| b.mean / a.mean));
        Pair { a, b, ratio }
    }

    fn cells(&self, name: &str) -> Vec<String> {
        let cell = |summary: &Option<Summary>, part: fn(&Summary) -> f64| {
            summary.as_ref().map_or("-".to_owned(), |summary| short(part(summary)))
        };
        let ratio = self.ratio.map_or("-".to_owned(), |ratio| format!("{ratio:.3}"));
        let mut cells = vec![name.to_owned()];
        cells.extend([cell(&self.a, |s| s.mean), cell(&self.b, |s| s.mean), ratio]);
        cells.extend([cell(&self.a, |s| s.median), cell(&self.b, |s| s.median)]);
        cells.extend([cell(&self.a, |s| s.p99), cell(&self.b, |s| s.p99)]);
        cells
    }
}

impl Comparison {
    fn describe(&self) -> String {
        let mut text = String::new();
        for (letter, side) in [("A", &self.a), ("B", &self.b)] {
            let Side { replay, runs, passed, .. } = side;
            text.push_str(&format!("{letter}: {passed} of {runs} passed: {replay}\n"));
            text.extend(side.skipped_checks.lines().map(|line| format!("  {line}\n")));
        }
        text.push_str(&format!("seeds {} to {}\n", self.first_seed, self.last_seed));
        let titles =
            ["metric", "A mean", "B mean", "B/A", "A median", "B median", "A p99", "B p99"];
        let rows = self.metrics.iter().map(|(name, pair)| pair.cells(name));
        let table = table::figures(titles.map(str::to_owned).to_vec(), rows);
        // The table would push the result off a screen.
        text = match Terminal::now().height {
            Some(_) => format!("{table}\n\n{text}"),
            None => format!("{text}\n{table}\n"),
        };
        for (replay, problem) in &self.broken {
            text.push_str(&format!("{problem}\n  {replay}\n"));
        }
        text
    }
}
