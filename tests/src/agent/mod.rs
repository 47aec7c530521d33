//! A `headcount agent` process.

mod queries;
mod start;

use std::process::ExitStatus;
use std::time::SystemTime;

use tempfile::NamedTempFile;

pub use start::lead_files;

use crate::eventually;
use crate::process::signal;
use crate::running::Running;
use crate::usage::Usage;

/// A running agent. Dropping it kills the process without a leave, and prints its log if the test
/// failed.
#[derive(Debug)]
pub struct Agent {
    /// The process.
    pub process: Running,
    name: String,
    log: NamedTempFile,
    /// Gossip address.
    pub gossip: String,
    /// HTTP address, or `off`.
    pub http: String,
    /// Address of the read-only HTTP API.
    pub observe: Option<String>,
    /// Path of the unix socket.
    pub socket: Option<String>,
}

impl Agent {
    /// Kills the process, so that it cannot leave the cluster.
    pub fn kill(mut self) {
        self.process.kill();
    }

    /// Sends a signal by name, such as `STOP` or `CONT`. Waits until a `STOP` has taken effect.
    pub fn signal(&self, name: &str) {
        assert!(signal(name, self.process.id()), "no signal to {}", self.name);
    }

    /// The current resource usage of the process.
    pub fn usage(&self) -> Usage {
        Usage::of(self.process.id())
    }

    /// Waits until the process ends by itself.
    pub fn wait(&mut self) -> ExitStatus {
        let mut status = None;
        eventually(&format!("{} ends", self.name), || {
            status = self.process.0.try_wait().expect("a child of this process");
            status.is_some()
        });
        status.expect("it has ended")
    }

    /// The log so far.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.log.path()).unwrap_or_default()
    }

    /// The membership events in the agent's log, each as `(time, event, member)`.
    pub fn events(&self) -> Vec<(SystemTime, String, String)> {
        self.log().lines().filter_map(parse_event).collect()
    }
}

/// Parses a line of the log, if it is a membership event.
fn parse_event(line: &str) -> Option<(SystemTime, String, String)> {
    let at = humantime::parse_rfc3339(line.split_whitespace().next()?).ok()?;
    let field = |key: &str| {
        let value = line.split_whitespace().find_map(|word| word.strip_prefix(key))?;
        Some(value.trim_matches('"').to_owned())
    };
    Some((at, field("event=")?, field("member=")?))
}

impl Drop for Agent {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("log of {}:\n{}", self.name, self.log());
        }
    }
}
