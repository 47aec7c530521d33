//! Runs the commands of `watch`, `subscribe` and `serve`, with a time limit.

pub(crate) mod log;
pub(crate) mod serf;

use std::ffi::{OsStr, OsString};
use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use rustix::fs::{Access, access};
use rustix::io::Errno;
use tokio::io::AsyncWriteExt;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::api::{KEYS_VARIABLE, TICKET_VARIABLE};
use crate::child::{Child, without_tickets};
use crate::failure::Failure;
use crate::{input, log_queue, output};
use log::say;

/// The upper limit of the durations in flags.
const DURATION_MAX: Duration = Duration::from_secs(24 * 3_600);

/// How long a killed command of `serve` counts towards the concurrency limit while it exits.
const EXIT_TIME: Duration = Duration::from_millis(100);

pub(crate) struct Command {
    /// What the log calls it.
    name: String,
    program: PathBuf,
    arguments: Vec<OsString>,
    time_limit: Duration,
    /// Gets the output that is not part of an answer.
    log: fn(&[u8]),
    merges_output: bool,
}

/// Kills the command when the time is up, and when this process stops.
struct Running {
    child: Child,
    /// An answer is unfinished for as long as a process holds the output, even if the command has
    /// exited.
    is_answering: bool,
    /// Writes the standard input.
    _writer: JoinSet<()>,
}

impl Drop for Running {
    fn drop(&mut self) {
        if self.is_answering {
            self.child.kill_all();
        } else {
            self.child.kill();
        }
        if let Some(warning) = self.child.take_survivors().warning() {
            say(&warning);
        }
    }
}

impl Command {
    /// `None` if there are no words.
    ///
    /// # Errors
    /// The first word is not a program.
    pub(crate) fn new(
        words: &[OsString],
        time_limit: Duration,
    ) -> Result<Option<Command>, Failure> {
        let Some((program, arguments)) = words.split_first() else { return Ok(None) };
        let program = PathBuf::from(program);
        if !can_run(&program) {
            let problem = "is not an executable file, nor a program on the PATH; give the program and \
                           each argument as separate words, or use `sh -c` for a command line";
            return Err(Failure::input(program.display(), problem));
        }
        let name = program.display().to_string();
        Ok(Some(Command {
            name,
            program,
            arguments: arguments.to_vec(),
            time_limit,
            log: log_queue::write_output,
            merges_output: false,
        }))
    }

    /// The command line of `--validate`, which a shell runs.
    ///
    /// # Errors
    /// There is no shell.
    pub(crate) fn validator(line: &OsStr, time_limit: Duration) -> Result<Command, Failure> {
        let name = "--validate".to_owned();
        let program = PathBuf::from("sh");
        if !can_run(&program) {
            return Err(Failure::input(name, "needs a shell; put sh on the PATH"));
        }
        Ok(Command {
            name,
            program,
            arguments: vec!["-c".into(), line.into()],
            time_limit,
            log: log_queue::write_output,
            merges_output: false,
        })
    }

    /// For a command that may print the bytes of other members: a terminal gets its output escaped.
    pub(crate) fn escaping_output(self) -> Command {
        let escaped: fn(&[u8]) = |bytes| log_queue::write_output(output::escaped(bytes).as_bytes());
        Command { log: if io::stderr().is_terminal() { escaped } else { self.log }, ..self }
    }

    /// Makes the standard error a part of the standard output.
    pub(crate) fn merging_output(self) -> Command {
        Command { merges_output: true, ..self }
    }

    fn start(
        &self,
        variables: &[(String, String)],
        input: Vec<u8>,
        on_stdout: impl FnMut(&[u8]) + Clone + Send + 'static,
    ) -> Result<Running, String> {
        let start = |command: &mut tokio::process::Command| {
            // The command may run as another user, or print its environment into an answer.
            command.env_remove(TICKET_VARIABLE).env_remove(KEYS_VARIABLE);
            command.args(&self.arguments).envs(variables.iter().cloned()).stdin(Stdio::piped());
            Child::start(command, on_stdout.clone(), self.log)
        };
        // The shell does not parse the arguments.
        let start_in_shell = |script: &str| {
            start(tokio::process::Command::new("/bin/sh").args(["-c", script]).arg(&self.program))
        };

        let started = match self.merges_output {
            // One pipe keeps the order of the two.
            true => start_in_shell(r#"exec "$0" "$@" 2>&1"#),
            false => match start(&mut tokio::process::Command::new(&self.program)) {
                // As with execvp(3), a file without `#!` is a shell script.
                Err(error) if Errno::from_io_error(&error) == Some(Errno::NOEXEC) => {
                    start_in_shell(r#"exec "$0" "$@""#)
                }
                started => started,
            },
        };
        let mut child = started.map_err(|error| format!("{} cannot start: {error}", self.name))?;

        let mut writer = JoinSet::new();
        if let Some(mut stdin) = child.take_stdin() {
            // A command need not read its input.
            writer.spawn(async move { drop(stdin.write_all(&input).await) });
        }
        Ok(Running { child, is_answering: false, _writer: writer })
    }

    /// Runs the command with these variables and this standard input. Its output goes to the log.
    pub(crate) async fn run(
        &self,
        variables: Vec<(String, String)>,
        input: impl Into<Vec<u8>>,
    ) -> Result<(), String> {
        let program = &self.name;
        let begun = Instant::now();
        let mut running = self.start(&variables, input.into(), without_tickets(self.log))?;
        let failure = match timeout(self.time_limit, running.child.ended()).await {
            Ok(Ok(exit)) => exit.failure(),
            Ok(Err(error)) => Some(format!("failed: {error}")),
            Err(_) => {
                running.child.kill();
                // The next run must not begin while this one is still dying.
                let _ = timeout(self.time_limit, running.child.ended()).await;
                Some(self.timed_out())
            }
        };
        if let Some(failure) = failure {
            return Err(format!("{program} {failure}"));
        }
        say(&format!("{program} succeeded in {} ms", begun.elapsed().as_millis()));
        Ok(())
    }

    /// Runs the command for a call that has `time_left`, and returns its standard output.
    pub(crate) async fn output(
        &self,
        variables: Vec<(String, String)>,
        input: Vec<u8>,
        time_left: Duration,
        bytes_max: usize,
    ) -> Result<Vec<u8>, String> {
        let (sender, mut chunks) = mpsc::unbounded_channel();
        let mut bytes_sent = 0;
        let mut running = self.start(&variables, input, move |chunk: &[u8]| {
            if bytes_sent <= bytes_max {
                bytes_sent += chunk.len();
                // Fails only if the run has ended.
                let _ = sender.send(chunk.to_vec());
            }
        })?;
        running.is_answering = true;

        let read = async {
            let mut output = Vec::new();
            while let Some(chunk) = chunks.recv().await {
                output.extend(chunk);
                if output.len() > bytes_max {
                    return Err(format!("printed more than {bytes_max} bytes"));
                }
            }
            running.is_answering = false;
            let exit = running.child.ended().await.map_err(|error| format!("failed: {error}"))?;
            Ok((output, exit))
        };

        let failure = match timeout(time_left.min(self.time_limit), read).await {
            Ok(Ok((output, exit))) => {
                let Some(failure) = exit.failure() else { return Ok(output) };
                let log = if self.merges_output { &exit.stdout } else { &exit.stderr };
                let cause = log.trim().lines().next_back().map(|line| format!(": {line}"));
                return Err(format!("{} {failure}{}", self.name, cause.unwrap_or_default()));
            }
            Ok(Err(failure)) => failure,
            Err(_) if self.time_limit <= time_left => self.timed_out(),
            Err(_) => {
                "was killed at the time limit of the call; use an event for a longer job".to_owned()
            }
        };

        running.child.kill_all();
        let _ = timeout(EXIT_TIME, running.child.ended()).await;
        Err(format!("{} {failure}", self.name))
    }

    fn timed_out(&self) -> String {
        let limit = humantime::format_duration(self.time_limit);
        format!("was killed after {limit} (--command-timeout)")
    }
}

/// Parses the duration in a flag.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    Some(input::duration(text)?)
        .filter(|duration| *duration <= DURATION_MAX)
        .ok_or_else(|| "is too long; write at most 24h".to_owned())
}

/// Parses `--command-timeout`.
pub(crate) fn time_limit(text: &str) -> Result<Duration, String> {
    Some(duration(text)?)
        .filter(|duration| !duration.is_zero())
        .ok_or_else(|| "leaves the command no time; write for example 30s".to_owned())
}

fn can_run(program: &Path) -> bool {
    let is_executable = |path: &Path| path.is_file() && access(path, Access::EXEC_OK).is_ok();
    if program.as_os_str().as_encoded_bytes().contains(&b'/') {
        return is_executable(program);
    }
    // Without the variable, the C library has a search path of its own.
    std::env::var_os("PATH").is_none_or(|folders| {
        std::env::split_paths(&folders).any(|folder| is_executable(&folder.join(program)))
    })
}
