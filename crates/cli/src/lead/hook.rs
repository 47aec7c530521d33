//! Runs commands of the user, each in a process group of its own.
//!
//! ```text
//! guard ──> `headcount lead-hook` ──> sh -c COMMAND ──> ..
//!                                 └─> sh -c KILL_SWITCH
//! ```
//!
//! The process in the middle has the guard's lock, and ends the command if the guard dies. So
//! nobody gets the lock while a command of a dead guard still runs. What a command leaves running
//! when it exits is a service: that stays, and has no lock.
//!
//! `killall -9 headcount` also kills the process in the middle. The kill switch, which has the lock
//! too, then ends its own process group. The next guard ends the rest of the command before it runs
//! a hook: see [`unfinished`].
//!
//! # Which descendants are killed
//! These rules also apply to the commands of `watch`, `subscribe`, `serve` and `--seed-command`.
//! The module `child::descendants` finds the processes.
//!
//! - A descendant is killed if it is in the hook's session or holds the hook's output, as under
//!   `timeout`, `su -c` and `runuser -c`. If a command under `su -c` must end with the hook, do not
//!   redirect or capture both of its outputs.
//! - A descendant is left running as a service if it has its own session and redirected output, as
//!   from `pg_ctl -l FILE start`. It is still killed if it keeps a copy of the output, as after
//!   `exec 3>&1`.
//! - A descendant that `lead` may not signal, as under `sudo`, is left running. The log and
//!   `doctor` name it. No demotion or fence waits for it.
//! - A descendant survives by accident if it runs in the background with a cleared environment and
//!   redirected output. Keep the environment, or let the hook wait for the process.
//!
//! Without `/proc`, as on macOS, only the hook's process group is killed.
//!
//! On a busy host, descendants may survive, because `lead` waits only 200 ms to find them. `watch`,
//! `subscribe`, `serve` and the agent wait up to 3 s before they exit.

use std::io;
use std::os::fd::AsFd;
use std::path::Path;
use std::process::Stdio;
use std::sync::{Arc, Mutex, PoisonError};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, getpgrp, getppid};
use tokio::process::Command;

use super::lock::Lock;
use super::unfinished;
use super::warnings::{self, Warnings};
use crate::child::{Child, Descendants, Killer, MARK, Survivors};
use crate::log_queue;

/// An error message has at most this many lines of the output.
const LINES: usize = 3;

/// How often the process in the middle checks that the guard is still its parent.
const PARENT_INTERVAL: Timespec = Timespec { tv_sec: 0, tv_nsec: 20_000_000 };

/// Kills its process group when its standard input closes. It is a shell script that does not name
/// this program, so that killing processes by that name spares it.
const KILL_SWITCH: &str = "trap '' HUP INT QUIT TERM; read -r line; kill -s KILL 0";

/// A running command.
pub(super) struct Running {
    child: Child,
    warnings: Arc<Mutex<Warnings>>,
}

impl Running {
    /// Starts a command with these variables. With `logs_stderr`, its standard error is copied to
    /// the log.
    pub(super) fn start(
        command: &str,
        variables: &[(&str, String)],
        lock: &Lock,
        record: &Path,
        logs_stderr: bool,
    ) -> io::Result<Running> {
        let mut process = Command::new(super::program()?);
        process.args(["lead-hook", "--record"]).arg(record).args(["--", command]);
        process.envs(variables.iter().cloned());
        process.stdin(lock.share()?);
        let warnings = Arc::new(Mutex::new(Warnings::default()));
        let shared = Arc::clone(&warnings);
        let on_stderr = move |bytes: &[u8]| {
            if logs_stderr {
                log_queue::write_output(bytes);
            }
            shared.lock().unwrap_or_else(PoisonError::into_inner).read(bytes);
        };
        Ok(Running { child: Child::start(&mut process, |_| {}, on_stderr)?, warnings })
    }

    /// Waits for the exit of the command, and returns what it printed. Cancel safe.
    pub(super) async fn ended(&mut self) -> Result<String, String> {
        let exit = self.child.ended().await.map_err(|error| error.to_string())?;
        let Some(failure) = exit.failure() else { return Ok(exit.stdout) };
        let lines = exit.stderr.lines().filter(|line| !line.starts_with(warnings::PREFIX));
        let lines: Vec<_> = lines.map(str::trim).filter(|line| !line.is_empty()).collect();
        let last = lines[lines.len().saturating_sub(LINES)..].join(" / ");
        headcount::internal::text::spare(&last);
        let colon = if last.is_empty() { "" } else { ": " };
        Err(format!("{failure}{colon}{last}"))
    }

    /// The warnings of a command that has ended. `None` if it was killed, and so may not have
    /// written them.
    pub(super) fn warnings(&mut self) -> Option<Vec<String>> {
        self.child.exit_code()?;
        Some(self.warnings.lock().unwrap_or_else(PoisonError::into_inner).finish())
    }

    /// Kills the command with all that it has started, unless it has exited.
    pub(super) fn kill(&mut self) {
        self.child.kill();
    }

    /// The processes that could not be killed.
    pub(super) fn take_survivors(&mut self) -> Survivors {
        self.child.take_survivors()
    }
}

/// `headcount lead-hook`: runs a command, and ends it with its descendants if the guard has died.
/// Returns the exit code.
pub(crate) fn run_command(command: &str, record: Option<&Path>) -> io::Result<u8> {
    /// Held by the thread that decides whether the command has finished or is killed.
    static OUTCOME: Mutex<()> = Mutex::new(());

    let guard = getppid();
    let descendants = std::env::var(MARK).ok().and_then(|mark| {
        Descendants::of(std::process::id(), mark, &[io::stdout().as_fd(), io::stderr().as_fd()])
    });
    if let (Some(path), Some(descendants)) = (record, &descendants) {
        // A demotion must run even if the file cannot be written. The kill switch does not need it.
        let _ = unfinished::record(path, descendants);
    }
    std::thread::spawn(move || {
        let output = io::stderr();
        let mut events = [PollFd::new(&output, PollFlags::empty())];
        // Linux reports at once that the reader of a pipe has gone. macOS does not, so the parent
        // is checked as well.
        while !matches!(poll(&mut events, Some(&PARENT_INTERVAL)), Ok(1..)) {
            let parent = getppid();
            if parent != guard || parent.is_some_and(Pid::is_init) {
                break;
            }
        }
        let _outcome = OUTCOME.lock();
        // The file stays, so the next guard reports the survivors.
        Killer::new(Some(getpgrp()), descendants).kill();
    });
    let mut kill_switch = start_kill_switch()?;
    let status = shell(command).stdin(Stdio::null()).status();
    // Never released: this process is about to exit.
    std::mem::forget(OUTCOME.lock());
    if let Some(path) = record {
        unfinished::forget(path);
    }
    kill_switch.kill()?;
    kill_switch.wait()?;
    let status = status?;
    let signal = std::os::unix::process::ExitStatusExt::signal(&status).unwrap_or(0);
    Ok(u8::try_from(status.code().unwrap_or(128 + signal)).unwrap_or(u8::MAX))
}

fn start_kill_switch() -> io::Result<std::process::Child> {
    // The kill switch prints nothing, so its standard output can hold the lock.
    let lock = io::stdin().as_fd().try_clone_to_owned()?;
    shell(KILL_SWITCH).stdin(Stdio::piped()).stdout(lock).stderr(Stdio::null()).spawn()
}

fn shell(script: &str) -> std::process::Command {
    let mut shell = std::process::Command::new("sh");
    shell.args(["-c", script]);
    shell
}
