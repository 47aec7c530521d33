//! `headcount-lab adapt`: compares an adaptive protocol period with a fixed one.

use std::collections::BTreeMap;
use std::ops::Range;

use headcount::config::Detector;
use headcount_sim::adaptive::{AdaptiveTrial, LinkQuality, Period, play};
use serde::Serialize;

use headcount_cli::failure::Failure;
use headcount_cli::sim::batch;
use headcount_cli::sim::progress::Progress;
use headcount_cli::sim::source::{jobs, seeds};
use headcount_cli::sim::statistics::{Summary, short};
use headcount_cli::{output, table};

/// The detectors that support an adaptive period.
const DETECTORS: [Detector; 2] = [Detector::Swim, Detector::Lifeguard];

/// The flags of `headcount-lab adapt`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Seeds of each row, without the end of the range
    #[arg(long, value_name = "FROM..TO", default_value = "1..41", value_parser = seeds)]
    seeds: Range<u64>,

    /// Number of parallel runs
    #[arg(long, default_value_t = 2, value_parser = jobs)]
    jobs: usize,

    /// Prints one JSON document instead of a Markdown table
    #[arg(long)]
    json: bool,
}

/// The parameters of one row.
#[derive(Clone, Copy)]
struct Setup {
    links: LinkQuality,
    detector: Detector,
    period: Period,
}

/// The results of one row.
#[derive(Debug, Serialize)]
struct Row {
    /// `calm`, `slow`, `lossy` or `jittery`.
    links: &'static str,
    detector: &'static str,
    period: &'static str,
    runs: usize,
    /// Suspicions of running nodes, per node and hour.
    suspicions_per_node_hour: f64,
    /// Time from a crash until the first node declares the failure, in seconds. Null if this never
    /// happened.
    detected_s: Option<Summary>,
    /// Number of runs in which the crash was detected.
    detected: usize,
    /// Bytes that a node sent per second, with IP and UDP headers.
    bytes_per_node_s: f64,
    /// Datagrams that a node sent per second.
    datagrams_per_node_s: f64,
}

/// Runs every row with every seed and prints a table.
///
/// # Errors
/// A run failed.
pub(super) fn run(args: &Args) -> Result<(), Failure> {
    let mut setups = Vec::new();
    for links in LinkQuality::ALL {
        for detector in DETECTORS {
            setups.extend(Period::ALL.map(|period| Setup { links, detector, period }));
        }
    }

    let of = |setup: usize| args.seeds.clone().map(move |seed| (setup, seed));
    let work: Vec<(usize, u64)> = (0..setups.len()).flat_map(of).collect();

    let mut progress = Progress::new(work.len());
    let mut ended = BTreeMap::new();
    let play = |(setup, seed): &(usize, u64)| {
        let Setup { links, detector, period } = setups[*setup];
        play(links, period, detector, *seed)
    };
    batch::run(&work, args.jobs, play, |number, outcome| {
        progress.step(outcome.is_ok());
        ended.insert(number, outcome);
    });
    progress.end();

    let mut outcomes: Vec<Vec<AdaptiveTrial>> = vec![Vec::new(); setups.len()];
    for (number, outcome) in ended {
        let (setup, seed) = work[number];
        let name = setups[setup].links.as_str();
        let broke = |why| Failure::Unmet(format!("{name}, seed {seed}: {why}"));
        outcomes[setup].push(outcome.map_err(broke)?);
    }

    let rows: Vec<Row> = setups.iter().zip(&outcomes).map(|(setup, of)| row(*setup, of)).collect();
    if args.json { output::json(&rows) } else { output::raw(&show(&rows)) }
}

fn row(setup: Setup, outcomes: &[AdaptiveTrial]) -> Row {
    let sum = |of: fn(&AdaptiveTrial) -> f64| outcomes.iter().map(of).sum::<f64>();
    let mean = |of| sum(of) / outcomes.len() as f64;
    let detected: Vec<f64> = outcomes.iter().filter_map(|outcome| outcome.detected_s).collect();
    Row {
        links: setup.links.as_str(),
        detector: setup.detector.as_str(),
        period: setup.period.as_str(),
        runs: outcomes.len(),
        suspicions_per_node_hour: sum(|o| o.suspicions as f64) / sum(|o| o.node_hours),
        detected: detected.len(),
        detected_s: Summary::of(detected),
        bytes_per_node_s: mean(|o| o.bytes_per_node_s),
        datagrams_per_node_s: mean(|o| o.datagrams_per_node_s),
    }
}

fn show(rows: &[Row]) -> String {
    let titles = [
        "links",
        "detector",
        "period",
        "runs",
        "false suspicions per node and hour",
        "crash detected, median s",
        "p99 s",
        "detected",
        "bytes per node and s",
        "datagrams per node and s",
    ];

    let cells = |row: &Row| {
        let found = |of: fn(&Summary) -> f64| {
            row.detected_s.as_ref().map_or("-".to_owned(), |found| short(of(found)))
        };
        vec![
            row.links.to_owned(),
            row.detector.to_owned(),
            row.period.to_owned(),
            row.runs.to_string(),
            short(row.suspicions_per_node_hour),
            found(|summary| summary.median),
            found(|summary| summary.p99),
            row.detected.to_string(),
            short(row.bytes_per_node_s),
            short(row.datagrams_per_node_s),
        ]
    };

    table::markdown(titles.map(str::to_owned).to_vec(), rows.iter().map(cells)) + "\n"
}
