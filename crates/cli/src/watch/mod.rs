//! `headcount watch`: keeps a file, or whatever a command controls, in step with a selection of
//! members.
//!
//! It acts on state, not on events. An event only makes it read the agent's view again, and it
//! compares the selection in that view with the last one that it has handled. So a lost event, an
//! absent agent or a failed command can delay a change, but cannot lose it. A change that is undone
//! before the next run is not reported.
//!
//! A restarted agent does not list the members that failed or left before its start. If `watch`
//! last saw such members as live or down, they get the status `forgotten`, and count as down.
//! `watch` itself stores nothing, so it reports no removals after its own restart.
//!
//! The command's output goes to the log, with escape codes shown as text. After
//! `--command-timeout`, or when `watch` stops, the command is killed with its descendants.
//!
//! Two processes of `watch` may reload one proxy at the same moment. That is safe with the reload
//! commands of the manual's recipes. Serialize any other reload command with a shared lock: `--
//! flock -o /run/haproxy.lock ./reload`.
//!
//! | the rules for | are in |
//! |---|---|
//! | when the command runs, and is retried | `schedule.rs` |
//! | what the file gets and keeps, and how it is replaced | `file.rs`, `disk.rs` |
//! | templates and quoting | `template.rs`, `filters.rs` |
//! | valid addresses, and what counts as a change | `selection.rs` |
//! | an agent that reaches no other host | `alone.rs` |
//! | failing open, and restarts of most agents | `fail_open.rs`, `restarts.rs` |

mod alone;
mod disk;
mod ended;
mod evicted;
mod fail_open;
mod file;
mod filters;
mod follow;
mod handler;
mod recent;
mod renderer;
mod rendering;
mod restarts;
mod schedule;
mod selection;
mod serf;
mod template;
mod trust;

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use humantime::format_duration;
use tokio::signal::unix::Signal;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::client::Agent;
use crate::failure::Failure;
use crate::filter::Filter;
use crate::runner::{Command, duration, log, time_limit};
use crate::signals::{self, Signals};
use crate::{input, log_queue, output};
use file::RenderedFile;
use follow::Selections;
use handler::{Format, Handler};
pub(crate) use renderer::serve_rendering;
use schedule::{Outcome, Schedule};
use selection::Selector;
use template::{Shipped, Template};

/// The file is compared with the disk this often, in case something else has changed it.
const RECHECK_INTERVAL: Duration = Duration::from_secs(5);

const AFTER_HELP: &str = "\
Without --status, only members that are up or suspect are selected. Without a
command and a template, each change is printed as one line of JSON.

Examples:
  headcount watch --status down --unreachable-as-failed -- ./alert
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

    /// Template of the file: nginx, haproxy, prometheus, hosts, or the path of a Jinja template,
    /// such as ./hosts. SIGHUP reads it again
    #[arg(long, value_name = "NAME|PATH", requires = "write")]
    template: Option<PathBuf>,

    /// File to keep up to date. The command runs only if the file has changed, and once at the
    /// start
    #[arg(long, value_name = "FILE", requires = "template")]
    write: Option<PathBuf>,

    /// Writes the file also if no member is selected, or the template gives no text. Default: the
    /// last file stays, without its evicted and drained members
    #[arg(long, requires = "write")]
    allow_empty: bool,

    /// Keeps silent members in the file while a network partition is likely, and lists members with
    /// a failing check if none serves. Default: on for --serving with the templates nginx and
    /// haproxy, unless --allow-empty is given
    #[arg(
        long,
        num_args = 0..=1,
        require_equals = true,
        value_name = "BOOL",
        default_missing_value = "true",
        value_parser = input::boolean
    )]
    fail_open: Option<bool>,

    /// Reports members that the agent cannot reach as failed, even if the agent is isolated. For
    /// alerts and Serf handlers; turns --fail-open off. Default: the last selection stays while the
    /// agent is isolated
    #[arg(long)]
    unreachable_as_failed: bool,

    /// Shell command that checks the new file in its place, before the command runs. If it fails,
    /// the old file returns
    #[arg(long, value_name = "COMMAND", requires = "write")]
    validate: Option<OsString>,

    /// Exits after the first selection has been handled; with 1 if that fails
    #[arg(long)]
    once: bool,

    /// How long --once waits for the agent, and for a member to write, before it exits with 1
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = duration, requires = "once")]
    timeout: Duration,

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

    fn fails_open(&self) -> Result<bool, Failure> {
        let can = self.write.is_some() && self.filter.wants_serving() && !self.filter.has_status();
        let shipped = self.template.as_deref().and_then(Shipped::named);
        let is_proxy = matches!(shipped, Some(Shipped::Nginx | Shipped::Haproxy));
        match self.fail_open {
            Some(true) if !can => {
                let problem = "applies to a file of serving members; use --serving and --write, without --status";
                Err(Failure::input("--fail-open", problem))
            }
            Some(true) if self.unreachable_as_failed => {
                let problem =
                    "keeps the members that --unreachable-as-failed drops; use only one of them";
                Err(Failure::input("--fail-open", problem))
            }
            None if self.unreachable_as_failed => Ok(false),
            chosen => Ok(chosen.unwrap_or(can && is_proxy && !self.allow_empty)),
        }
    }

    fn file(&self) -> Result<Option<RenderedFile>, Failure> {
        let (Some(template), Some(path)) = (&self.template, &self.write) else { return Ok(None) };
        if path.canonicalize().is_ok_and(|path| template.canonicalize().is_ok_and(|it| it == path))
        {
            let problem = "is the template itself, which would be lost; name another file";
            return Err(Failure::input(format!("--write {}", path.display()), problem));
        }
        let template = Template::load(template, path, self.address_tag.is_some())?;
        let validator =
            self.validate.as_ref().map(|it| Command::validator(it, self.command_timeout));
        RenderedFile::new(template, path, self.allow_empty, validator.transpose()?).map(Some)
    }
}

/// Handles changes until a signal stops it, or one selection with `--once`.
///
/// # Errors
/// The flags, the template, the file or the command cannot be used, or `--once` has not succeeded.
pub(crate) async fn run(args: Args) -> Result<(), Failure> {
    if let Some(shipped) = args.print_template {
        return output::raw(shipped.source());
    }

    args.check_format()?;
    let fails_open = args.fails_open()?;
    let command = Command::new(&args.command, args.command_timeout)?;
    let file = args.file()?;
    let has_earlier_file = file.as_ref().is_some_and(RenderedFile::has_contents);
    let handler = Handler::new(file, command, args.format);

    let (mut signals, hangups) = match args.once {
        true => (Signals::listen()?, None),
        false => (Signals::listen_except_hangup()?, Some(signals::hangups()?)),
    };
    log_queue::start(log_queue::Format::Text)?;

    let selector = Selector {
        filter: args.filter,
        address_tag: args.address_tag,
        fails_open,
        unreachable_as_failed: args.unreachable_as_failed,
    };
    let selections = follow::start(args.agent, selector, handler.handled_names(), has_earlier_file);
    // In a task of its own, so that a blocked standard output or disk cannot delay the exit.
    let mut work = match hangups {
        None => tokio::spawn(handle_once(selections, handler, args.timeout)),
        Some(hangups) => {
            tokio::spawn(handle_changes(selections, handler, Schedule::new(args.coalesce), hangups))
        }
    };

    tokio::select! {
        result = &mut work => result.map_err(|error| Failure::Unmet(error.to_string()))?,
        signal = signals.next() => {
            log::say(&format!("{signal}: stopping"));
            // This kills a running command.
            work.abort();
            let _ = tokio::time::timeout(Duration::from_secs(1), work).await;
            if args.once { Err(Failure::Reported) } else { Ok(()) }
        }
    }
}

async fn handle_once(
    mut selections: Selections,
    mut handler: Handler,
    timeout: Duration,
) -> Result<(), Failure> {
    let deadline = Instant::now() + timeout;
    let mut selection = None;
    loop {
        match handler.handle(selection).await? {
            Outcome::Initialized | Outcome::Applied => return Ok(()),
            Outcome::Failed => return Err(Failure::Reported),
            Outcome::Unchanged => {}
        }
        if Instant::now() >= deadline
            || !matches!(timeout_at(deadline, selections.changed()).await, Ok(Ok(())))
        {
            let missing = match *selections.borrow() {
                Some(_) => "no member is selected",
                None => "the agent has given no view that can be trusted",
            };
            return Err(Failure::Unmet(format!(
                "timed out after {}: {missing}",
                format_duration(timeout)
            )));
        }
        selection = selections.borrow_and_update().clone().map(|latest| latest.selection);
    }
}

async fn handle_changes(
    mut selections: Selections,
    mut handler: Handler,
    mut schedule: Schedule,
    mut hangups: Signal,
) -> Result<(), Failure> {
    // A script may wait for the file to appear. So no placeholder is written while the first view
    // is on its way.
    let mut recheck_at = Instant::now() + RECHECK_INTERVAL;

    loop {
        tokio::select! {
            biased;
            _ = hangups.recv() => {
                handler.read_template_again();
                schedule.changed(Instant::now());
            }
            () = sleep_until(schedule.due().unwrap_or(recheck_at)) => {
                let selection = selections.borrow_and_update().clone().map(|it| it.selection);
                let outcome = handler.handle(selection).await?;
                schedule.finished(outcome, Instant::now());
                recheck_at = Instant::now() + RECHECK_INTERVAL;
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
