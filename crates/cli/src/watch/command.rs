//! Runs a command with a time limit.

use std::ffi::{OsStr, OsString};
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use rustix::fs::{Access, access};
use rustix::io::Errno;
use rustix::process::{WaitOptions, wait};
use tokio::io::AsyncWriteExt;
use tokio::time::timeout;

use super::log::say;
use crate::child::Child;
use crate::failure::Failure;
use crate::log_queue;

pub(super) struct Command {
    /// What the log calls it.
    name: String,
    program: PathBuf,
    arguments: Vec<OsString>,
    time_limit: Duration,
}

/// Kills the command when the time is up, and when the watcher stops.
struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        self.0.kill();
        if let Some(warning) = self.0.take_survivors().warning() {
            say(&warning);
        }
    }
}

impl Command {
    /// `None` if there are no words.
    ///
    /// # Errors
    /// The first word is not a program.
    pub(super) fn new(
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
        Ok(Some(Command { name, program, arguments: arguments.to_vec(), time_limit }))
    }

    /// The command line of `--validate`, which a shell runs.
    ///
    /// # Errors
    /// There is no shell.
    pub(super) fn validator(line: &OsStr, time_limit: Duration) -> Result<Command, Failure> {
        let (name, program) = ("--validate".to_owned(), PathBuf::from("sh"));
        if !can_run(&program) {
            return Err(Failure::input(name, "needs a shell; put sh on the PATH"));
        }
        Ok(Command { name, program, arguments: vec!["-c".into(), line.into()], time_limit })
    }

    fn start(&self, variables: &[(String, String)]) -> io::Result<Child> {
        let start = |command: &mut tokio::process::Command| {
            command.args(&self.arguments).envs(variables.iter().cloned()).stdin(Stdio::piped());
            Child::start(command, log_queue::write, log_queue::write)
        };
        match start(&mut tokio::process::Command::new(&self.program)) {
            // As with execvp(3), a file without `#!` is a shell script. The shell does not parse the arguments.
            Err(error) if Errno::from_io_error(&error) == Some(Errno::NOEXEC) => {
                let mut shell = tokio::process::Command::new("/bin/sh");
                start(shell.args(["-c", r#"exec "$0" "$@""#]).arg(&self.program))
            }
            started => started,
        }
    }

    /// Runs the command with these variables and this standard input. Its output goes to the log.
    pub(super) async fn run(
        &self,
        variables: Vec<(String, String)>,
        input: String,
    ) -> Result<(), String> {
        let (program, begun) = (&self.name, Instant::now());
        let child = self.start(&variables);
        let mut child = KillOnDrop(child.map_err(|it| format!("{program} cannot start: {it}"))?);
        let stdin = child.0.take_stdin();
        let writer = tokio::spawn(async move {
            if let Some(mut stdin) = stdin {
                // A command need not read its input.
                let _ = stdin.write_all(input.as_bytes()).await;
            }
        });
        let exit = timeout(self.time_limit, child.0.ended()).await;
        writer.abort();
        let failure = match exit {
            Ok(Ok(exit)) => exit.failure(),
            Ok(Err(error)) => Some(format!("failed: {error}")),
            Err(_) => {
                child.0.kill();
                // The next run must not begin while this one is still dying.
                let _ = timeout(self.time_limit, child.0.ended()).await;
                let limit = humantime::format_duration(self.time_limit);
                Some(format!("was killed after {limit} (--command-timeout)"))
            }
        };
        if let Some(failure) = failure {
            return Err(format!("{program} {failure}"));
        }
        say(&format!("{program} succeeded in {} ms", begun.elapsed().as_millis()));
        Ok(())
    }
}

/// Process 1 of a container inherits the daemons that commands leave behind. This must not be called while a command
/// runs, because it would take the command's exit status.
pub(super) fn reap_orphans() {
    while let Ok(Some(_)) = wait(WaitOptions::NOHANG) {}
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
