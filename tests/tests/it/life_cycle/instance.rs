//! One process of an example, and what its user sees of it.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::fd::OwnedFd;
use std::process::{Command, Stdio};

use headcount_tests::{Running, eventually, request};
use tempfile::NamedTempFile;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Example {
    Service,
    Workers,
    Cache,
}

impl Example {
    pub(super) fn name(self) -> &'static str {
        match self {
            Example::Service => "service",
            Example::Workers => "workers",
            Example::Cache => "cache",
        }
    }

    /// The text that tells a user how to create the ticket.
    pub(super) fn recipe(self) -> &'static str {
        match self {
            Example::Service => "crates/node/examples/service.rs",
            Example::Workers => "docs/sharding.md",
            Example::Cache => "crates/node/examples/cache.rs",
        }
    }
}

/// Dropping an instance kills it, and prints its log if the test has failed.
pub(super) struct Instance {
    pub(super) process: Running,
    kind: Example,
    name: &'static str,
    http: String,
    log: NamedTempFile,
    /// The pipe of the standard output, unless that goes to the log.
    output: Option<File>,
    unread: Vec<u8>,
}

impl Instance {
    pub(super) fn start(
        kind: Example,
        mut command: Command,
        name: &'static str,
        ip: &str,
    ) -> Instance {
        let gossip = format!("{ip}:7946");
        let http = format!("{ip}:8080");
        let log = NamedTempFile::new().expect("a file");
        let to_log = || log.as_file().try_clone().expect("a handle");
        match kind {
            Example::Service => command.args([name, &gossip, &http]).stdout(to_log()),
            Example::Workers => command.args([name, &gossip, &http]).stdout(Stdio::piped()),
            // Each host is a zone.
            Example::Cache => command.args([name, name, &gossip]).stdout(Stdio::piped()),
        };
        let mut child = command.stdin(Stdio::piped()).stderr(to_log()).spawn().expect("it starts");
        let output = child.stdout.take().map(|pipe| File::from(OwnedFd::from(pipe)));
        Instance { process: Running(child), kind, name, http, log, output, unread: Vec::new() }
    }

    /// Waits for the sign by which the example tells a rolling deploy to go on.
    pub(super) fn await_ready(&mut self) {
        eventually(&format!("{} is ready", self.name), || match self.kind {
            Example::Service | Example::Workers => {
                TcpStream::connect(&self.http).is_ok() && self.get("/ready").0 == 200
            }
            Example::Cache => self.lines().iter().any(|line| line.ends_with("has its keys")),
        });
    }

    /// Sends a request to the service.
    pub(super) fn get(&self, path: &str) -> (u16, String) {
        request(&self.http, "GET", path, "")
    }

    /// Adds a job through a worker.
    pub(super) fn add_job(&self, key: &str) {
        eventually("the job is confirmed", || {
            request(&self.http, "PUT", &format!("/jobs/{key}"), "x").0 == 200
        });
    }

    /// The jobs of a worker that have taken a step since the last call.
    pub(super) fn jobs(&mut self) -> BTreeSet<String> {
        self.lines()
            .iter()
            .filter_map(|line| Some(line.split_once(": step ")?.0.to_owned()))
            .collect()
    }

    /// Types commands into the cache, and returns its answers.
    pub(super) fn ask(&mut self, commands: &[String]) -> Vec<String> {
        for command in commands {
            self.type_in(format!("{command}\n").as_bytes());
        }
        let mut answers = Vec::new();
        eventually(&format!("{} answers", self.name), || {
            answers.extend(self.lines());
            answers.len() >= commands.len()
        });
        answers
    }

    /// Makes the example's own code fail. Returns whether the process should then exit.
    pub(super) fn fail_own_task(&mut self) -> bool {
        match self.kind {
            // No input makes its work fail, so one of its own tests does that in virtual time.
            Example::Service => false,
            // The jobs panic when they print, for as long as the pipe has no reader.
            Example::Workers => {
                self.output = None;
                eventually("a job panics", || self.log().contains("panicked"));
                eventually("it shows", || {
                    self.get("/metrics").1.contains("{kind=\"jobs_failing\"} 1")
                });
                let pipe = File::open(format!("/proc/{}/fd/1", self.process.id()));
                self.output = Some(pipe.expect("the worker still runs"));
                false
            }
            Example::Cache => {
                self.type_in(b"no UTF-8: \xff\n");
                true
            }
        }
    }

    fn type_in(&mut self, bytes: &[u8]) {
        self.process.0.stdin.as_mut().expect("piped").write_all(bytes).expect("it reads");
    }

    /// The complete lines of output since the last call.
    fn lines(&mut self) -> Vec<String> {
        let pipe = self.output.as_mut().expect("piped");
        let waiting_bytes = rustix::io::ioctl_fionread(&*pipe).expect("a pipe");
        pipe.take(waiting_bytes).read_to_end(&mut self.unread).expect("its output");
        let end = self.unread.iter().rposition(|byte| *byte == b'\n').map_or(0, |last| last + 1);
        let text = String::from_utf8(self.unread.drain(..end).collect()).expect("text");
        text.lines().map(str::to_owned).collect()
    }

    fn log(&self) -> String {
        fs::read_to_string(self.log.path()).unwrap_or_default()
    }
}

impl Drop for Instance {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("log of {}:\n{}", self.name, self.log());
        }
    }
}
