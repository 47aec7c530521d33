//! `headcount watch`: keeps a file, or whatever a command controls, in step with a selection of members.
//!
//! It acts on state, not on events. An event only makes it read the agent's view again, and it compares the selection
//! in that view with the last one that it has handled. So a lost event, an absent agent or a failed command can delay
//! a change, but cannot lose it.

mod command;
mod file;
mod follow;
mod handler;
mod log;
mod schedule;
mod selection;
mod serf;
mod template;
mod trust;

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use crate::client::Agent;
use crate::failure::Failure;
use crate::filter::Filter;
use crate::signals::Signals;
use crate::{input, log_queue, output};
use command::Command;
use file::RenderedFile;
use follow::Selections;
use handler::{Format, Handler};
use schedule::Schedule;
use selection::Selector;
use template::{Shipped, Template};

/// The upper limit of the durations in flags.
const DURATION_MAX: Duration = Duration::from_secs(24 * 3_600);

const AFTER_HELP: &str = "\
Without --status, only members that are up or suspect are selected. Without a command and a
template, each change is printed as one line of JSON.

Examples:
  headcount watch --status down -- ./alert
  headcount watch --serving --tag role=api --address-tag http \\
      --template nginx --write /etc/nginx/api.servers -- nginx -s reload";

/// The flags of `headcount watch`.
#[derive(clap::Args)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Args {
    #[command(flatten)]
    agent: Agent,

    #[command(flatten)]
    filter: Filter,

    /// Tag with the address of each member's service, as IP:PORT or :PORT. Members without a valid
    /// address in it are not selected
    #[arg(long, value_name = "KEY")]
    address_tag: Option<String>,

    /// Template of the file: nginx, haproxy, prometheus, or the path of a Jinja template
    #[arg(long, value_name = "NAME|PATH", requires = "write")]
    template: Option<PathBuf>,

    /// File to keep up to date. The command runs only if the file has changed, and once at the start
    #[arg(long, value_name = "FILE", requires = "template")]
    write: Option<PathBuf>,

    /// Writes the file also if no member is selected, or the template gives no text. Default: the last file stays
    #[arg(long, requires = "write")]
    allow_empty: bool,

    /// Prints a shipped template, as a starting point for your own
    #[arg(long, value_name = "NAME", conflicts_with_all = ["template", "command"])]
    print_template: Option<Shipped>,

    /// What the command gets: one JSON object, or the variables and lines of a Serf event handler
    #[arg(long, default_value = "json")]
    format: Format,

    /// A change soon after a run waits until the selection has been stable for this time
    #[arg(long, value_name = "DURATION", default_value = "850ms", value_parser = duration)]
    coalesce: Duration,

    /// After this time the command is killed, and later run again
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = time_limit)]
    command_timeout: Duration,

    /// Program to run after each change, with its arguments. No shell is involved
    #[arg(last = true)]
    command: Vec<OsString>,
}

fn duration(text: &str) -> Result<Duration, String> {
    Some(input::duration(text)?)
        .filter(|duration| *duration <= DURATION_MAX)
        .ok_or_else(|| "is too long; write at most 24h".to_owned())
}

fn time_limit(text: &str) -> Result<Duration, String> {
    Some(duration(text)?)
        .filter(|duration| !duration.is_zero())
        .ok_or_else(|| "leaves the command no time; write for example 30s".to_owned())
}

impl Args {
    fn check_format(&self) -> Result<(), Failure> {
        let problem = match self.format {
            Format::Json => return Ok(()),
            Format::Serf if self.command.is_empty() => "needs a handler; add `-- COMMAND`",
            Format::Serf if self.template.is_some() => {
                "cannot be combined with --template; run a second `headcount watch` for the file"
            }
            Format::Serf if self.filter.has_status() => {
                "cannot be combined with --status; let the handler check SERF_EVENT instead"
            }
            Format::Serf => return Ok(()),
        };
        Err(Failure::input("--format serf", problem))
    }

    fn file(&self) -> Result<Option<RenderedFile>, Failure> {
        let (Some(template), Some(path)) = (&self.template, &self.write) else { return Ok(None) };
        if path.canonicalize().is_ok_and(|path| template.canonicalize().is_ok_and(|it| it == path))
        {
            let problem = "is the template itself, which would be lost; name another file";
            return Err(Failure::input(format!("--write {}", path.display()), problem));
        }
        let template = Template::load(template, self.address_tag.is_some())?;
        RenderedFile::new(template, path, self.allow_empty).map(Some)
    }
}

/// Handles changes until SIGINT or SIGTERM.
///
/// # Errors
/// The flags, the template, the file or the command cannot be used.
pub(crate) async fn run(args: Args) -> Result<(), Failure> {
    if let Some(shipped) = args.print_template {
        return output::raw(shipped.source());
    }
    args.check_format()?;
    let command = Command::new(&args.command, args.command_timeout)?;
    let handler = Handler::new(args.file()?, command, args.format);
    let mut signals = Signals::listen()?;
    log_queue::start(log_queue::Format::Text)?;
    let selector = Selector { filter: args.filter, address_tag: args.address_tag };
    let selections = follow::start(args.agent, selector);
    // In a task of its own, so that a blocked standard output or disk cannot delay the exit.
    let mut work = tokio::spawn(handle_changes(selections, handler, Schedule::new(args.coalesce)));
    tokio::select! {
        result = &mut work => result.map_err(|error| Failure::Unmet(error.to_string()))?,
        signal = signals.next() => {
            log::say(&format!("{signal}: stopping"));
            // This kills a running command.
            work.abort();
            let _ = tokio::time::timeout(Duration::from_secs(1), work).await;
            Ok(())
        }
    }
}

async fn handle_changes(
    mut selections: Selections,
    mut handler: Handler,
    mut schedule: Schedule,
) -> Result<(), Failure> {
    loop {
        let due = schedule.due();
        tokio::select! {
            biased;
            () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {
                let Some(latest) = selections.borrow_and_update().clone() else { continue };
                let outcome = handler.handle(latest.selection).await?;
                schedule.finished(outcome, Instant::now());
            }
            changed = selections.changed() => {
                changed.map_err(|_| Failure::Unmet("the agent is no longer followed".to_owned()))?;
                if let Some(latest) = &*selections.borrow() {
                    schedule.changed(latest.changed_at);
                }
            }
        }
    }
}
