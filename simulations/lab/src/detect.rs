//! `headcount-lab detect`: compares the failure detectors on the same scenarios and seeds.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use headcount::config::Detector;
use headcount_sim::calibration::Model;
use headcount_sim::detection::{
    Conditions, DetectionMeasurement, DetectionRow, Run, Sample, measurements, pool,
};
use headcount_sim::{FrozenTimers, Scenario};
use serde::Serialize;

use headcount_cli::failure::Failure;
use headcount_cli::sim::batch;
use headcount_cli::sim::progress::Progress;
use headcount_cli::sim::source::{jobs, seeds, unusable};
use headcount_cli::sim::statistics::short;
use headcount_cli::{input, output, table};

/// The flags of `headcount-lab detect`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Measures only this row, or the rows with this prefix: crash-1-of-128, gray-in, ... Other
    /// sizes are possible too: crash-2-of-50, loss-10-20, cut-4-8, pause-2s
    #[arg(long, value_name = "NAME")]
    only: Option<String>,

    /// Failure detector to measure; may be repeated. Default: all
    #[arg(long = "detector", value_name = "NAME", value_parser = detector)]
    detectors: Vec<Detector>,

    /// Seeds of each row and detector, without the end of the range
    #[arg(long, value_name = "FROM..TO", default_value = "1..4", value_parser = seeds)]
    seeds: Range<u64>,

    /// Includes the largest rows, and runs long ones for their full duration
    #[arg(long)]
    large: bool,

    /// Runs only every n-th cell of the Interval grid, with other cells for each seed
    #[arg(long, default_value_t = Conditions::default().every, value_parser = every)]
    every: usize,

    /// Detection time of the detector observers; the protocol period is a fifth of it. Default: 5s
    #[arg(long, value_name = "DURATION", value_parser = input::duration)]
    detection_time: Option<Duration>,

    /// Timers of paused nodes: blocked (as in the Lifeguard paper), stopped or running
    #[arg(long, default_value = "blocked", value_parser = timers)]
    timers: FrozenTimers,

    /// Number of parallel runs
    #[arg(long, default_value_t = 2, value_parser = jobs)]
    jobs: usize,

    /// Prints the scenario file of the first run of one row and one detector, and runs nothing
    #[arg(long, conflicts_with = "json")]
    scenario: bool,

    /// Prints one JSON document instead of Markdown tables
    #[arg(long)]
    json: bool,
}

/// One run with one detector.
struct Job {
    row: usize,
    detector: usize,
    run: Run,
}

/// A row with its duration.
#[derive(Serialize)]
struct Timed {
    #[serde(flatten)]
    row: DetectionRow,
    /// Wall-clock time of all runs, in seconds.
    wall_s: f64,
}

fn detector(name: &str) -> Result<Detector, String> {
    let names = || Detector::ALL.map(Detector::as_str).join(", ");
    Detector::from_name(name)
        .ok_or_else(|| format!("is not a failure detector; use one of {}", names()))
}

fn timers(name: &str) -> Result<FrozenTimers, String> {
    match name {
        "blocked" => Ok(FrozenTimers::Blocked),
        "stopped" => Ok(FrozenTimers::Stopped),
        "running" => Ok(FrozenTimers::Running),
        _ => Err("is not a timer model; use blocked, stopped or running".to_owned()),
    }
}

fn every(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(every @ 1..=432) => Ok(every),
        _ => Err("is not a step through the 432 cells; use 1 to 432".to_owned()),
    }
}

/// Measures the rows and prints one table per kind.
///
/// # Errors
/// No row has the given name, or a run failed.
pub(super) fn run(args: &Args) -> Result<(), Failure> {
    let rows = wanted(args.only.as_deref(), args.large)?;
    let detectors = match args.detectors.as_slice() {
        [] => Detector::ALL.to_vec(),
        some => some.to_vec(),
    };
    let model = Model { timers: args.timers, ..Model::MEMBERLIST };
    let Args { large, every, detection_time, .. } = *args;
    let conditions = Conditions { model, large, every, detection_time };
    if args.scenario {
        return output::raw(&file(&rows, &detectors, &args.seeds, conditions)?);
    }
    let found = measure(&rows, &detectors, &args.seeds, conditions, args.jobs)?;
    if args.json { output::json(&found) } else { output::raw(&show(&found)) }
}

/// The requested rows.
fn wanted(only: Option<&str>, large: bool) -> Result<Vec<DetectionMeasurement>, Failure> {
    let Some(only) = only else { return Ok(measurements(large)) };
    if let Some(one) = DetectionMeasurement::named(only) {
        return Ok(vec![one]);
    }
    let begins = |one: &DetectionMeasurement| {
        one.name().strip_prefix(only).is_some_and(|rest| rest.is_empty() || rest.starts_with('-'))
    };
    let found: Vec<DetectionMeasurement> = measurements(large).into_iter().filter(begins).collect();
    if found.is_empty() {
        let names: Vec<String> =
            measurements(true).iter().map(DetectionMeasurement::name).collect();
        return Err(Failure::input(only, format!("is not a row; use one of {}", names.join(", "))));
    }
    Ok(found)
}

/// The scenario file of the first run.
fn file(
    rows: &[DetectionMeasurement],
    detectors: &[Detector],
    seeds: &Range<u64>,
    conditions: Conditions,
) -> Result<String, Failure> {
    let ([row], [detector]) = (rows, detectors) else {
        let problem = "prints one file; name one row with --only and one --detector";
        return Err(Failure::input("--scenario", problem));
    };
    let runs = row.runs(seeds.start, conditions);
    let scenario = runs.first().map(|run| run.scenario(*detector));
    let text = scenario.as_ref().map(Scenario::to_toml).transpose().map_err(unusable)?;
    Ok(text.unwrap_or_default())
}

/// Measures every row with every detector, in this order.
fn measure(
    rows: &[DetectionMeasurement],
    detectors: &[Detector],
    seeds: &Range<u64>,
    conditions: Conditions,
    threads: usize,
) -> Result<Vec<Timed>, Failure> {
    let mut work = Vec::new();
    for (row, measurement) in rows.iter().enumerate() {
        for seed in seeds.clone() {
            for run in measurement.runs(seed, conditions) {
                work.extend((0..detectors.len()).map(|detector| Job { row, detector, run }));
            }
        }
    }

    let mut progress = Progress::new(work.len());
    let mut ended = BTreeMap::new();
    let play = |job: &Job| {
        let begun = Instant::now();
        let sample = job.run.play(detectors[job.detector])?;
        Ok((sample, begun.elapsed().as_secs_f64()))
    };
    batch::run(&work, threads, play, |number, sample| {
        progress.step(sample.is_ok());
        ended.insert(number, sample);
    });
    progress.end();

    let mut samples: Vec<Vec<Sample>> = vec![Vec::new(); rows.len() * detectors.len()];
    let mut wall_s = vec![0.0; samples.len()];
    for (number, result) in ended {
        let Job { row, detector, run } = &work[number];
        let name = rows[*row].name();
        let seed = run.seed;
        let (sample, seconds) =
            result.map_err(|why| Failure::Unmet(format!("{name}, seed {seed}: {why}")))?;
        let place = row * detectors.len() + detector;
        samples[place].push(sample);
        wall_s[place] += seconds;
    }

    let both = rows.iter().flat_map(|row| detectors.iter().map(move |detector| (row, detector)));
    let pooled =
        both.zip(samples.iter().zip(wall_s)).map(|((row, detector), (samples, wall_s))| Timed {
            row: pool(*row, *detector, samples),
            wall_s,
        });
    Ok(pooled.collect())
}

/// Formats one table per kind, in the order of the rows.
fn show(rows: &[Timed]) -> String {
    let same = |one: &Timed, next: &Timed| one.row.kind == next.row.kind;
    let tables = rows.chunk_by(same).map(|rows| {
        let names = rows.iter().take(1).flat_map(|timed| timed.row.measures.iter());
        let mut titles = vec![rows.first().map_or("", |timed| timed.row.kind).to_owned()];
        titles.extend(["detector", "runs"].map(str::to_owned));
        titles.extend(names.map(|(name, _)| name.replace('_', " ")));
        table::markdown(titles, rows.iter().map(cells)) + "\n"
    });
    tables.collect::<Vec<String>>().join("\n")
}

fn cells(timed: &Timed) -> Vec<String> {
    let row = &timed.row;
    let shown = |value: Option<f64>| value.map_or("-".to_owned(), short);
    let mut cells = vec![format!("`{}`", row.name), row.detector.to_owned(), row.runs.to_string()];
    cells.extend(row.measures.iter().map(|(_, value)| shown(value)));
    cells
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_found_by_name_and_by_kind() {
        let found = |only| -> Vec<String> {
            wanted(only, false).unwrap_or_default().iter().map(DetectionMeasurement::name).collect()
        };
        assert_eq!(found(None).len(), measurements(false).len());
        assert_eq!(found(Some("loss")), ["loss-25-100", "loss-40-100"]);
        assert_eq!(found(Some("crash-1-of-7")), ["crash-1-of-7"]);
        assert_eq!(found(Some("crash-1000-of-10000")), ["crash-1000-of-10000"]);
        assert!(wanted(Some("los"), false).is_err());
    }

    #[test]
    fn a_table_has_a_row_for_each_detector() {
        let rows = wanted(Some("kill-5"), false).unwrap_or_default();
        let found = measure(&rows, &Detector::ALL, &(1..2), Conditions::default(), 2);
        let text = show(&found.unwrap_or_default());
        assert!(text.starts_with("| kill "), "{text}");
        for detector in Detector::ALL {
            let line = text.lines().find(|line| line.contains(detector.as_str()));
            assert!(line.is_some_and(|line| line.starts_with("| `kill-5` | ")), "{text}");
        }
    }
}
