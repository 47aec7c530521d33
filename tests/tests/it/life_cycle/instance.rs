//! One process of an example, and what its user sees of it.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Read;
use std::net::TcpStream;
use std::os::fd::OwnedFd;
use std::process::{Command, Stdio};

use headcount_tests::{Running, eventually, request};
use tempfile::NamedTempFile;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Example {
    Service,
    Workers,
    Rooms,
}

impl Example {
    pub(super) fn name(self) -> &'static str {
        match self {
            Example::Service => "service",
            Example::Workers => "workers",
            Example::Rooms => "rooms",
        }
    }

    /// The text that tells a user how to create the ticket.
    pub(super) fn recipe(self) -> &'static str {
        match self {
            Example::Service => "crates/node/examples/service.rs",
            Example::Workers => "crates/node/examples/workers.rs",
            Example::Rooms => "docs/sharding.md",
        }
    }
}

/// Dropping an instance kills it, and prints its log if the test has failed.
pub(super) struct Instance {
    pub(super) process: Running,
    kind: Example,
    name: &'static str,
    pub(super) http: String,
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
        command.args([name, &gossip, &http]).stderr(to_log());
        match kind {
            Example::Service => command.stdout(to_log()),
            Example::Workers => command.stdout(Stdio::piped()),
            // After a stall, the order of the tasks then decides what a request sees.
            Example::Rooms => command.stdout(to_log()).env("TOKIO_WORKER_THREADS", "1"),
        };
        let mut child = command.spawn().expect("it starts");
        let output = child.stdout.take().map(|pipe| File::from(OwnedFd::from(pipe)));
        Instance { process: Running(child), kind, name, http, log, output, unread: Vec::new() }
    }

    /// Waits for the sign by which the example tells a rolling deploy to go on.
    pub(super) fn await_ready(&self) {
        eventually(&format!("{} is ready", self.name), || {
            TcpStream::connect(&self.http).is_ok() && self.get("/ready").0 == 200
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

    /// Makes the example's own code fail. No input does that to `service` and `rooms`.
    pub(super) fn fail_own_task(&mut self) {
        if self.kind == Example::Workers {
            // The jobs panic when they print, for as long as the pipe has no reader.
            self.output = None;
            eventually("a job panics", || self.log().contains("panicked"));
            eventually("it shows", || self.get("/metrics").1.contains("{kind=\"jobs_failing\"} 1"));
            let pipe = File::open(format!("/proc/{}/fd/1", self.process.id()));
            self.output = Some(pipe.expect("the worker still runs"));
        }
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
