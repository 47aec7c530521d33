//! Runs commands of the user, each in a process group of its own.
//!
//! ```text
//! guard ──> `headcount lead-hook` ──> sh -c COMMAND ──> ..
//! ```
//!
//! The process in the middle has the guard's lock, and ends the command if the guard dies. So nobody gets the lock
//! while a command of a dead guard still runs. What a command leaves running when it exits is a service: that stays,
//! and has no lock.

use std::io;
use std::process::{ExitStatus, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, Signal, getppid, kill_current_process_group, kill_process_group};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::{Child, Command};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::lock::Lock;
use super::warnings::{self, Warnings};
use crate::log_queue;

/// At most this many bytes of the output are kept, from its end.
const OUTPUT_BYTES: usize = 1_000;

/// An error message has at most this many lines of the output.
const LINES: usize = 3;

/// What a command has written arrives within this time after its exit. A service that it leaves running keeps the
/// pipe open.
const OUTPUT_TIME: Duration = Duration::from_millis(20);

/// How often the process in the middle checks that the guard is still its parent.
const PARENT_INTERVAL: Timespec = Timespec { tv_sec: 0, tv_nsec: 20_000_000 };

/// A running command.
pub(super) struct Running {
    process: Child,
    group: Option<Pid>,
    stdout: Output,
    stderr: Output,
}

impl Running {
    /// Starts a command with these variables. If it `is_heard`, its standard error also goes to that of this process.
    pub(super) fn start(
        command: &str,
        variables: &[(&str, String)],
        lock: &Lock,
        is_heard: bool,
    ) -> io::Result<Running> {
        let mut process = Command::new(super::program()?);
        process.args(["lead-hook", "--", command]).envs(variables.iter().cloned());
        process.stdin(lock.share()?).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut process = process.process_group(0).spawn()?;
        let (stdout, stderr) = (process.stdout.take(), process.stderr.take());
        let group = process.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        let (stdout, stderr) = (Output::read(stdout, false), Output::read(stderr, is_heard));
        Ok(Running { process, group, stdout, stderr })
    }

    /// Waits for the exit of the command, and returns what it printed. Cancel safe.
    pub(super) async fn ended(&mut self) -> Result<String, String> {
        let status = self.process.wait().await.map_err(|error| error.to_string())?;
        if status.code().is_none() {
            // The process in the middle was killed, but perhaps not the command.
            self.kill_group();
        }
        let (printed, text) = tokio::join!(self.stdout.text(), self.stderr.text());
        if status.success() {
            return Ok(printed);
        }
        let lines = text.lines().filter(|line| !line.starts_with(warnings::PREFIX));
        let lines: Vec<_> = lines.map(str::trim).filter(|line| !line.is_empty()).collect();
        let last = lines[lines.len().saturating_sub(LINES)..].join(" / ");
        let colon = if last.is_empty() { "" } else { ": " };
        Err(format!("failed with {}{colon}{last}", describe(status)))
    }

    /// The warnings of a command that has ended. `None` if it was killed, and so may not have written them.
    pub(super) fn warnings(&mut self) -> Option<Vec<String>> {
        self.process.try_wait().ok()??.code()?;
        Some(self.stderr.kept().warnings.finish())
    }

    /// Kills the command with all that it has started, unless it has exited.
    pub(super) fn kill(&mut self) {
        if !matches!(self.process.try_wait(), Ok(Some(_))) {
            self.kill_group();
        }
    }

    fn kill_group(&self) {
        if let Some(group) = self.group {
            // Fails only if all have exited.
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}

fn describe(status: ExitStatus) -> String {
    match status.code() {
        Some(code) => format!("exit status {code}"),
        None => status.to_string(),
    }
}

/// The end of what a process writes. It is read as long as somebody writes, so that a service that a command leaves
/// running can go on to write.
struct Output {
    kept: Arc<Mutex<Kept>>,
    reader: JoinHandle<()>,
}

#[derive(Default)]
struct Kept {
    last: Vec<u8>,
    warnings: Warnings,
}

impl Output {
    fn read(from: Option<impl AsyncRead + Send + Unpin + 'static>, is_heard: bool) -> Output {
        let kept = Arc::new(Mutex::new(Kept::default()));
        let shared = Arc::clone(&kept);
        let reader = tokio::spawn(async move {
            let Some(mut from) = from else { return };
            let mut buffer = [0; 4096];
            while let Ok(bytes @ 1..) = from.read(&mut buffer).await {
                if is_heard {
                    log_queue::write(&buffer[..bytes]);
                }
                let mut kept = shared.lock().unwrap_or_else(PoisonError::into_inner);
                kept.warnings.read(&buffer[..bytes]);
                kept.last.extend_from_slice(&buffer[..bytes]);
                let excess = kept.last.len().saturating_sub(OUTPUT_BYTES);
                kept.last.drain(..excess);
            }
        });
        Output { kept, reader }
    }

    async fn text(&mut self) -> String {
        // A cancelled call may have awaited the task already.
        if !self.reader.is_finished() {
            let _ = timeout(OUTPUT_TIME, &mut self.reader).await;
        }
        String::from_utf8_lossy(&self.kept().last).into_owned()
    }

    fn kept(&self) -> MutexGuard<'_, Kept> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// `headcount lead-hook`: runs a command, and ends it with its process group if the guard has died. Returns the exit
/// code.
pub(crate) fn run_command(command: &str) -> io::Result<u8> {
    let guard = getppid();
    std::thread::spawn(move || {
        let output = io::stderr();
        let mut events = [PollFd::new(&output, PollFlags::empty())];
        // Linux reports at once that the reader of a pipe has gone. macOS does not, so the parent is checked as well.
        while !matches!(poll(&mut events, Some(&PARENT_INTERVAL)), Ok(1..)) {
            let parent = getppid();
            if parent != guard || parent.is_some_and(Pid::is_init) {
                break;
            }
        }
        // It fails for no process.
        let _ = kill_current_process_group(Signal::KILL);
    });
    let mut shell = std::process::Command::new("sh");
    let status = shell.args(["-c", command]).stdin(Stdio::null()).status()?;
    let signal = std::os::unix::process::ExitStatusExt::signal(&status).unwrap_or(0);
    Ok(u8::try_from(status.code().unwrap_or(128 + signal)).unwrap_or(u8::MAX))
}
