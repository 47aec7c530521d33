//! `headcount-lab keys`: how the keys of members spread, beside the targets.

mod loopback;

use std::fmt::Display;
use std::time::Instant;

use headcount_sim::keys::{KeysFigure, KeysMeasurement};
use serde::Serialize;

use headcount_cli::failure::Failure;
use headcount_cli::sim::statistics::short;
use headcount_cli::{output, table};

/// The flags of `headcount-lab keys`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Measures only this row
    #[arg(long, value_name = "ROW", value_parser = KeysMeasurement::ALL.map(KeysMeasurement::as_str))]
    only: Option<String>,

    /// Seed of all measurements
    #[arg(long, default_value_t = 1)]
    seed: u64,

    /// Prints one JSON document instead of a table
    #[arg(long)]
    json: bool,
}

/// The figures of a row.
#[derive(Serialize)]
struct Row {
    name: &'static str,
    seed: u64,
    /// Wall-clock time in seconds.
    wall_s: f64,
    figures: Vec<KeysFigure>,
}

/// Measures the rows and prints a table.
///
/// # Errors
/// A measurement failed.
pub(super) fn run(args: &Args) -> Result<(), Failure> {
    let mut rows = Vec::new();
    for measurement in KeysMeasurement::ALL {
        let name = measurement.as_str();
        if args.only.as_ref().is_some_and(|only| only != name) {
            continue;
        }
        output::note(&format!("measuring {name}"));
        let seed = args.seed;
        let begun = Instant::now();
        let failed = |why: &dyn Display| Failure::Unmet(format!("{name}: {why}"));
        let mut figures = measurement.run(seed).map_err(|why| failed(&why))?;
        if measurement == KeysMeasurement::Newcomer {
            let value = Some(loopback::newcomer_s().map_err(|why| failed(&why))?);
            let name = "the same on loopback among 20 real nodes, s";
            figures.push(KeysFigure { name, value, target: Some(2.0) });
        }
        rows.push(Row { name, seed, wall_s: begun.elapsed().as_secs_f64(), figures });
    }
    if args.json { output::json(&rows) } else { output::raw(&show(&rows)) }
}

fn show(rows: &[Row]) -> String {
    let shown = |value: Option<f64>| value.map_or("-".to_owned(), short);
    let cells = rows.iter().flat_map(|row| {
        row.figures.iter().map(|figure| {
            let KeysFigure { name, value, target } = figure;
            vec![row.name.to_owned(), (*name).to_owned(), shown(*value), shown(*target)]
        })
    });
    let titles = ["row", "figure", "result", "target: at most"];
    table::markdown(titles.map(str::to_owned).to_vec(), cells) + "\n"
}
