//! `headcount wait`: blocks until a cluster has its members, or has converged.

use std::io::{self, IsTerminal};
use std::time::Duration;

use humantime::format_duration;
use tokio::time::{Instant, sleep, timeout_at};

use crate::client::source::{Source, SourceArgs};
use crate::commands::view::collect;
use crate::failure::Failure;
use crate::show::format::plural;
use crate::show::names::ranges;
use crate::show::state::State;
use crate::show::summary::doubt;
use crate::show::terminal::Terminal;
use crate::{input, output};

/// The shortest pause between two attempts. After a slow attempt, the pause is as long as the attempt was.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// An attempt has at least this time, so that the last one does not blame members that had no time to answer.
const ATTEMPT_MIN: Duration = Duration::from_secs(1);

/// Longer timeouts are cut to this, which no clock overflows with.
const TIMEOUT_MAX: Duration = Duration::from_secs(365 * 86_400);

/// Lists of names in a message are at most this wide.
const NAMES_WIDTH: usize = 60;

/// The flags of `headcount wait`.
#[derive(clap::Args)]
#[command(
    after_help = "Without --members and --converged, it waits until the agent or node answers and has joined."
)]
pub(crate) struct Args {
    #[command(flatten)]
    source: SourceArgs,

    /// Waits until at least this many members are live (up or suspect)
    #[arg(long, value_name = "COUNT", value_parser = input::count)]
    members: Option<usize>,

    /// Waits until every live member answers, and all see the same statuses, tags and serving states
    #[arg(long)]
    converged: bool,

    /// Exits with 1 after this time, and says what is missing
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = input::duration)]
    timeout: Duration,
}

/// Waits until the conditions hold.
///
/// # Errors
/// The time is over, or the input is wrong in a way that waiting does not cure.
pub(crate) async fn run(args: Args) -> Result<(), Failure> {
    let source = args.source.open().await?;
    let deadline = Instant::now() + args.timeout.min(TIMEOUT_MAX);
    let mut shown = String::new();
    loop {
        let began = Instant::now();
        let missing = match attempt(&args, &source, deadline.max(began + ATTEMPT_MIN)).await {
            Ok(reached) => return output::line(&reached),
            Err(Failure::Unmet(missing) | Failure::NoAnswer(missing)) => missing,
            Err(failure) => return Err(failure),
        };
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            let timeout = format_duration(args.timeout);
            return Err(Failure::Unmet(format!("timed out after {timeout}: {missing}")));
        }
        let progress = missing.lines().next().unwrap_or_default();
        if progress != shown && io::stderr().is_terminal() {
            output::note(&format!("waiting: {progress}"));
            progress.clone_into(&mut shown);
        }
        sleep(began.elapsed().clamp(PAUSE_MIN, PAUSE_MAX).min(left)).await;
    }
}

/// Says what was reached. [`Failure::Unmet`] and [`Failure::NoAnswer`] say what is missing.
async fn attempt(args: &Args, source: &Source, deadline: Instant) -> Result<String, Failure> {
    let silent = |_| Failure::Unmet("the agent or node has not answered".to_owned());
    let view = timeout_at(deadline, source.view()).await.map_err(silent)??;
    if let Some(doubt) = doubt(&view, &Terminal::PLAIN) {
        return Err(Failure::Unmet(doubt));
    }
    let live = plural(view.live as u64, "live member");
    if let Some(wanted) = args.members.filter(|wanted| view.live < *wanted) {
        let names = |is_listed: fn(State) -> bool| {
            let listed = view.members.iter().filter(|member| is_listed(State::of(member)));
            ranges(listed.map(|member| member.name.as_str()), NAMES_WIDTH)
        };
        let (node, down) = (&view.node, names(|state| state == State::Down));
        let down = if down.is_empty() { down } else { format!("; down: {down}") };
        let missing = format!("{node} sees {live}, not {wanted}: {}{down}", names(State::is_live));
        return Err(Failure::Unmet(missing));
    }
    if !args.converged {
        return Ok(live);
    }
    let (views, _) = collect(source, &view, deadline).await;
    match views.is_converged() {
        true => Ok(format!("{live}, converged")),
        false => Err(Failure::Unmet(format!("not converged: {}", views.text(&Terminal::PLAIN)))),
    }
}
