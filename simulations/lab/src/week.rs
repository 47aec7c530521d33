//! `headcount-lab week`: simulates a long time with failures and returns, and compares a node's
//! recorded history with the actual events.

use std::time::{Duration, Instant};

use headcount::analytics::Totals;
use headcount_sim::week::{Compared, Week, WeekReport};
use serde::Serialize;

use headcount::view::ReportView;
use headcount_cli::failure::Failure;
use headcount_cli::report::Form;
use headcount_cli::sim::source::unusable;
use headcount_cli::{input, output, table};

/// Interval between two progress messages.
const PROGRESS_EVERY: Duration = Duration::from_secs(5);

/// The flags of `headcount-lab week`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Number of members besides the observing node
    #[arg(long, default_value_t = Week::default().members)]
    members: usize,

    /// Duration in virtual time
    #[arg(long, value_name = "DURATION", default_value = "7d", value_parser = input::duration)]
    span: Duration,

    /// Mean uptime of a member between two failures
    #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = input::duration)]
    mean_uptime: Duration,

    /// Seed of the random numbers
    #[arg(long, default_value_t = 1)]
    seed: u64,

    #[command(flatten)]
    form: Form,
}

/// The document that `headcount-lab week --json` prints.
#[derive(Serialize)]
struct WeekResult<'a> {
    seed: u64,
    virtual_s: f64,
    wall_s: f64,
    /// Number of members whose recorded history is wrong.
    wrong: usize,
    /// Largest error of a member's uptime or downtime, in seconds per outage.
    most_off_s: f64,
    compared: Vec<Line<'a>>,
    report: &'a ReportView,
}

/// The recorded and the actual history of a member.
#[derive(Serialize)]
struct Line<'a> {
    name: &'a str,
    right: bool,
    failures: u64,
    actual_failures: u64,
    restarts: u64,
    actual_restarts: u64,
    down_s: f64,
    actual_down_s: f64,
}

/// Runs the simulation, prints the report and compares it with the actual events.
///
/// # Errors
/// A setting is invalid, or a recorded history is wrong.
pub(super) fn run(args: &Args) -> Result<(), Failure> {
    let Args { members, span, mean_uptime, seed, .. } = *args;
    let begun = Instant::now();
    let mut printed_at = begun;
    let week = Week { members, span, mean_uptime, seed };
    let result = week.run(|share| {
        if printed_at.elapsed() > PROGRESS_EVERY {
            printed_at = Instant::now();
            output::note(&format!(
                "{:.0} % of {}",
                share * 100.0,
                humantime::format_duration(span)
            ));
        }
    });
    let WeekReport { seen, members } = result.map_err(unusable)?;

    let report = ReportView::new("n0", &seen);
    let wrong = members.iter().filter(|member| !member.is_right()).count();
    let result = WeekResult {
        seed,
        virtual_s: span.as_secs_f64(),
        wall_s: begun.elapsed().as_secs_f64(),
        wrong,
        most_off_s: members.iter().map(off_s).fold(0.0, f64::max),
        compared: members.iter().map(line).collect(),
        report: &report,
    };

    if args.form.is_json() {
        output::json(&result)?;
    } else {
        args.form.show(&report)?;
        output::line(&format!("\n{}", describe(&result, &members)))?;
    }
    match wrong {
        0 => Ok(()),
        wrong => Err(Failure::Unmet(format!("{wrong} recorded histories are wrong"))),
    }
}

fn line(member: &Compared) -> Line<'_> {
    let Compared { name, seen, actual } = member;
    Line {
        name,
        right: member.is_right(),
        failures: seen.failures,
        actual_failures: actual.failures,
        restarts: seen.restarts,
        actual_restarts: actual.restarts,
        down_s: seen.down_ms as f64 / 1e3,
        actual_down_s: actual.down_ms as f64 / 1e3,
    }
}

/// Error of a recorded history, in seconds per outage.
fn off_s(member: &Compared) -> f64 {
    member.off_ms() as f64 / 1e3 / member.outages() as f64
}

fn describe(result: &WeekResult<'_>, members: &[Compared]) -> String {
    let titles = ["", "failures", "restarts", "down s", "up s"].map(str::to_owned).to_vec();
    let row = |name: &str, of: fn(&Compared) -> &Totals| {
        let sum = |count: fn(&Totals) -> u64| members.iter().map(|m| count(of(m))).sum::<u64>();
        let (failures, restarts) = (sum(|t| t.failures), sum(|t| t.restarts));
        let (down_s, up_s) = (sum(|t| t.down_ms) / 1_000, sum(|t| t.up_ms) / 1_000);
        let numbers = [failures, restarts, down_s, up_s].map(|number| number.to_string());
        std::iter::once(name.to_owned()).chain(numbers).collect()
    };
    let rows = [row("recorded", |member| &member.seen), row("actual", |member| &member.actual)];
    format!(
        "{}\n{} of {} recorded histories are correct; largest error {:.1} s per outage; took {:.1} s",
        table::aligned(titles, rows),
        members.len() - result.wrong,
        members.len(),
        result.most_off_s,
        result.wall_s,
    )
}
