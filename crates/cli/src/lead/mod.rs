//! `headcount lead`: makes a service on this host the leader of a group, or a follower.
//!
//! It runs as two processes. The *guard* runs the commands and holds the lease. `headcount lead`
//! itself replaces a guard that dies or stalls. If `headcount lead` dies, the guard demotes the
//! service and exits.
//!
//! The manual calls the guard the *watchdog*, and `ps` shows it as `headcount lead-guard`. It may
//! stall for 0.1 s plus a tenth of the lease before it is replaced. After repeated stalls, or while
//! the service changes its role, it may stall for longer. No demotion or fence waits for the log or
//! the `--state` file.
//!
//! # If both processes die
//! Nothing demotes the service then. A supervisor must restart `headcount lead` within half a
//! lease, because the fence hook can be due after 65 % of the lease. If the lease was already
//! running out without renewals, even a prompt restart of either process may come too late.
//!
//! # If `/dev/shm` is full or cleared
//! The guard also reports over a [`channel`], and both processes lock removed files again. If the
//! guard of a second `headcount lead` gets the lock in between, the first demotes the service and
//! exits with 2.
//!
//! # Stopping
//! On SIGTERM, `headcount lead` demotes the service, and exits within `--command-timeout` plus one
//! lease. If the demotion fails, it exits with 1, and the guard keeps trying.

mod channel;
mod command;
mod duty;
mod guard;
mod hook;
mod lock;
mod member_lock;
mod saver;
mod seats;
mod takeover;
mod unfinished;
mod warnings;

use std::io;
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::time::{Duration, SystemTime};

use headcount_failover::{Step, Watch};
use headcount_lead::time_since_boot;
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, ChildStdin, Command};
use tokio::time::{sleep, timeout};

use crate::api::groups::check_rule;
use crate::api::leaders::check_lease;
use crate::child::reaper::{self, Awaited};
use crate::client::Agent;
use crate::failure::Failure;
use crate::log_queue::{self, Format};
use crate::signals::Signals;
use crate::{input, output};
use channel::Channel;
use command::Commands;
pub(crate) use guard::guard;
pub(crate) use hook::run_command;
use lock::{Lock, Paths};
use member_lock::MemberLock;

/// How often the supervisor checks the guard.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A guard that cannot start is tried again after this time.
const RESTART_INTERVAL: Duration = Duration::from_millis(200);

/// The first line to a replacement guard: a service that is the leader stays the leader.
const RESUME: &str = "resume";
/// The first line to the first guard: it begins by demoting the service, whatever its role.
const BEGIN: &str = "begin";

/// Why a program stops that finds the lock of its member taken after its start.
const DUPLICATE: &str = "another `headcount lead` runs";

/// The exit code of a process that has panicked.
const PANIC: i32 = 101;

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    pub(crate) agent: Agent,

    /// Length of the leader's lease: failover after a crash takes up to this long. The same for all
    /// candidates
    #[arg(long, default_value = "3s", value_name = "DURATION", value_parser = input::duration)]
    lease: Duration,

    #[command(flatten)]
    pub(crate) commands: Commands,

    /// File that remembers a pause across restarts of this host. Required with --position.
    /// Otherwise the default is a file in /var/tmp
    #[arg(long, value_name = "FILE")]
    state: Option<PathBuf>,

    /// Lets the most up-to-date running host lead a group that is waiting for other hosts, and
    /// exits. Writes that only the other hosts have are lost
    #[arg(long, conflicts_with_all = ["position", "on_promote", "on_demote"])]
    pub(crate) accept_loss: bool,

    /// Demotes the service if a `headcount lead` with the same options was killed, and exits. For
    /// ExecStopPost
    #[arg(long, conflicts_with = "accept_loss")]
    cleanup: bool,
}

/// Runs as a candidate in leader election until a signal arrives.
///
/// # Errors
/// No agent answers, or another `headcount lead` has the service.
pub(crate) async fn run(args: Args) -> Result<(), Failure> {
    let Args { agent, lease, commands, cleanup, .. } = args;
    log_queue::start(Format::Text)?;
    check_lease(lease).map_err(|problem| Failure::input("lease", problem))?;
    commands.check_timeouts(cleanup)?;
    let rules = commands.rules(lease);
    check_rule(rules.replication.as_ref()).map_err(Failure::Input)?;

    let group = &rules.group;
    let paths = Paths::new(&agent.key(), group);
    let locks = agent.keys().into_iter().map(|key| lock_program(&key, group));
    let locks: Vec<Lock> = locks.collect::<Result<_, _>>()?;
    let signals = Signals::listen()?;
    let mut watch = Watch::new(lease, rules.command_timeout);

    if cleanup {
        // A guard removes its file when it exits cleanly.
        if matches!(paths.commands.try_exists(), Ok(false)) {
            locks.into_iter().for_each(Lock::remove);
            return Ok(());
        }
        watch.stop(time_since_boot());
    }

    let member = MemberLock::take(&agent, group, &paths, lease).await?;
    let channel = Channel::create(group);
    let mut supervisor = Supervisor {
        group,
        paths: &paths,
        locks,
        member,
        channel,
        signals,
        watch,
        stop_reason: None,
    };

    let mut order = BEGIN;
    loop {
        supervisor.watch.started(time_since_boot());
        let started = start_guard(order, supervisor.stop_reason, &supervisor.channel).await;
        let (process, orders, _awaited) = match started {
            Ok(guard) => guard,
            Err(error) if order == BEGIN => return Err(Failure::input("watchdog", error)),
            Err(error) => {
                // A hook could not start either. The next guard demotes the service if the lease
                // has expired.
                say(group, &format!("cannot start the watchdog: {error}"));
                supervisor.pause().await?;
                continue;
            }
        };

        order = RESUME;
        let status = supervisor.wait_for(process, orders).await?;
        match status.code() {
            Some(0) if supervisor.stop_reason == Some(DUPLICATE) => return Err(already_led(group)),
            Some(0) => {
                supervisor.member.remove();
                supervisor.locks.into_iter().for_each(Lock::remove);
                return Ok(());
            }
            // The guard has printed why.
            Some(code) if code != PANIC => {
                log_queue::flush();
                std::process::exit(code)
            }
            _ => say(group, &format!("the watchdog has died ({status}); another takes over")),
        }
    }
}

/// Keeps a second `headcount lead` away from the same agent and group.
fn lock_program(agent: &str, group: &str) -> Result<Lock, Failure> {
    let path = Paths::new(agent, group).program;
    let lock = Lock::take(&path).map_err(|error| Failure::input(path.display(), error))?;
    lock.ok_or_else(|| already_led(group))
}

fn already_led(group: &str) -> Failure {
    let problem = "another `headcount lead` has this group at this agent; stop it first, or choose another group";
    Failure::input(format!("group {group}"), problem)
}

/// Waits for guards and for signals.
struct Supervisor<'a> {
    group: &'a str,
    paths: &'a Paths,
    locks: Vec<Lock>,
    member: MemberLock,
    channel: Channel,
    signals: Signals,
    watch: Watch,
    /// Why the program stops: a signal, or [`DUPLICATE`].
    stop_reason: Option<&'static str>,
}

impl Supervisor<'_> {
    /// Waits until a guard has exited. Passes signals on to it, and kills it if it stalls.
    async fn wait_for(
        &mut self,
        mut process: Child,
        mut orders: ChildStdin,
    ) -> Result<ExitStatus, Failure> {
        let group = self.group;
        let mut is_killed = false;
        let status = loop {
            tokio::select! {
                status = process.wait() => break status,
                signal = self.signals.next() => self.stop_guard(signal, &mut orders).await,
                () = self.member.refused(), if self.stop_reason.is_none() => {
                    self.stop_guard(DUPLICATE, &mut orders).await;
                }
                () = next_poll() => {
                    self.restore_locks();
                    let now = time_since_boot();
                    match self.watch.look(now, self.channel.latest(&self.paths.commands)) {
                        Step::Wait => {}
                        Step::Kill if is_killed => {}
                        Step::Kill => {
                            is_killed = true;
                            self.watch.killed(time_since_boot());
                            say(group, "the watchdog is stalled");
                            // Fails only if it has exited.
                            let _ = process.start_kill();
                        }
                        Step::Leave => {
                            let problem = "the service is not demoted; the watchdog keeps trying";
                            return Err(Failure::Unmet(format!("group {group}: {problem}")));
                        }
                    }
                }
            }
        };
        status.map_err(|error| Failure::input("watchdog", error))
    }

    /// A lost lock is only tried again. The guards' lock decides which `headcount lead` stays, so
    /// that not both stop.
    fn restore_locks(&mut self) {
        for lock in &mut self.locks {
            let _ = lock.restore();
        }
        self.member.restore();
    }

    /// Waits before another attempt to start a guard.
    async fn pause(&mut self) -> Result<(), Failure> {
        if let Ok(signal) = timeout(RESTART_INTERVAL, self.signals.next()).await {
            self.stop(signal);
        }
        if self.watch.look(time_since_boot(), None) == Step::Leave {
            let group = self.group;
            return Err(Failure::Unmet(format!(
                "group {group}: no watchdog can demote the service"
            )));
        }
        Ok(())
    }

    async fn stop_guard(&mut self, why: &'static str, orders: &mut ChildStdin) {
        say(self.group, &format!("{why}: stops"));
        self.stop(why);
        // The caller notices a dead guard.
        let _ = orders.write_all(format!("{why}\n").as_bytes()).await;
    }

    fn stop(&mut self, why: &'static str) {
        self.watch.stop(time_since_boot());
        self.stop_reason = Some(why);
    }
}

/// Waits until the next check of the guard.
async fn next_poll() {
    let begun = time_since_boot();
    sleep(POLL_INTERVAL).await;
    // If the whole host has stalled, the guard needs a moment to show that it runs.
    if time_since_boot().since(begun) > 2 * POLL_INTERVAL {
        sleep(POLL_INTERVAL).await;
    }
}

/// Starts a guard with the arguments of this process.
async fn start_guard(
    order: &str,
    stop_reason: Option<&str>,
    channel: &Channel,
) -> io::Result<(Child, ChildStdin, Awaited)> {
    let mut command = Command::new(program()?);
    command.arg("lead-guard").args(std::env::args_os().skip(2));
    command.stdin(Stdio::piped()).stdout(channel.share()?);
    // Signals to the process group of `headcount lead` must not reach the guard.
    let (mut process, awaited) = reaper::spawn(|| command.process_group(0).spawn(), Child::id)?;
    let mut orders = process.stdin.take().ok_or(io::ErrorKind::BrokenPipe)?;
    let lines: String =
        [Some(order), stop_reason].into_iter().flatten().flat_map(|it| [it, "\n"]).collect();
    orders.write_all(lines.as_bytes()).await?;
    Ok((process, orders, awaited))
}

/// This program, also after an upgrade has replaced its file.
fn program() -> io::Result<PathBuf> {
    let path = std::env::current_exe()?;
    let is_replaced = cfg!(target_os = "linux") && !path.exists();
    Ok(if is_replaced { "/proc/self/exe".into() } else { path })
}

fn say(group: &str, text: &str) {
    let time = humantime::format_rfc3339_millis(SystemTime::now());
    // The text may quote a hook.
    output::note(&format!("{time} {group}: {}", output::escaped(text.as_bytes())));
}
