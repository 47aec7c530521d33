//! Helpers that start the program and send requests to it.

use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::FileExt;
use std::process::{Child, Command, Stdio};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use serde_json::Value;
use xxhash_rust::xxh3::xxh3_128;

use crate::parallel::await_turn;
pub(crate) use crate::parallel::cluster_name;
pub(crate) use crate::process::{runs, signal, signal_all};

/// Deadline for everything. Far longer than any test needs, so that only a hang exceeds it.
pub(crate) const HANG_TIMEOUT: Duration = Duration::from_secs(300);

/// The exit code and the output of a finished program.
pub(crate) struct Finished {
    pub(crate) code: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl Finished {
    /// Parses the standard output as one JSON document.
    pub(crate) fn json(&self) -> Value {
        let Finished { stdout, stderr, .. } = self;
        serde_json::from_str(stdout).unwrap_or_else(|error| panic!("{error}: {stdout}\n{stderr}"))
    }
}

/// Runs the program until it exits.
pub(crate) fn headcount(args: &[&str]) -> Finished {
    headcount_with(&[], args)
}

/// Runs the program with these environment variables until it exits.
pub(crate) fn headcount_with(variables: &[(&str, &str)], args: &[&str]) -> Finished {
    let mut child = spawn(variables, args);
    let stdout = read_all(child.0.stdout.take().expect("piped"));
    finish(child, || stdout.join().expect("it reads to the end"))
}

/// Asserts that the program refuses `args`: exit code 2, an empty standard output, and every hint
/// in the error message.
pub(crate) fn assert_refused(args: &[&str], hints: &[&str]) {
    let ended = headcount(args);
    assert_eq!(ended.code, Some(2), "{args:?}: {}", ended.stderr);
    assert_eq!(ended.stdout, "", "{args:?}");
    for hint in hints {
        assert!(ended.stderr.contains(hint), "{args:?} should say {hint:?}: {}", ended.stderr);
    }
}

/// Runs the program with a closed standard output until it exits.
pub(crate) fn headcount_without_reader(args: &[&str]) -> Finished {
    let mut child = spawn(&[], args);
    drop(child.0.stdout.take());
    finish(child, String::new)
}

/// The program, without the options in the environment of the tests.
pub(crate) fn program() -> Command {
    await_turn();
    let mut command = Command::new(env!("CARGO_BIN_EXE_headcount"));
    let variables = std::env::vars_os().map(|(name, _)| name);
    for name in variables.filter(|name| name.to_string_lossy().starts_with("HEADCOUNT_")) {
        command.env_remove(name);
    }
    command
}

pub(crate) fn spawn(variables: &[(&str, &str)], args: &[&str]) -> Running {
    let mut command = program();
    command.args(args).env_remove("RUST_LOG").stdin(Stdio::null());
    command.envs(variables.iter().copied());
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    Running(command.spawn().expect("the program is built"))
}

fn finish(mut child: Running, stdout: impl FnOnce() -> String) -> Finished {
    let stderr = read_all(child.0.stderr.take().expect("piped"));
    let code = child.wait();
    Finished { code, stdout: stdout(), stderr: stderr.join().expect("it reads to the end") }
}

fn read_all(mut from: impl Read + Send + 'static) -> JoinHandle<String> {
    thread::spawn(move || {
        let mut text = String::new();
        from.read_to_string(&mut text).expect("text");
        text
    })
}

/// A process that is killed when its test ends.
pub(crate) struct Running(pub(crate) Child);

impl Running {
    pub(crate) fn id(&self) -> u32 {
        self.0.id()
    }

    /// Waits until the process writes a line with this text to its standard error.
    pub(crate) fn says(&mut self, text: &str) {
        let stderr = self.0.stderr.as_mut().expect("piped");
        let (begun, mut said) = (Instant::now(), Vec::new());
        while !(said.ends_with(b"\n") && String::from_utf8_lossy(&said).contains(text)) {
            let left = HANG_TIMEOUT.saturating_sub(begun.elapsed());
            let timeout = Timespec::try_from(left).expect("a short time");
            let wait = || poll(&mut [PollFd::new(stderr, PollFlags::IN)], Some(&timeout));
            let is_ready = !left.is_zero() && rustix::io::retry_on_intr(wait) == Ok(1);
            // Byte by byte, because a buffer would take lines away from the next call.
            let mut byte = [0];
            assert!(
                is_ready && stderr.read_exact(&mut byte).is_ok(),
                "the process did not say {text:?}, but:\n{}",
                String::from_utf8_lossy(&said)
            );
            said.extend(byte);
        }
    }

    /// Kills the process alone, and waits for its exit. Until then, it holds its locks and ports.
    pub(crate) fn kill(&mut self) {
        self.0.kill().expect("it runs");
        self.wait();
    }

    /// Waits until the process exits and returns the exit code.
    pub(crate) fn wait(&mut self) -> Option<i32> {
        let begun = Instant::now();
        loop {
            if let Some(status) = self.0.try_wait().expect("a child") {
                return status.code();
            }
            assert!(begun.elapsed() < HANG_TIMEOUT, "the program hangs");
            thread::sleep(Duration::from_millis(10));
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // Fails if the process has already exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Where `lead` may store the lease and the pause of group `g` for the agent at this address.
pub(crate) fn lead_files(http: &str) -> [String; 3] {
    let key = xxh3_128(format!("{http}\ng").as_bytes());
    let user = rustix::process::geteuid().as_raw();
    ["/dev/shm", "/tmp", "/var/tmp"].map(|it| format!("{it}/headcount-lead-{key:032x}-{user}"))
}

/// A running `headcount agent`.
pub(crate) struct Agent {
    pub(crate) process: Running,
    log: Log,
    pub(crate) gossip: String,
    pub(crate) http: String,
    pub(crate) observe: Option<String>,
    pub(crate) socket: Option<String>,
}

impl Agent {
    /// Starts an agent on free loopback ports, in the test's cluster, and waits until it listens.
    pub(crate) fn start(name: &str, more: &[&str]) -> Agent {
        Agent::start_with(&[], name, more)
    }

    /// Starts an agent with these environment variables.
    pub(crate) fn start_with(variables: &[(&str, &str)], name: &str, more: &[&str]) -> Agent {
        let log = Log::new(name);
        let stderr = log.file.try_clone().expect("a file");
        let variables = [&[("RUST_LOG", "info")], variables].concat();
        Agent::start_logging_to(stderr.into(), log, &variables, name, more)
    }

    /// Starts an agent that logs to `stderr` with this `RUST_LOG` filter.
    pub(crate) fn start_logging(stderr: Stdio, filter: &str, name: &str, more: &[&str]) -> Agent {
        Agent::start_logging_to(stderr, Log::new(name), &[("RUST_LOG", filter)], name, more)
    }

    fn start_logging_to(
        stderr: Stdio,
        log: Log,
        variables: &[(&str, &str)],
        name: &str,
        more: &[&str],
    ) -> Agent {
        let defaults =
            [["--bind", "127.0.0.1:0"], ["--http", "127.0.0.1:0"], ["--period", "100ms"]];
        let mut command = program();
        if !more.contains(&"--period") {
            // The longest that the period allows, so that a busy host makes no live member fail.
            command.env("HEADCOUNT_DETECTION_TIME", "3s");
        }
        // A ticket has a cluster name, and a key that keeps other tests out.
        if !more.contains(&"--ticket-file") && variables.iter().all(|it| it.0 != "HEADCOUNT_TICKET")
        {
            command.env("HEADCOUNT_CLUSTER", cluster_name());
        }
        let child = command
            .args(["agent", "--name", name])
            .args(defaults.into_iter().filter(|[flag, _]| !more.contains(flag)).flatten())
            .args(more)
            .envs(variables.iter().copied())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(stderr)
            .spawn()
            .expect("the program is built");
        let mut process = Running(child);
        let stdout = process.0.stdout.take().expect("piped");
        let (sender, lines) = std::sync::mpsc::channel();
        thread::spawn(move || sender.send(BufReader::new(stdout).lines().next()));
        let line = lines.recv_timeout(Duration::from_secs(90)).expect("the agent starts in time");
        let line = line.expect("a line").expect("text");
        let fields = line.trim().strip_prefix("listening ").expect("the first line").split(' ');
        let value = |key: &str| fields.clone().find_map(|field| field.strip_prefix(key));
        assert_eq!(value("name="), Some(name));
        let address = |key: &str| value(key).expect("its key").to_owned();
        let (gossip, http) = (address("gossip="), address("http="));
        let observe = value("observe=").map(str::to_owned);
        let socket = value("socket=").map(str::to_owned);
        if !more.contains(&"--http") {
            // An earlier test with the same port may have left a lease or a pause behind.
            for file in lead_files(&http) {
                let _ = std::fs::remove_file(file);
            }
        }
        Agent { process, log, gossip, http, observe, socket }
    }

    /// What the agent has logged so far.
    pub(crate) fn log(&self) -> String {
        self.log.read()
    }

    /// Kills the process, so that it cannot leave the cluster.
    pub(crate) fn kill(mut self) {
        self.process.kill();
    }

    /// Sends a signal by name, such as `TERM`.
    pub(crate) fn signal(&self, name: &str) {
        assert!(signal(name, self.process.id()));
    }

    /// The view that `headcount members --json` prints.
    pub(crate) fn view(&self) -> Value {
        let ended = headcount(&["members", "--agent", &self.http, "--json"]);
        // Exit code 1: the agent's view cannot be trusted.
        assert!(matches!(ended.code, Some(0 | 1)), "{}", ended.stderr);
        ended.json()
    }

    /// Name, status and address of each member in the agent's view.
    pub(crate) fn members(&self) -> Vec<(String, String, String)> {
        let view = self.view();
        let text = |member: &Value, key: &str| member[key].as_str().expect(key).to_owned();
        let members = view["members"].as_array().expect("a list");
        members.iter().map(|m| (text(m, "name"), text(m, "status"), text(m, "address"))).collect()
    }

    /// Sends an HTTP request with an extra header. Returns the status and the body.
    pub(crate) fn request(&self, method: &str, path: &str, header: &str) -> (u16, String) {
        self.request_with_host(&self.http, method, path, header)
    }

    /// Sends an HTTP request with a body.
    pub(crate) fn send(&self, method: &str, path: &str, body: &str) -> (u16, String) {
        let (status, _, body) = self.exchange(&self.http, method, path, "", body);
        (status, body)
    }

    /// Sends an HTTP request with `host` in the `Host` header.
    pub(crate) fn request_with_host(
        &self,
        host: &str,
        method: &str,
        path: &str,
        header: &str,
    ) -> (u16, String) {
        let (status, _, body) = self.exchange(host, method, path, header, "");
        (status, body)
    }

    /// Sends an HTTP request. Returns the status, the headers and the body.
    pub(crate) fn exchange(
        &self,
        host: &str,
        method: &str,
        path: &str,
        header: &str,
        body: &str,
    ) -> (u16, String, String) {
        exchange(&self.http, host, method, path, header, body)
    }
}

/// Sends an HTTP request to `address`. Returns the status, the headers and the body.
pub(crate) fn exchange(
    address: &str,
    host: &str,
    method: &str,
    path: &str,
    header: &str,
    body: &str,
) -> (u16, String, String) {
    let address: SocketAddr = address.parse().expect("an address");
    let mut stream = TcpStream::connect(address).expect("it listens");
    stream.set_read_timeout(Some(HANG_TIMEOUT)).expect("not zero");
    let head = format!("{method} {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n");
    let length = body.len();
    write!(stream, "{head}{header}Content-Length: {length}\r\n\r\n{body}").expect("it reads");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("text");
    let status = answer.split(' ').nth(1).and_then(|code| code.parse().ok());
    let (head, body) = answer.split_once("\r\n\r\n").expect("a body");
    (status.expect("a status"), head.to_owned(), body.to_owned())
}

/// The log of an agent. Printed if its test fails.
struct Log {
    name: String,
    file: File,
}

impl Log {
    fn new(name: &str) -> Log {
        Log { name: name.to_owned(), file: tempfile::tempfile().expect("a file") }
    }

    /// Reads the file from its beginning. Its position stays, because the agent writes there.
    fn read(&self) -> String {
        let length = self.file.metadata().expect("a file").len();
        let mut text = vec![0; usize::try_from(length).expect("a short log")];
        self.file.read_exact_at(&mut text, 0).expect("it only grows");
        String::from_utf8(text).expect("text")
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        if thread::panicking() {
            eprintln!("log of {}:\n{}", self.name, self.read());
        }
    }
}

/// Waits until `done`. Panics with `what` if this takes too long.
pub(crate) fn eventually(what: &str, mut done: impl FnMut() -> bool) {
    await_turn();
    let begun = Instant::now();
    while !done() {
        assert!(begun.elapsed() < HANG_TIMEOUT, "timed out waiting for: {what}");
        thread::sleep(Duration::from_millis(50));
    }
}

/// The fields of a view as JSON, sorted. Without `census`, which is only there on request.
pub(crate) const VIEW_FIELDS: [&str; 13] = [
    "agree",
    "cluster",
    "contacts",
    "differing_at_most",
    "failed_lately",
    "joined",
    "live",
    "members",
    "node",
    "of",
    "problems",
    "view_id",
    "window_s",
];

/// The keys of a JSON object, sorted.
pub(crate) fn keys(object: &Value) -> Vec<&str> {
    let mut keys: Vec<&str> =
        object.as_object().expect("an object").keys().map(String::as_str).collect();
    keys.sort_unstable();
    keys
}
