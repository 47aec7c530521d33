//! `headcount-lab quality`: detection time and mistake rate of heartbeat detectors.

use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use headcount_sim::quality::{
    AT_DETECTION, AT_PHI_3, BURSTS, Curve, LOST, Point, Tally, TraceKind, play, pool,
};
use serde::Serialize;

use headcount_cli::failure::Failure;
use headcount_cli::html;
use headcount_cli::sim::batch;
use headcount_cli::sim::plot::chart::{Chart, Shape};
use headcount_cli::sim::plot::{curves, page};
use headcount_cli::sim::progress::Progress;
use headcount_cli::sim::source::{jobs, processors, seeds};
use headcount_cli::sim::statistics::short;
use headcount_cli::{input, output, table};

/// The flags of `headcount-lab quality`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Trace to measure: calm, bursts, drift, heavy-tail, pauses, mixed or published; may be
    /// repeated. Default: all
    #[arg(long = "only", value_name = "TRACE", value_parser = trace)]
    only: Vec<TraceKind>,

    /// Seeds of each trace, without the end of the range
    #[arg(long, value_name = "FROM..TO", default_value = "1..4", value_parser = seeds)]
    seeds: Range<u64>,

    /// Mean detection time at which the detectors are compared; may be repeated. Default: 500ms, 1s
    /// and 2s
    #[arg(long = "within", value_name = "DURATION", value_parser = input::duration)]
    within: Vec<Duration>,

    /// Includes the detectors with full sample windows, as published in the papers
    #[arg(long)]
    references: bool,

    /// Plots the curves on a self-contained HTML page
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,

    /// Number of parallel runs. Default: one per CPU
    #[arg(long, value_parser = jobs)]
    jobs: Option<usize>,

    /// Prints every point of every curve as one JSON document instead of Markdown tables
    #[arg(long)]
    json: bool,
}

/// The result of one trace.
#[derive(Serialize)]
struct Traced {
    trace: &'static str,
    /// Number of runs.
    runs: usize,
    curves: Vec<Curve>,
}

/// A published result beside the measured one.
#[derive(Serialize)]
struct Beside {
    /// The measured curve.
    policy: String,
    /// The point of comparison: a mean detection time in seconds, or a phi threshold.
    at: String,
    /// Published mistakes per second.
    published_per_s: f64,
    /// Measured mistakes per second; `None` if no threshold reaches this point.
    ours_per_s: Option<f64>,
    /// Mean detection time of the measured point, in seconds. Curves of phi may end before the
    /// published one.
    ours_detection_s: Option<f64>,
}

/// The JSON document.
#[derive(Serialize)]
struct Document<'a> {
    traces: &'a [Traced],
    /// The comparison with the paper; empty if the published trace was not run.
    beside: Vec<Beside>,
}

fn trace(name: &str) -> Result<TraceKind, String> {
    let names = || TraceKind::ALL.map(TraceKind::as_str).join(", ");
    TraceKind::from_name(name).ok_or_else(|| format!("is not a trace; use one of {}", names()))
}

/// Measures the curves, prints them and plots them if requested.
///
/// # Errors
/// The HTML page cannot be written.
pub(super) fn run(args: &Args) -> Result<(), Failure> {
    if let Some(file) = &args.html {
        // Reports an unwritable file before the work, not after it.
        write(file, "")?;
    }
    let kinds = if args.only.is_empty() { TraceKind::ALL.to_vec() } else { args.only.clone() };
    let found = measure(&kinds, &args.seeds, args.jobs.unwrap_or_else(processors))?;
    if let Some(file) = &args.html {
        draw(&found, file)?;
    }
    let beside = found.iter().find(|traced| traced.trace == TraceKind::Published.as_str());
    let beside = beside.map(|traced| beside_the_paper(&traced.curves)).unwrap_or_default();
    if args.json {
        return output::json(&Document { traces: &found, beside });
    }
    let within = match args.within.as_slice() {
        [] => [500, 1_000, 2_000].map(Duration::from_millis).to_vec(),
        some => some.to_vec(),
    };
    let tables = found.iter().map(|traced| show(traced, &within, args.references) + "\n\n");
    let mut text: String = tables.collect();
    if !beside.is_empty() {
        text += &show_beside(&beside);
    }
    output::raw(&format!("{}\n", text.trim_end()))
}

fn measure(
    kinds: &[TraceKind],
    seeds: &Range<u64>,
    threads: usize,
) -> Result<Vec<Traced>, Failure> {
    let work: Vec<(usize, u64)> =
        (0..kinds.len()).flat_map(|kind| seeds.clone().map(move |seed| (kind, seed))).collect();
    let mut progress = Progress::new(work.len());
    let mut ended = BTreeMap::new();
    let one = |(kind, seed): &(usize, u64)| Ok(play(kinds[*kind], *seed));
    batch::run(&work, threads, one, |number, tallies| {
        progress.step(tallies.is_ok());
        ended.insert(number, tallies);
    });
    progress.end();
    let mut runs: Vec<Vec<Vec<Vec<Tally>>>> = vec![Vec::new(); kinds.len()];
    for (number, tallies) in ended {
        let (kind, seed) = work[number];
        let broken = |why| Failure::Unmet(format!("{}, seed {seed}: {why}", kinds[kind].as_str()));
        runs[kind].push(tallies.map_err(broken)?);
    }
    let traced = |(kind, runs): (&TraceKind, &Vec<Vec<Vec<Tally>>>)| Traced {
        trace: kind.as_str(),
        runs: runs.len(),
        curves: pool(runs),
    };
    Ok(kinds.iter().zip(&runs).map(traced).collect())
}

/// Formats a table with a row for each detector and detection time.
fn show(traced: &Traced, within: &[Duration], references: bool) -> String {
    let mut titles = vec![traced.trace.to_owned(), "within".to_owned()];
    titles.extend(POINT_TITLES.map(str::to_owned));
    let shown = traced.curves.iter().filter(|curve| references || !curve.reference);
    let shown: Vec<&Curve> = shown.collect();
    let rows = within.iter().flat_map(|within| {
        shown.iter().map(move |curve| {
            let seconds = within.as_secs_f64();
            let mut cells = vec![format!("`{}`", curve.policy), format!("{} s", short(seconds))];
            match curve.within(seconds) {
                Some(point) => cells.extend(numbers(curve, point)),
                None => cells.extend(POINT_TITLES.map(|_| "-".to_owned())),
            }
            cells
        })
    });
    table::markdown(titles, rows)
}

const POINT_TITLES: [&str; 7] =
    ["threshold", "T_D s", "worst T_D s", "T_D at the end s", "mistakes/h", "T_M s", "P_A %"];

fn numbers(curve: &Curve, point: &Point) -> Vec<String> {
    // The swept value and its unit: "margin 0.5 s".
    let threshold = match curve.swept.strip_suffix("_s") {
        Some(what) => format!("{what} {} s", short(point.threshold)),
        None => format!("{} {}", curve.swept, short(point.threshold)),
    };
    vec![
        threshold,
        short(point.detection_s),
        short(point.worst_s),
        short(point.crash_s),
        short(point.mistakes_per_s * 3_600.0),
        point.mistake_s.map_or("-".to_owned(), short),
        format!("{:.4}", point.accuracy * 100.0),
    ]
}

/// The published results beside the measured ones.
fn beside_the_paper(curves: &[Curve]) -> Vec<Beside> {
    let curve = |name: &str| curves.iter().find(|curve| curve.policy == name);
    let mut all = Vec::new();
    let mut add = |policy: &str, at: String, published_per_s, ours: Option<&Point>| {
        all.push(Beside {
            policy: policy.to_owned(),
            at,
            published_per_s,
            ours_per_s: ours.map(|point| point.mistakes_per_s),
            ours_detection_s: ours.map(|point| point.detection_s),
        });
    };
    for published in &AT_DETECTION {
        // The estimator of the paper, and the one of this project.
        for policy in [published.policy.to_owned(), published.policy.replace("-window", "")] {
            let at = format!("T_D {} s", published.detection_s);
            let ours = curve(&policy).and_then(|curve| curve.within(published.detection_s));
            add(&policy, at, published.mistakes_per_s, ours);
        }
    }
    for (policy, published) in AT_PHI_3 {
        for policy in [policy.to_owned(), policy.replace("-window", "")] {
            let points = curve(&policy).into_iter().flat_map(|curve| &curve.points);
            let ours = points.into_iter().find(|point| point.threshold == 3.0);
            add(&policy, "phi 3".to_owned(), published, ours);
        }
    }
    all
}

fn show_beside(beside: &[Beside]) -> String {
    let titles = ["beside the paper", "at", "published mistakes/s", "measured", "at a T_D of s"];
    let rows = beside.iter().map(|row| {
        let shown = |value: Option<f64>| value.map_or("-".to_owned(), short);
        vec![
            format!("`{}`", row.policy),
            row.at.clone(),
            short(row.published_per_s),
            shown(row.ours_per_s),
            shown(row.ours_detection_s),
        ]
    });
    table::markdown(titles.map(str::to_owned).to_vec(), rows)
}

/// The plotted curves.
const DRAWN: [&str; 6] = ["fixed", "phi-1000", "phi-8-pause", "chen-1000", "two-window", "bound"];

/// Maximum detection time in the plots, in seconds.
const DRAWN_UNTIL: f64 = 4.0;

fn draw(found: &[Traced], file: &Path) -> Result<(), Failure> {
    let sections: String = found.iter().map(section).collect();
    let introduction = format!(
        "<p>Mean detection time of a crash against the rate of wrong suspicions, for all thresholds of \
         each detector. Lower left is better. A line that reaches the bottom makes no mistakes from there \
         on. The curve <code>bound</code> knows when each heartbeat was sent: no detector that finds every \
         crash within a fixed time makes fewer mistakes. Detectors with a variable detection time can fall \
         below the bound, because only their mean is plotted. The trace <code>published</code> loses {} % \
         of its heartbeats in about {BURSTS} bursts, like the trace of Hayashibara et al.</p>\n",
        LOST * 100.0
    );
    write(file, &html::document("Quality of heartbeat detectors", &(introduction + &sections)))
}

fn write(file: &Path, page: &str) -> Result<(), Failure> {
    fs::write(file, page).map_err(|error| {
        let problem = format!("cannot be written: {error}; name another file");
        Failure::input(format!("--html {}", file.display()), problem)
    })
}

fn section(traced: &Traced) -> String {
    let drawn = DRAWN.iter().filter_map(|name| {
        let curve = traced.curves.iter().find(|curve| curve.policy == *name)?;
        let points = curve.points.iter().filter(|point| point.detection_s <= DRAWN_UNTIL);
        let points = points.map(|point| (point.detection_s, point.mistakes_per_s * 3_600.0));
        let name = (*name).to_owned();
        let points = points.collect();
        Some(curves::Curve { name, points, numbers: Vec::new() })
    });
    let drawn: Vec<curves::Curve> = drawn.collect();
    let title = format!("Trace {}, {} runs", traced.trace, traced.runs);
    let chart = Chart {
        title: &title,
        x: "mean detection time (s)",
        y: "mistakes per hour",
        shape: Shape::Decades,
        until: Some(DRAWN_UNTIL),
        curves: &drawn,
    };
    let rows = traced.curves.iter().flat_map(|curve| {
        let some = curve.points.iter().step_by(curve.points.len().div_ceil(NUMBERS).max(1));
        some.map(|point| [vec![curve.policy.clone()], numbers(curve, point)].concat())
    });
    let rows: Vec<Vec<String>> = rows.collect();
    let titles = [&["detector"][..], &POINT_TITLES].concat();
    let titles: Vec<String> = titles.into_iter().map(str::to_owned).collect();
    let text = "Mistakes per hour against the mean detection time, for all thresholds.";
    page::figure(&title, text, &chart.svg(), &chart.legend(), &html::table(&titles, &rows))
}

/// Number of points per curve in the table of the page.
const NUMBERS: usize = 15;

#[cfg(test)]
mod tests {
    use super::*;

    fn calm() -> Vec<Traced> {
        measure(&[TraceKind::Calm], &(1..2), 1).unwrap_or_default()
    }

    #[test]
    fn a_table_has_a_row_for_each_detector_and_time() {
        let found = calm();
        let within = [Duration::from_secs(1), Duration::from_millis(1)];
        let text = show(&found[0], &within, false);
        let lines: Vec<&str> = text.lines().filter(|line| line.contains("| `")).collect();
        let ours = found[0].curves.iter().filter(|curve| !curve.reference).count();
        assert_eq!(lines.len(), 2 * ours, "{text}");
        let fixed = lines.iter().find(|line| line.starts_with("| `fixed`")).copied();
        let fixed = fixed.unwrap_or_default();
        assert!(fixed.contains("| timeout 0.9") && fixed.contains("| 1 s "), "{fixed}");
        assert!(lines[ours].contains("| -"), "no detector is that fast: {}", lines[ours]);
        assert!(show(&found[0], &within, true).contains("`two-window-window`"));
    }

    #[test]
    fn every_published_result_has_a_measured_one() {
        // The trace does not matter: only the names are compared.
        let beside = beside_the_paper(&calm()[0].curves);
        assert_eq!(beside.len(), 2 * (AT_DETECTION.len() + AT_PHI_3.len()));
        assert!(beside.iter().all(|row| row.ours_per_s.is_some()));
    }
}
