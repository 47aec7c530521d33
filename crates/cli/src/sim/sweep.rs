//! `headcount sim sweep`: runs scenarios with many seeds.

use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Instant;

use headcount_sim::{Check, Class, Outcome, Report, Scenario};
use serde::Serialize;

use crate::failure::Failure;
use crate::output;
use crate::show::table;
use crate::show::terminal::fitted;
use crate::sim::batch::{self, Job};
use crate::sim::hashes::Comparison;
use crate::sim::memory;
use crate::sim::progress::Progress;
use crate::sim::skipped::SkippedChecks;
use crate::sim::source::{Changes, jobs, processors, seeds, seeds_of, unusable};

/// The flags of `headcount sim sweep`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Scenario files, directories, or names of built-in scenarios
    #[arg(default_values = ["simulations/scenarios", "simulations/regressions"])]
    scenarios: Vec<PathBuf>,

    #[command(flatten)]
    changes: Changes,

    /// Seeds to run, without the end of the range. Default: 200 seeds for quick scenarios, 10 for
    /// long ones, 2 for huge ones, and for a regression the seeds that found the bug
    #[arg(long, value_name = "A..B", value_parser = seeds)]
    seeds: Option<Range<u64>>,

    /// Class of the scenarios to run from directories: quick, long, huge or all
    #[arg(long, default_value = "quick", value_parser = ["quick", "long", "huge", "all"])]
    class: String,

    /// Number of parallel runs. Default: one per CPU, as memory allows
    #[arg(long, value_parser = jobs)]
    jobs: Option<usize>,

    /// Compares the trace hashes of the first three seeds of each scenario with this file. Creates
    /// the file if it does not exist
    #[arg(long, value_name = "FILE")]
    hashes: Option<PathBuf>,

    /// Prints one JSON document instead of text
    #[arg(long)]
    json: bool,
}

/// Number of seeds per scenario for a comparison of trace hashes.
const HASHED_SEEDS: usize = 3;

/// The result of a sweep.
#[derive(Serialize)]
struct Sweep<'a> {
    #[serde(flatten)]
    counts: Counts,
    scenarios: Vec<Row<'a>>,
    /// The runs with an unexpected outcome.
    failures: Vec<Unexpected<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    hashes: Option<Comparison>,
}

/// Number of runs by outcome.
#[derive(Clone, Copy, Default, Serialize)]
struct Counts {
    runs: usize,
    /// Runs in which no check failed.
    passed: usize,
    /// Those of the passed runs in which a check was skipped.
    partly_skipped: usize,
    failed_as_expected: usize,
    failed: usize,
    passed_unexpectedly: usize,
    /// Runs that panicked or could not start.
    broken: usize,
    virtual_s: f64,
    /// Wall-clock time. For a scenario, the sum over its runs; for the sweep, the total duration.
    wall_s: f64,
}

/// One scenario of a sweep.
#[derive(Serialize)]
struct Row<'a> {
    scenario: &'a str,
    class: Class,
    first_seed: u64,
    last_seed: u64,
    /// All seeds, if they are not consecutive.
    #[serde(skip_serializing_if = "Option::is_none")]
    seeds: Option<Vec<u64>>,
    #[serde(flatten)]
    counts: Counts,
    #[serde(skip_serializing_if = "Option::is_none")]
    expected_to_fail: Option<&'a str>,
    skipped_checks: SkippedChecks,
}

/// A run with an unexpected outcome.
#[derive(Serialize)]
struct Unexpected<'a> {
    scenario: &'a str,
    seed: u64,
    /// `failed`, `passed_unexpectedly` or `broken`.
    outcome: &'static str,
    /// The checks that failed.
    checks: Vec<String>,
    /// The command that repeats the run.
    replay: String,
    /// The error text of a broken run.
    #[serde(skip_serializing_if = "Option::is_none")]
    problem: Option<String>,
}

pub(super) fn run(args: &Args) -> Result<(), Failure> {
    let scenarios = scenarios(args)?;
    let sweep = sweep(&scenarios, args)?;
    match args.json {
        true => output::json(&sweep)?,
        false => output::raw(&fitted(&sweep.describe(args.hashes.as_deref())))?,
    }
    sweep.scenarios.iter().for_each(|row| row.skipped_checks.warn(row.scenario));
    let differ = sweep.hashes.as_ref().map_or(0, Comparison::differ);
    match (sweep.failures.len(), differ) {
        (0, 0) => Ok(()),
        (0, differ) => Err(Failure::Unmet(format!("{differ} trace hashes differ"))),
        (unexpected, _) => {
            Err(Failure::Unmet(format!("{unexpected} of {} runs failed", sweep.counts.runs)))
        }
    }
}

fn sweep<'a>(scenarios: &'a [Scenario], args: &Args) -> Result<Sweep<'a>, Failure> {
    let begun = Instant::now();
    let seeds = |scenario: &Scenario| match args.seeds.clone() {
        Some(range) => range.collect(),
        None if args.hashes.is_some() => {
            seeds_of(scenario).into_iter().take(HASHED_SEEDS).collect()
        }
        None => seeds_of(scenario),
    };

    let mut rows: Vec<Row<'a>> =
        scenarios.iter().map(|scenario| Row::new(scenario, seeds(scenario))).collect();
    let row_of = |job: &Job<'_>| scenarios.iter().position(|s| std::ptr::eq(s, job.scenario));
    let jobs: Vec<Job<'a>> = batch::jobs(scenarios.iter().map(|s| (s, seeds(s))));

    let mut progress = Progress::new(jobs.len());
    let runs = progress.runs();
    let mut failures: Vec<(usize, Unexpected<'a>)> = Vec::new();
    let mut hashes = BTreeMap::new();
    let threads = memory::jobs(args.jobs, processors(), scenarios);
    let play = |job: &Job<'_>| batch::play_with_progress(job, &runs);
    batch::run(&jobs, threads, play, |number, result| {
        let job = jobs[number];
        if let Some(row) = row_of(&job) {
            rows[row].counts.add(&result);
            rows[row].skipped_checks.add(result.iter().flat_map(|report| &report.checks));
        }
        if let Ok(report) = &result {
            hashes.insert((job.scenario.name.clone(), job.seed), report.trace_hash.clone());
        }
        let unexpected = Unexpected::of(job, result);
        progress.step(unexpected.is_none());
        failures.extend(unexpected.map(|unexpected| (number, unexpected)));
    });
    progress.end();

    failures.sort_by_key(|(number, _)| *number);
    let mut counts = rows.iter().fold(Counts::default(), |sum, row| sum.and(row.counts));
    counts.wall_s = begun.elapsed().as_secs_f64();
    let failures = failures.into_iter().map(|(_, unexpected)| unexpected).collect();
    let hashes = args.hashes.as_deref().map(|file| Comparison::with(file, &hashes)).transpose()?;
    Ok(Sweep { counts, scenarios: rows, failures, hashes })
}

impl Counts {
    fn add(&mut self, result: &Result<Report, String>) {
        self.runs += 1;
        let Ok(report) = result else {
            self.broken += 1;
            return;
        };
        self.virtual_s += report.virtual_s;
        self.wall_s += report.wall_s;
        let has_skipped = report.checks.iter().any(Check::is_skipped);
        self.partly_skipped += usize::from(has_skipped && report.outcome() == Outcome::Passed);
        *match report.outcome() {
            Outcome::Passed => &mut self.passed,
            Outcome::Failed => &mut self.failed,
            Outcome::FailedAsExpected => &mut self.failed_as_expected,
            Outcome::PassedUnexpectedly => &mut self.passed_unexpectedly,
        } += 1;
    }

    fn and(self, other: Counts) -> Counts {
        Counts {
            runs: self.runs + other.runs,
            passed: self.passed + other.passed,
            partly_skipped: self.partly_skipped + other.partly_skipped,
            failed_as_expected: self.failed_as_expected + other.failed_as_expected,
            failed: self.failed + other.failed,
            passed_unexpectedly: self.passed_unexpectedly + other.passed_unexpectedly,
            broken: self.broken + other.broken,
            virtual_s: self.virtual_s + other.virtual_s,
            wall_s: self.wall_s + other.wall_s,
        }
    }

    fn cells(&self) -> Vec<String> {
        let Counts { passed, failed_as_expected, failed, passed_unexpectedly, broken, .. } = self;
        let counts = [
            self.runs,
            passed - self.partly_skipped,
            self.partly_skipped,
            *failed_as_expected,
            *failed,
            *passed_unexpectedly,
            *broken,
        ];
        let mut cells: Vec<String> = counts.iter().map(usize::to_string).collect();
        cells.extend([format!("{:.0}", self.virtual_s), format!("{:.1}", self.wall_s)]);
        cells
    }
}

impl<'a> Row<'a> {
    fn new(scenario: &'a Scenario, seeds: Vec<u64>) -> Row<'a> {
        let first_seed = seeds.iter().min().copied().unwrap_or_default();
        let last_seed = seeds.iter().max().copied().unwrap_or_default();
        let without_a_gap = seeds.iter().copied().eq(first_seed..=last_seed);
        Row {
            scenario: &scenario.name,
            class: scenario.class,
            first_seed,
            last_seed,
            seeds: (!without_a_gap).then_some(seeds),
            counts: Counts::default(),
            expected_to_fail: scenario.expected_to_fail.as_deref(),
            skipped_checks: SkippedChecks::default(),
        }
    }

    fn seeds(&self) -> String {
        match &self.seeds {
            Some(seeds) => seeds.iter().map(u64::to_string).collect::<Vec<_>>().join(", "),
            None if self.first_seed == self.last_seed => self.first_seed.to_string(),
            None => format!("{} to {}", self.first_seed, self.last_seed),
        }
    }
}

impl<'a> Unexpected<'a> {
    fn of(job: Job<'a>, result: Result<Report, String>) -> Option<Unexpected<'a>> {
        let Job { scenario, seed } = job;
        let (outcome, checks, problem) = match result {
            Ok(report) if report.outcome().is_good() => return None,
            Ok(report) => {
                let failed = report.checks.into_iter().filter(|check| !check.pass);
                let checks: Vec<String> = failed.map(|check| check.name).collect();
                let outcome = if checks.is_empty() { "passed_unexpectedly" } else { "failed" };
                (outcome, checks, None)
            }
            Err(problem) => ("broken", Vec::new(), Some(problem)),
        };
        let replay = scenario.replay(seed);
        Some(Unexpected { scenario: &scenario.name, seed, outcome, checks, replay, problem })
    }

    fn why(&self) -> String {
        self.problem.clone().unwrap_or_else(|| match self.outcome {
            "failed" => self.checks.join(", "),
            outcome => outcome.replace('_', " "),
        })
    }
}

impl Sweep<'_> {
    fn describe(&self, hashes: Option<&Path>) -> String {
        let titles = [
            "scenario",
            "seeds",
            "runs",
            "passed",
            "with skips",
            "as expected",
            "failed",
            "unexpected passes",
            "broken",
            "virtual s",
            "wall s",
        ];
        let line = |name: &str, seeds: String, counts: &Counts| {
            let mut cells = vec![name.to_owned(), seeds];
            cells.extend(counts.cells());
            cells
        };

        let row = |row: &Row<'_>| line(row.scenario, row.seeds(), &row.counts);
        let mut rows: Vec<Vec<String>> = self.scenarios.iter().map(row).collect();
        rows.push(line("all", String::new(), &self.counts));
        let mut text = table::figures(titles.map(str::to_owned).to_vec(), rows);
        text.push('\n');

        for row in self.scenarios.iter().filter(|row| row.counts.partly_skipped > 0) {
            text.push_str(&format!("{} skipped {}\n", row.scenario, row.skipped_checks.summary()));
        }
        for unexpected in &self.failures {
            text.push_str(&format!(
                "{} seed {}: {}\n",
                unexpected.scenario,
                unexpected.seed,
                unexpected.why()
            ));
            text.push_str(&format!("  {}\n", unexpected.replay));
        }

        let compared = self.hashes.as_ref().zip(hashes);
        text.extend(compared.map(|(comparison, file)| comparison.describe(file)));
        text
    }
}

/// Loads all scenarios first, so that an invalid file is reported before any run.
fn scenarios(args: &Args) -> Result<Vec<Scenario>, Failure> {
    let mut scenarios = Vec::new();
    for path in &args.scenarios {
        for file in files(path)? {
            let scenario = args.changes.load(&file)?;
            if !path.is_dir() || is_wanted(scenario.class, &args.class) {
                args.changes.check_memory(&scenario).map_err(unusable)?;
                super::ignored::warn(&scenario);
                scenarios.push(scenario);
            }
        }
    }
    if scenarios.is_empty() {
        let paths: Vec<String> = args.scenarios.iter().map(|p| p.display().to_string()).collect();
        let problem = format!("contains no scenario of class {}; use --class all", args.class);
        return Err(Failure::input(paths.join(", "), problem));
    }
    Ok(scenarios)
}

fn files(path: &Path) -> Result<Vec<PathBuf>, Failure> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let unreadable = |error| Failure::input(path.display(), format!("cannot be read: {error}"));
    let mut files = Vec::new();
    for entry in fs::read_dir(path).map_err(unreadable)? {
        let file = entry.map_err(unreadable)?.path();
        if file.extension().is_some_and(|extension| extension == "toml") {
            files.push(file);
        }
    }
    files.sort_unstable();
    Ok(files)
}

fn is_wanted(class: Class, wanted: &str) -> bool {
    match class {
        _ if wanted == "all" => true,
        Class::Quick => wanted == "quick",
        Class::Long => wanted == "long",
        Class::Huge => wanted == "huge",
    }
}
