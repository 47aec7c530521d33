//! `headcount wait`: blocks until a cluster has its members or has converged, or until a member has
//! caught up.
//!
//! It keeps trying while the agent or node has not started yet, but a wrong key ends it at once. If
//! the agent is alone, a `wait` without conditions passes with a warning, so that hosts can start
//! one after the other.

use std::io::{self, IsTerminal};
use std::time::Duration;

use headcount::view::View;
use humantime::format_duration;
use tokio::time::{Instant, sleep, timeout_at};

use crate::assessment::partition;
use crate::assessment::{State, is_peer, sign_of_being_alone};
use crate::client::source::{Source, SourceArgs};
use crate::client::survey::Survey;
use crate::failure::Failure;
use crate::show::format::plural;
use crate::show::names::ranges;
use crate::show::summary::distrust;
use crate::show::terminal::{Terminal, remark};
use crate::{input, output};

/// The shortest pause between two attempts. After a slow attempt, the pause is as long as the
/// attempt was.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// An attempt has at least this time, so that the last one does not blame members that had no time
/// to answer.
const ATTEMPT_MIN: Duration = Duration::from_secs(1);

/// The shortest time between two lines of progress: on a terminal, and in the log of a script that
/// uses `--caught-up`.
const TERMINAL_INTERVAL: Duration = Duration::from_secs(1);
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Longer timeouts are capped, so that the deadline cannot overflow.
const TIMEOUT_MAX: Duration = Duration::from_secs(365 * 86_400);

/// Lists of names in a message are at most this wide.
const NAMES_WIDTH: usize = 60;

/// The flags of `headcount wait`.
#[derive(clap::Args)]
#[command(
    after_help = "Without --members, --converged and --caught-up, it waits until the agent or node answers and has joined."
)]
pub(crate) struct Args {
    #[command(flatten)]
    source: SourceArgs,

    /// Waits until at least this many members are live (up or suspect). An agent that hears none
    /// of its peers does not count them
    #[arg(long, value_name = "COUNT", value_parser = input::count)]
    members: Option<usize>,

    /// Waits until every live member answers, and all see the same statuses, tags and serving
    /// states. It waits while the agent hears none of its peers and, with --node, while a member that is listed as down still runs
    #[arg(long)]
    converged: bool,

    /// Waits until a rolling restart may stop the next member: this member has the shared maps and
    /// the missing members of its peers, and hears all live voters. Implies --members 2
    #[arg(long)]
    caught_up: bool,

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
    let is_terminal = io::stderr().is_terminal();
    let (first_line, interval) = if is_terminal {
        (Duration::ZERO, TERMINAL_INTERVAL)
    } else {
        (LOG_INTERVAL, LOG_INTERVAL)
    };
    let mut shown = String::new();
    let mut next_line = Instant::now() + first_line;

    loop {
        let began = Instant::now();
        let missing = match attempt(&args, &source, deadline.max(began + ATTEMPT_MIN)).await {
            Ok(Reached { text, warning }) => {
                if let Some(warning) = warning {
                    remark(&warning);
                }
                return output::line(&text);
            }
            Err(Failure::Unmet(missing) | Failure::NoAnswer(missing)) => missing,
            Err(failure) => return Err(failure),
        };

        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            let timeout = format_duration(args.timeout);
            return Err(Failure::Unmet(format!("timed out after {timeout}: {missing}")));
        }

        let progress = missing.lines().next().unwrap_or_default();
        if progress != shown && (is_terminal || args.caught_up) && Instant::now() >= next_line {
            remark(&format!("waiting: {progress}"));
            progress.clone_into(&mut shown);
            next_line = Instant::now() + interval;
        }
        sleep(began.elapsed().clamp(PAUSE_MIN, PAUSE_MAX).min(left)).await;
    }
}

/// What a successful wait prints.
struct Reached {
    text: String,
    warning: Option<String>,
}

/// [`Failure::Unmet`] and [`Failure::NoAnswer`] say what is missing.
async fn attempt(args: &Args, source: &Source, deadline: Instant) -> Result<Reached, Failure> {
    let silent = |_| Failure::Unmet("the agent or node has not answered".to_owned());
    let mut view = timeout_at(deadline, source.view()).await.map_err(silent)??;
    source.suggest_in(&mut view);

    // A restarted node whose peers all refuse connections has no doubt, but knows no cluster either.
    let is_alone = view.doubt.as_ref().is_some_and(|doubt| doubt.reason == "alone")
        || (view.condition().old_peers_silent
            && !view.members.iter().any(|it| State::of(it).is_live() && is_peer(it, &view)));
    let text = check(args, source, &view, is_alone, deadline).await?;
    Ok(Reached { text, warning: alone_warning(&view) })
}

/// This is no failure of a plain wait, because scripts start hosts one after the other, and wait for each.
fn alone_warning(view: &View) -> Option<String> {
    let finding = sign_of_being_alone(view)?;
    Some(format!(
        "warning: {} is alone: {finding}; pass --members to wait for the peers",
        view.node
    ))
}

/// Says which conditions hold, if all do.
async fn check(
    args: &Args,
    source: &Source,
    view: &View,
    is_alone: bool,
    deadline: Instant,
) -> Result<String, Failure> {
    if let Some(distrust) = distrust(view, &Terminal::PLAIN) {
        return Err(Failure::Unmet(distrust));
    }

    let mut live = plural(view.live as u64, "live member");
    // A restarted agent without seeds is alone until its cluster finds it.
    let wanted = args.members.or(args.caught_up.then_some(2));
    if let Some(wanted) = wanted.filter(|wanted| view.live < *wanted) {
        let names = |is_listed: fn(State) -> bool| {
            let listed = view.members.iter().filter(|member| is_listed(State::of(member)));
            ranges(listed.map(|member| member.name.as_str()), NAMES_WIDTH)
        };
        let node = &view.node;
        let down = names(|state| state == State::Down);
        let down = if down.is_empty() { down } else { format!("; down: {down}") };
        let mut missing =
            format!("{node} sees {live}, not {wanted}: {}{down}", names(State::is_live));
        // If a voter is among the members that are down, the agent's reason has the remedy.
        if args.caught_up
            && !down.is_empty()
            && let Ok(Err(Failure::Unmet(reason))) =
                timeout_at(deadline, check_caught_up(source, node)).await
        {
            missing = format!("{missing}\n{reason}");
        }
        return Err(Failure::Unmet(missing));
    }

    if is_alone {
        // Nobody confirms a failure to a node that is alone, so its silent peers stay live.
        let own = view.members.iter().filter(|it| State::of(it).is_live() && !is_peer(it, view));
        if args.converged || wanted.is_some_and(|wanted| own.count() < wanted) {
            return Err(Failure::Unmet(format!(
                "{} is alone: it hears none of its peers; start them, or `headcount forget` those that are gone",
                view.node
            )));
        }
    }

    if args.caught_up {
        timeout_at(deadline, check_caught_up(source, &view.node)).await.map_err(|_| {
            Failure::Unmet(format!(
                "{} has not finished comparing itself with its peers",
                view.node
            ))
        })??;
        live += ", caught up";
    }

    if !args.converged {
        return Ok(live);
    }
    let mut survey = Survey::new(source, view, None, deadline);
    survey.finish().await;
    // Dead members take the whole deadline, which only the last attempt should pay.
    if survey.views.is_converged() {
        survey.ask_down_members();
        survey.finish().await;
    }

    match (survey.views.is_converged(), partition(view)) {
        (true, None) => Ok(format!("{live}, converged")),
        (true, Some(problem)) => Ok(format!("{live}, converged on this side; {}", problem.message)),
        (false, _) => Err(Failure::Unmet(survey.views.text(&Terminal::PLAIN))),
    }
}

async fn check_caught_up(source: &Source, name: &str) -> Result<(), Failure> {
    match source.catching_up().await? {
        None => Ok(()),
        Some(reason) => Err(Failure::Unmet(format!("{name} has not caught up: {reason}"))),
    }
}
