//! `headcount-lab`: the experiments behind the measurements in `docs/`. One file per command.
//!
//! A full command takes minutes. `--only` selects rows by name or prefix. For `detect` and `scale`,
//! you can put other sizes into the name, such as `crash-2-of-50` or `idle-50`. `--scenario` prints
//! a row's scenario for `headcount sim`, as in
//! `detect --only kill-20 --detector observers --scenario`.
//!
//! Simulated figures depend only on the code and the random seed. Unless an experiment says
//! otherwise, the nodes know each other from the start.
//!
//! The lab counts the bytes that nodes send, unencrypted, plus 28 bytes of headers per datagram and
//! 40 per stream frame. It does not count TCP handshakes and acknowledgements. The metrics of
//! `headcount sim run` leave the headers out, so they are lower.
//!
//! `tests/program.rs` keeps the documented idle traffic of 3 and 100 nodes and the two main
//! detection times up to date.

mod adapt;
mod calibrate;
mod detect;
mod quality;
mod scale;
mod warn;
mod week;

use std::process::ExitCode;

use clap::Parser;

/// Repeats the measurements of Headcount's documentation.
#[derive(Parser)]
#[command(name = "headcount-lab", version, arg_required_else_help = true)]
enum Command {
    /// Repeats the experiments of the Lifeguard paper and prints the results beside the published
    /// ones
    Calibrate(calibrate::Args),
    /// Measures traffic and speed of clusters of different sizes
    Scale(scale::Args),
    /// Compares the failure detectors on the same scenarios and seeds
    Detect(detect::Args),
    /// Compares an adaptive protocol period with a fixed one
    Adapt(adapt::Args),
    /// Measures precision and recall of the early warning, compared with plain thresholds
    Warn(warn::Args),
    /// Measures detection time and mistake rate of heartbeat detectors, by threshold
    Quality(quality::Args),
    /// Simulates a week of failures and compares a node's recorded history with what happened
    Week(week::Args),
}

fn main() -> ExitCode {
    headcount_cli::finish(match Command::parse() {
        Command::Calibrate(args) => calibrate::run(&args),
        Command::Scale(args) => scale::run(&args),
        Command::Detect(args) => detect::run(&args),
        Command::Adapt(args) => adapt::run(&args),
        Command::Warn(args) => warn::run(&args),
        Command::Quality(args) => quality::run(&args),
        Command::Week(args) => week::run(&args),
    })
}
