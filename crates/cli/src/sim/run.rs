//! `headcount sim run`: one scenario, one seed.
//!
//! In a table of views, nodes with equal views share a row, and members that every row sees alike
//! share a column. As text, the full metrics come last, under the heading `metrics:`.

use std::time::{Duration, Instant};

use headcount::member::Time;
use headcount_sim::{Report, Scenario, Simulation};
use serde::Serialize;

use crate::assessment::Views;
use crate::failure::Failure;
use crate::show::table::fit_cells;
use crate::show::terminal::{Terminal, fitted};
use crate::sim::skipped::SkippedChecks;
use crate::sim::source::{SLOW_CRASH_DETECTION, Source, unusable};
use crate::sim::statistics::short;
use crate::sim::timeline::Timeline;
use crate::sim::{checks, views};
use crate::{input, output};

/// Interval between two progress messages of a long run.
const PROGRESS_EVERY: Duration = Duration::from_secs(2);

/// Virtual time between two checks of the wall clock.
const STEP: Duration = Duration::from_millis(500);

/// The metrics that a terminal gets, each with its meaning.
const HEADLINES: [(&str, &str); 8] = [
    ("converged_s", "from the last change to equal views"),
    ("first_failed_s", "from a crash until one node knows (median)"),
    ("all_failed_s", "from a crash until the last node knows (median)"),
    ("false_failures", "reports that a healthy member has failed"),
    ("excused_failures", "reports that a harmed but running member has failed"),
    ("early_warnings", "reports that a live member is degrading"),
    ("bytes_per_node_s", "sent by a node, on average"),
    ("peak_bytes_per_node_s", "sent by the busiest node in its busiest 10 s"),
];

/// The flags of `headcount sim run`.
#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    source: Source,

    /// Seed of the run's random numbers. The same seed repeats the run exactly
    #[arg(long, default_value_t = 1)]
    seed: u64,

    /// Also shows who sees whom at this virtual time; may be repeated
    #[arg(long, value_name = "50s", value_parser = input::duration)]
    at: Vec<Duration>,

    /// Prints all metrics on a terminal too, instead of a few
    #[arg(long)]
    metrics: bool,

    /// Prints one JSON document instead of text
    #[arg(long)]
    json: bool,
}

/// The result of a run.
#[derive(Serialize)]
struct Run {
    #[serde(flatten)]
    report: Report,
    fast_crash_detection: bool,
    timeline: Timeline,
    /// In order of time. The last is at the end of the run.
    views: Vec<Moment>,
}

/// The nodes' views at one time.
#[derive(Serialize)]
struct Moment {
    at_s: f64,
    #[serde(flatten)]
    views: Views,
}

pub(super) fn run(args: &Args) -> Result<(), Failure> {
    let scenario = args.source.load()?;
    let run = play(&scenario, args.seed, &times(&scenario, &args.at)?)?;
    match args.json {
        true => output::json(&run)?,
        false => {
            let command = scenario.replay(args.seed);
            output::line(&run.describe(args.metrics, &command, &Terminal::now()))?;
        }
    }
    let report = &run.report;
    SkippedChecks::of(&report.checks).warn(&report.scenario);
    if report.outcome().is_good() {
        return Ok(());
    }
    // On a small screen, the checks have scrolled away.
    let failed: Vec<&str> =
        report.checks.iter().filter(|it| !it.pass).map(|it| &*it.name).collect();
    let why = if failed.is_empty() {
        "no check failed, despite `expected_to_fail`".to_owned()
    } else {
        format!("see {} above", failed.join(", "))
    };
    Err(Failure::Unmet(format!("{} with seed {} failed: {why}", report.scenario, report.seed)))
}

/// The times at which views are shown, in order.
fn times(scenario: &Scenario, at: &[Duration]) -> Result<Vec<Time>, Failure> {
    if let Some(late) = at.iter().find(|at| **at > scenario.duration) {
        let [late, end] = [*late, scenario.duration].map(|time| time.as_secs_f64());
        let problem =
            format!("is after the end at {end}s; use an earlier time, or --set duration={late}s");
        return Err(Failure::input(format!("--at {late}s"), problem));
    }
    let mut times: Vec<Time> =
        at.iter().chain([&scenario.duration]).map(|at| Time::ZERO + *at).collect();
    times.sort_unstable();
    times.dedup();
    Ok(times)
}

/// Runs a scenario in steps, so that a long run can print its progress.
fn play(scenario: &Scenario, seed: u64, times: &[Time]) -> Result<Run, Failure> {
    let begun = Instant::now();
    let mut simulation = Simulation::new(scenario, seed).map_err(unusable)?;
    simulation.collect_timeline();
    let mut printed_at = begun;
    let mut moments = Vec::new();
    for at in times {
        while simulation.now() + STEP < *at {
            simulation.run_for(STEP);
            if printed_at.elapsed() > PROGRESS_EVERY {
                printed_at = Instant::now();
                let (done, all) = (simulation.now().as_secs_f64(), scenario.duration.as_secs_f64());
                output::note(&format!("{} seed {seed}: {done:.1} of {all:.1} s", scenario.name));
            }
        }
        simulation.run_until(*at);
        moments.push(Moment { at_s: at.as_secs_f64(), views: views::of(&simulation) });
    }
    let timeline = Timeline::of(&simulation);
    let report = simulation.run().took(begun.elapsed());
    Ok(Run { report, fast_crash_detection: scenario.wills.enabled, timeline, views: moments })
}

impl Run {
    /// The text for people. `command` is the `sim run` that repeats the run.
    fn describe(&self, all_metrics: bool, command: &str, terminal: &Terminal) -> String {
        let Run { report, fast_crash_detection, timeline, views } = self;
        let all_metrics = all_metrics || terminal.height.is_none();
        let [replay, plot] =
            ["sim replay", "sim plot"].map(|other| command.replacen("sim run", other, 1));
        let header = fitted(report.to_string().lines().next().unwrap_or_default());
        let timeline = timeline.text(&replay, terminal);
        let checks = checks::describe(report, terminal);

        let mut lines = Vec::new();
        let took = format!("  in {:.2} s of real time", report.wall_s);
        if all_metrics {
            lines.push(took);
        } else {
            let rows = HEADLINES.iter().filter_map(|(name, meaning)| {
                let value = short(*report.metrics.get(*name)?);
                Some(vec![format!("  {name}").into(), value.into(), (*meaning).into()])
            });
            lines.push(format!("\n{}", fit_cells(&rows.collect::<Vec<_>>(), terminal)));
            lines.push(format!("{took}; --metrics prints all {} metrics", report.metrics.len()));
        }
        if !fast_crash_detection {
            lines.push(terminal.wrap(&format!("  {SLOW_CRASH_DETECTION}"), 2));
        }

        for (number, Moment { at_s, views: table }) in views.iter().enumerate() {
            let end = if number + 1 == views.len() { ", the end" } else { "" };
            lines.push(format!("\nat {at_s} s{end}:\n{}", table.text(terminal)));
        }
        lines.push(format!("to watch this run in a browser: {plot}"));

        if all_metrics {
            lines.push("\nmetrics:".to_owned());
            let width = report.metrics.keys().map(String::len).max().unwrap_or(0);
            let metrics = report.metrics.iter();
            lines.extend(metrics.map(|(name, value)| format!("  {name:width$}  {value}")));
        }
        // The timeline and the checks fit already. A second pass would break their commands.
        format!("{header}\n{timeline}\n\n{checks}\n{}", fitted(&lines.join("\n")))
    }
}
