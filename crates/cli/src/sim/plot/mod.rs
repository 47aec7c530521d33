//! `headcount sim plot`: plots the runs of a scenario on a self-contained HTML page.
//!
//! The replay shows the first seed. The command exits with 0 even if a check fails.
//!
//! `docs/images/spread.png` is from a run like
//! `headcount sim plot example --nodes 50 --seed 1 --set network.loss=0.3`.

pub mod chart;
pub mod curves;
pub mod page;
mod replay;
mod timeline;

use std::fs;
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use headcount::member::Time;
use headcount_sim::{Check, RunSummary, Scenario, ScenarioError, Simulation};
use serde::Serialize;

use crate::failure::Failure;
use crate::output;
use crate::show::format::plural;
use crate::show::terminal::{Terminal, remark};
use crate::sim::batch::{self, Job};
use crate::sim::memory;
use crate::sim::progress::{Progress, Runs};
use crate::sim::skipped::SkippedChecks;
use crate::sim::source::{Source, jobs, processors, seeds, unusable};
use replay::history::{self, History};

/// The flags of `headcount sim plot`.
#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    source: Source,

    /// Seeds to run, without the end of the range
    #[arg(long, value_name = "A..B", value_parser = seeds, default_value = "1..6")]
    seeds: Range<u64>,

    /// Runs only this seed
    #[arg(long, conflicts_with = "seeds", value_parser = clap::value_parser!(u64).range(..u64::MAX))]
    seed: Option<u64>,

    /// HTML file to write
    #[arg(long, value_name = "FILE", default_value = "report.html")]
    out: PathBuf,

    /// Node whose view the timelines show. Default: all nodes combined
    #[arg(long, value_name = "n3")]
    observer: Option<String>,

    /// Number of parallel runs. Default: one per CPU, as memory allows
    #[arg(long, value_parser = jobs)]
    jobs: Option<usize>,

    /// Also prints the plotted data as one JSON document
    #[arg(long)]
    json: bool,
}

/// The data of a page.
#[derive(Serialize)]
struct Plot<'a> {
    scenario: &'a str,
    description: &'a str,
    nodes: usize,
    first_seed: u64,
    last_seed: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    observer: Option<&'a str>,
    /// The command that runs the first seed.
    replay: String,
    /// Number of runs in which no check failed.
    passed: usize,
    skipped_checks: SkippedChecks,
    fast_crash_detection: bool,
    /// Path of the HTML file.
    page: String,
    /// The complete runs, sorted by seed.
    stories: Vec<RunSummary>,
    /// The failed checks of all runs, each with its seed.
    #[serde(skip)]
    failures: Vec<(u64, Check)>,
}

pub(super) fn run(args: &Args) -> Result<(), Failure> {
    let scenario = args.source.load()?;
    let file = |path: &Path| fs::metadata(path).ok().map(|file| (file.dev(), file.ino()));
    if file(&args.out).is_some_and(|out| Some(out) == file(&args.source.scenario)) {
        let problem = "is the scenario itself; name an HTML file, such as report.html";
        return Err(Failure::input(format!("--out {}", args.out.display()), problem));
    }

    let seeds = args.seed.map_or(args.seeds.clone(), |seed| seed..seed + 1);
    let observer = observer(&scenario, args)?;
    let jobs = batch::jobs([(&scenario, seeds.clone())]);
    let mut progress = Progress::new(jobs.len());
    let runs = progress.runs();
    let work =
        |job: &Job<'_>| play(job.scenario, job.seed, observer, job.seed == seeds.start, &runs);

    let mut stories = Vec::new();
    let mut broken = Vec::new();
    let mut passed = 0;
    let mut replay = String::new();
    let mut failures = Vec::new();
    let mut skipped_checks = SkippedChecks::default();
    batch::run(
        &jobs,
        memory::jobs(args.jobs, processors(), [&scenario]),
        work,
        |number, result| {
            progress
                .step(result.as_ref().is_ok_and(|(_, checks, _)| checks.iter().all(|it| it.pass)));
            match result {
                Ok((story, checks, history)) => {
                    skipped_checks.add(&checks);
                    let failed: Vec<Check> =
                        checks.into_iter().filter(|check| !check.pass).collect();
                    if let Some(history) = history {
                        replay = replay::section(&scenario, story.seed, &history);
                    }
                    passed += usize::from(failed.is_empty());
                    failures.extend(failed.into_iter().map(|check| (story.seed, check)));
                    stories.push(story);
                }
                Err(problem) => broken.push((scenario.replay(jobs[number].seed), problem)),
            }
        },
    );
    progress.end();

    stories.sort_by_key(|story| story.seed);
    failures.sort_by_key(|(seed, _)| *seed);
    let plot = Plot {
        scenario: &scenario.name,
        description: &scenario.description,
        nodes: scenario.nodes,
        first_seed: seeds.start,
        last_seed: seeds.end - 1,
        observer: args.observer.as_deref(),
        replay: scenario.replay(seeds.start),
        passed,
        skipped_checks,
        fast_crash_detection: scenario.wills.enabled,
        page: args.out.display().to_string(),
        stories,
        failures,
    };

    output::file(&args.out, &page::html(&plot, &replay)).map_err(|error| {
        let problem = format!("cannot be written: {error}; name another file");
        Failure::input(format!("--out {}", args.out.display()), problem)
    })?;

    if let Some((seed, Check { name, .. })) = plot.failures.first() {
        let (failed, runs) = (plot.stories.len() - passed, plot.stories.len());
        remark(&format!(
            "FAIL in {failed} of {runs} runs, first {name} with seed {seed}; the page has the details"
        ));
    }
    plot.skipped_checks.warn(plot.scenario);
    broken.iter().for_each(|(replay, problem)| remark(&format!("{problem}\n  {replay}")));
    if !args.json && Terminal::now().height.is_some() {
        remark("open this file in a browser:");
    }

    match args.json {
        true => output::json(&plot)?,
        false => output::line(&plot.page)?,
    }
    match broken.len() {
        0 => Ok(()),
        broken => {
            Err(Failure::Unmet(format!("{} broke before the end", plural(broken as u64, "run"))))
        }
    }
}

/// Index of the node whose view the timelines show.
fn observer(scenario: &Scenario, args: &Args) -> Result<Option<usize>, Failure> {
    let Some(label) = &args.observer else { return Ok(None) };
    let simulation = Simulation::new(scenario, args.seeds.start).map_err(unusable)?;
    let found = (0..simulation.len()).find(|node| simulation.label(*node) == Some(label));
    let problem = || format!("is not a node at the start; use n0 to n{}", scenario.nodes - 1);
    let missing = || Failure::input(format!("--observer {label}"), problem());
    found.map(Some).ok_or_else(missing)
}

/// Runs a scenario. Returns the plotted data, the checks, and the views over time
/// if the run `is_replayed`.
fn play(
    scenario: &Scenario,
    seed: u64,
    observer: Option<usize>,
    is_replayed: bool,
    runs: &Runs,
) -> Result<(RunSummary, Vec<Check>, Option<History>), ScenarioError> {
    let run = runs.begin(scenario, seed);
    let mut simulation = Simulation::new(scenario, seed)?;
    simulation.measure_traffic();
    let history = is_replayed.then(|| history::record(&mut simulation, scenario.duration, &run));
    run.run_until(&mut simulation, Time::ZERO + scenario.duration);
    let summary = simulation.run_summary(observer);
    Ok((summary, simulation.run().checks, history))
}
