//! `--seed-command`: a shell command that prints seeds.
//!
//! If a successful command has started a daemon, the agent leaves that daemon running.

use std::io;
use std::mem::DropGuard;
use std::pin::pin;
use std::process::Stdio;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use headcount::discovery::{Discovery, Schedule};
use headcount::internal::text;
use tokio::process::Command;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tracing::{Level, event};

use crate::child::{Child, Killer};

const SHELL: &str = "/bin/sh";

const TIME_LIMIT: Duration = Duration::from_secs(60);

/// The pause between runs while the node has no peer, and after the seeds have changed.
const PAUSE_MIN: Duration = Duration::from_secs(3);

/// Cloud APIs limit the requests of a whole account, and every member of a fleet runs the command.
const PAUSE_MAX: Duration = Duration::from_secs(300);

/// The output is read for this time after the exit. A process that the command leaves behind keeps
/// the pipe open.
const OUTPUT_TIME: Duration = Duration::from_secs(1);

const OUTPUT_BYTES_MAX: usize = 1024 * 1024;

/// The command inherits no variable that begins with one of these. They hold secrets or the paths
/// of secrets, or would let the command report to systemd in place of the agent.
const HIDDEN_VARIABLES: [&str; 4] =
    ["HEADCOUNT_TICKET", "HEADCOUNT_KEY", "HEADCOUNT_CHECK", "NOTIFY_SOCKET"];

/// A source of seeds that runs a command line.
#[derive(Clone, Debug)]
pub(super) struct SeedCommand {
    line: String,
    /// Kills the current run.
    killer: Arc<Mutex<Killer>>,
}

impl SeedCommand {
    pub(super) fn new(line: &str) -> SeedCommand {
        SeedCommand { line: line.to_owned(), killer: Arc::default() }
    }

    /// A guard that kills the current run, with all processes that it has started. The agent holds
    /// the guard, because its process may exit before the node's tasks are dropped.
    pub(super) fn kill_on_drop(&self) -> impl Drop {
        DropGuard::new(self, |command| kill(&command.killer()))
    }

    fn killer(&self) -> MutexGuard<'_, Killer> {
        self.killer.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn command(&self) -> Command {
        let mut command = Command::new(SHELL);
        command.args(["-c", &self.line]).stdin(Stdio::null());
        for (name, _) in std::env::vars_os() {
            if HIDDEN_VARIABLES.iter().any(|hidden| name.to_string_lossy().starts_with(hidden)) {
                command.env_remove(name);
            }
        }
        command
    }

    /// Runs the command once. The error continues a sentence about the command.
    async fn run(&self) -> Result<Vec<String>, String> {
        let (sender, mut chunks) = mpsc::unbounded_channel();
        let mut bytes_sent = 0;
        let on_stdout = move |chunk: &[u8]| {
            if bytes_sent <= OUTPUT_BYTES_MAX {
                bytes_sent += chunk.len();
                // Fails only if the run has ended.
                let _ = sender.send(chunk.to_vec());
            }
        };
        let mut child = Child::start(&mut self.command(), on_stdout, |_| {})
            .map_err(|error| format!("cannot start, because {SHELL} does not run: {error}"))?;
        *self.killer() = child.killer();
        let _guard = DropGuard::new(child.killer(), kill_in_background);

        let mut output = Vec::new();
        let exit = {
            let mut reading = pin!(read_all(&mut chunks, &mut output));
            tokio::select! {
                read = &mut reading => {
                    read?;
                    child.ended().await
                }
                exit = child.ended() => {
                    timeout(OUTPUT_TIME, reading).await.unwrap_or(Ok(()))?;
                    exit
                }
            }
        };
        let exit = exit.map_err(|error| format!("failed: {error}"))?;

        // The node reports an item that is no address, and uses the others.
        let output = text::decode_lossy(&output);
        let seeds: Vec<String> = text::items(&output).map(str::to_owned).collect();
        let failure = match exit.failure() {
            Some(failure) => failure,
            None if seeds.is_empty() => "printed no seeds".to_owned(),
            None if seeds.iter().all(|seed| seed.contains(['\0', char::REPLACEMENT_CHARACTER])) => {
                "printed no UTF-8 text; convert its output, for example with iconv".to_owned()
            }
            None => {
                // Like a finished hook, the command may leave a daemon running, such as a tunnel.
                child.killer().disarm();
                return Ok(seeds);
            }
        };

        // A pipeline succeeds although its first program fails, so an empty answer may have a cause
        // too.
        match exit.stderr.trim().lines().next_back() {
            Some(cause) => Err(format!("{failure} ({})", text::escape_controls(cause))),
            None => Err(failure),
        }
    }
}

async fn read_all(
    chunks: &mut mpsc::UnboundedReceiver<Vec<u8>>,
    output: &mut Vec<u8>,
) -> Result<(), String> {
    while let Some(chunk) = chunks.recv().await {
        output.extend(chunk);
        if output.len() > OUTPUT_BYTES_MAX {
            return Err(format!("printed more than {} KiB", OUTPUT_BYTES_MAX / 1024));
        }
    }
    Ok(())
}

impl Discovery for SeedCommand {
    async fn find(&self) -> io::Result<Vec<String>> {
        let killed = |_| Err(format!("was killed after {} s", TIME_LIMIT.as_secs()));
        let found = timeout(TIME_LIMIT, self.run()).await.unwrap_or_else(killed);
        found.map_err(|failure| io::Error::other(format!("--seed-command {failure}")))
    }

    fn schedule(&self) -> Schedule {
        // The time limit of `find` comes first, because its error names the option.
        Schedule::every(PAUSE_MIN).with_backoff(PAUSE_MAX).in_background(TIME_LIMIT * 2)
    }
}

/// Kills a run from another thread, because the search for its processes must not stall the node.
fn kill_in_background(killer: Killer) {
    let for_thread = killer.clone();
    if std::thread::Builder::new().spawn(move || kill(&for_thread)).is_err() {
        kill(&killer);
    }
}

fn kill(killer: &Killer) {
    if let Some(warning) = killer.kill().warning() {
        // This concerns one run. A command that keeps hanging is reported as the problem
        // `seed_source`.
        event!(Level::WARN, "--seed-command: {warning}");
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;
    use tokio::net::unix::pipe;

    use super::*;

    async fn find(line: &str) -> Result<Vec<String>, String> {
        SeedCommand::new(line).find().await.map_err(|error| error.to_string())
    }

    #[tokio::test]
    async fn the_whole_output_is_read_like_a_seed_file() {
        let seeds = find("printf 'a:1\\tb, c # none\\n'; cat; echo noise >&2").await;
        assert_eq!(seeds.expect("seeds"), ["a:1", "b", "c"]);
        let many = find("yes 10.0.0.1 | head -n 50000").await.expect("seeds");
        assert_eq!(many, vec!["10.0.0.1"; 50_000]);
        for line in [
            r"printf '\357\273\277a\r\n'",
            r"printf '\377\376a\0'",
            r"printf '# gr\366\337te\na # caf\351\n'",
            "while sleep 1 && echo; do :; done & echo a",
        ] {
            assert_eq!(find(line).await.expect(line), ["a"]);
        }
    }

    #[tokio::test]
    async fn a_failure_names_the_option_and_the_cause() {
        for (line, cause) in [
            ("echo a; printf 'one\\ndenied\\n\\n' >&2; exit 3", "exit status 3 (denied)"),
            ("no-such-program", "exit status 127 ("),
            ("no-such-program | cat", "printed no seeds ("),
            ("echo '# none'", "printed no seeds"),
            (r"printf 'a\0\n\0'", "printed no UTF-8 text; convert"),
            (r"printf 'caf\351'", "printed no UTF-8 text; convert"),
            ("yes", "printed more than 1024 KiB"),
        ] {
            let error = find(line).await.expect_err(line);
            assert!(error.starts_with("--seed-command ") && error.contains(cause), "{error}");
        }
    }

    #[tokio::test]
    async fn a_command_that_hangs_is_killed_with_its_children() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("pipe");
        let made = Command::new("mkfifo").arg(&path).status().await;
        assert!(made.expect("mkfifo runs").success());
        let mut pipe = pipe::OpenOptions::new().open_receiver(&path).expect("a pipe");
        let line = format!("{{ echo >&3; sleep 3600; }} 3>'{}' & wait", path.display());
        let run = tokio::spawn(async move { find(&line).await });
        pipe.read_u8().await.expect("the child has started");
        tokio::time::pause();
        assert_eq!(
            run.await.expect("no panic").expect_err("it hangs"),
            "--seed-command was killed after 60 s"
        );
        tokio::time::resume();
        let closed = timeout(TIME_LIMIT, pipe.read(&mut [0])).await;
        assert_eq!(closed.expect("the child has ended").expect("a pipe"), 0);
    }

    #[tokio::test]
    async fn a_command_that_has_succeeded_keeps_its_daemon() {
        let folder = tempfile::tempdir().expect("a folder");
        let daemon = "until [ -e question ]; do sleep 0.1; echo >&2; done; : >answer";
        let command = SeedCommand::new(&format!(
            "cd '{}'; ({daemon}) >/dev/null & echo a",
            folder.path().display()
        ));
        assert_eq!(command.find().await.expect("seeds"), ["a"]);
        // The guard also waits for a kill in the background.
        drop(command.kill_on_drop());
        std::fs::write(folder.path().join("question"), "").expect("it is written");
        let answer = async {
            while !folder.path().join("answer").exists() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        timeout(TIME_LIMIT, answer).await.expect("the daemon runs");
    }
}
