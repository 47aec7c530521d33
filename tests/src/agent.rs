//! A `headcount agent` process.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, SystemTime};

use serde_json::Value;
use tempfile::NamedTempFile;

use crate::eventually;
use crate::http::request;
use crate::parallel::cluster_name;
use crate::process::signal;
use crate::program::program;
use crate::usage::Usage;

/// An agent prints its addresses within this time, even on a busy machine.
const START_TIME: Duration = Duration::from_secs(90);

/// A running agent on loopback. Dropping it kills the process without a leave, and prints its log
/// if the test failed.
#[derive(Debug)]
pub struct Agent {
    child: Child,
    name: String,
    log: NamedTempFile,
    /// Gossip address.
    pub gossip: String,
    /// HTTP address, or `off`.
    pub http: String,
    /// Path of the unix socket.
    pub socket: Option<String>,
}

impl Agent {
    /// Starts an agent on free loopback ports, with a short protocol period and the longest detection time for it.
    pub fn start(name: &str, seeds: &[&str]) -> Agent {
        Agent::start_with(name, seeds, &["--period", "200ms", "--detection-time", "6s"])
    }

    /// Starts an agent with additional flags. They replace the defaults: the test's [`cluster_name`]
    /// and free loopback ports.
    pub fn start_with(name: &str, seeds: &[&str], flags: &[&str]) -> Agent {
        let mut command = Command::new(program());
        command.args(["agent", "--name", name]);
        let defaults =
            [("--bind", "127.0.0.1:0"), ("--http", "127.0.0.1:0"), ("--cluster", &cluster_name())];
        for (flag, value) in defaults {
            if !flags.contains(&flag) {
                command.args([flag, value]);
            }
        }
        command.args(flags);
        for seed in seeds {
            command.args(["--seed", seed]);
        }
        Agent::spawn(name, command)
    }

    /// Starts an agent with this command, and waits until it prints its addresses.
    pub fn spawn(name: &str, mut command: Command) -> Agent {
        // The agent would report the settings of the tests, such as HEADCOUNT_THOROUGH, as a problem.
        for (name, _) in std::env::vars_os() {
            let is_meant = command.get_envs().any(|(set, _)| set == name);
            if name.to_string_lossy().starts_with("HEADCOUNT_") && !is_meant {
                command.env_remove(name);
            }
        }
        let log = NamedTempFile::new().expect("a file for the log");
        command.stdout(Stdio::piped()).stderr(log.reopen().expect("the log's file"));
        let mut child = command.spawn().expect("the program runs");
        let stdout = child.stdout.take().expect("piped");
        // Created first, so that its log is printed if it does not start.
        let mut agent = Agent {
            child,
            name: name.to_owned(),
            log,
            gossip: String::new(),
            http: String::new(),
            socket: None,
        };
        let (sender, lines) = mpsc::channel();
        thread::spawn(move || sender.send(BufReader::new(stdout).lines().next()));
        let line = lines.recv_timeout(START_TIME).ok().flatten().and_then(Result::ok);
        let line = line.expect("the agent prints its addresses");
        let field = |key: &str| {
            let mut words = line.split_whitespace();
            words.find_map(|word| word.strip_prefix(key)?.strip_prefix('=')).map(str::to_owned)
        };
        let address = |key| field(key).unwrap_or_else(|| panic!("no {key} in {line:?}"));
        (agent.gossip, agent.http, agent.socket) =
            (address("gossip"), address("http"), field("socket"));
        agent
    }

    /// Kills the process, so that it cannot leave the cluster.
    pub fn kill(mut self) {
        self.stop();
    }

    /// Sends a signal by name, such as `STOP` or `CONT`. Waits until a `STOP` has taken effect.
    pub fn signal(&self, name: &str) {
        assert!(signal(name, self.child.id()), "no signal to {}", self.name);
    }

    /// The current resource usage of the process.
    pub fn usage(&self) -> Usage {
        Usage::of(self.child.id())
    }

    /// Waits until the process ends by itself.
    pub fn wait(&mut self) -> ExitStatus {
        let mut status = None;
        eventually(&format!("{} ends", self.name), || {
            status = self.child.try_wait().expect("a child of this process");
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

    /// The address of the HTTP API, for `--agent`: the port, or the socket if there is no port.
    pub fn api(&self) -> String {
        match &self.socket {
            Some(path) if self.http == "off" => format!("unix:{path}"),
            _ => self.http.clone(),
        }
    }

    /// What `headcount COMMAND --json` prints about this agent. `None` if it does not answer.
    pub fn json(&self, command: &str) -> Option<Value> {
        let mut headcount = Command::new(program());
        headcount.args([command, "--json", "--agent", &self.api()]);
        let output = headcount.output().expect("the program runs");
        output.status.success().then(|| serde_json::from_slice(&output.stdout).expect("valid JSON"))
    }

    /// The JSON document at this path of the HTTP API.
    pub fn get(&self, path: &str) -> Value {
        let (status, text) = request(&self.api(), "GET", path, "");
        assert_eq!(status, 200, "{}: {path}: {text}", self.name);
        serde_json::from_str(&text).expect("valid JSON")
    }

    /// The value of the metric `headcount_NAME_total`.
    pub fn counter(&self, name: &str) -> usize {
        let (metrics, name) =
            (request(&self.api(), "GET", "/metrics", "").1, format!("headcount_{name}_total "));
        metrics.lines().find_map(|line| line.strip_prefix(&name)?.parse().ok()).expect("a counter")
    }

    /// Waits until each agent has sent this many further probes. An agent sends about one per period.
    pub fn await_probes(agents: &[Agent], count: usize) {
        let goals: Vec<usize> = agents.iter().map(|it| it.counter("probes") + count).collect();
        eventually("the agents have probed", || {
            agents.iter().zip(&goals).all(|(agent, goal)| agent.counter("probes") >= *goal)
        });
    }

    /// Creates or renews a session with this JSON body.
    pub fn put_session(&self, id: &str, body: &Value) {
        let path = format!("/v1/sessions/{id}");
        let (status, text) = request(&self.api(), "PUT", &path, &body.to_string());
        assert!((200..300).contains(&status), "{}: {status} {text}", self.name);
    }

    /// The members in the agent's view, each as `(name, status, address)`, sorted by name.
    pub fn members(&self) -> Vec<(String, String, String)> {
        let view = self.json("members");
        let list = view.as_ref().and_then(|view| view["members"].as_array());
        let text = |member: &Value, key: &str| member[key].as_str().unwrap_or_default().to_owned();
        list.into_iter()
            .flatten()
            .map(|m| (text(m, "name"), text(m, "status"), text(m, "address")))
            .collect()
    }

    fn stop(&mut self) {
        // Both fail only if the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    fn print_log(&self) {
        eprintln!("log of {}:\n{}", self.name, self.log());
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
        self.stop();
        if std::thread::panicking() {
            self.print_log();
        }
    }
}
