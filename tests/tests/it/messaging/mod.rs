//! Events and queries through real agents: `publish`, `subscribe`, `serve` and `call`.

mod access;
mod embedded;
mod events;
mod lifecycle;
#[cfg(feature = "system-tests")]
mod networks;
mod queries;
#[cfg(feature = "system-tests")]
mod scripts;

use std::fs::{self, File};
use std::io::{Seek, Write};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use headcount::Node;
use headcount_tests::{Agent, cluster_name, eventually, program, runs};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;
use tokio::runtime::Runtime;

/// Not UTF-8, with a null byte and with escape sequences for a terminal.
const BINARY: &[u8] = b"\xff\x00\x1b[2J\xc2\x9b";

/// The working directory of an encrypted cluster, with its key and its sockets.
struct Site(TempDir);

/// A process that is killed when its test ends.
struct Running(Child);

struct Finished {
    code: Option<i32>,
    stdout: String,
    stderr: String,
}

impl Site {
    fn new() -> Site {
        let site = Site(tempfile::tempdir().expect("a folder"));
        let key = Command::new(program()).arg("keygen").output().expect("the program runs");
        site.write("keys", key.stdout);
        site
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Empty if the file does not exist.
    fn read(&self, name: &str) -> String {
        String::from_utf8_lossy_owned(fs::read(self.path(name)).unwrap_or_default())
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::write(self.path(name), content).expect("a file");
    }

    fn wait_for(&self, name: &str, text: &str) {
        eventually(&format!("{name} has {text:?}"), || self.read(name).contains(text));
    }

    fn socket(&self, agent: &str) -> String {
        format!("unix:{}.sock", self.path(agent).display())
    }

    /// Starts an agent, and waits until it and its seeds know each other.
    fn agent(&self, name: &str, seeds: &[&Agent], flags: &[&str]) -> Agent {
        let [socket, keys] =
            [&format!("{name}.sock"), "keys"].map(|it| self.path(it).display().to_string());
        let addresses: Vec<_> = seeds.iter().map(|seed| seed.gossip.as_str()).collect();
        let flags = [&["--socket", &socket, "--key-file", &keys], flags].concat();
        let agent = Agent::start_with(name, &addresses, &flags);
        for other in seeds.iter().copied().chain([&agent]) {
            await_members(other, seeds.len() + 1);
        }
        agent
    }

    fn node(&self, runtime: &Runtime, name: &str, bind: &str, seed: &Agent) -> Node {
        let builder = Node::builder(cluster_name()).name(name).bind(bind).seeds([&seed.gossip]);
        let node =
            runtime.block_on(builder.key_file(self.path("keys")).start()).expect("it starts");
        eventually("the node has joined", || {
            node.is_ready() && seed.members().iter().any(|(member, ..)| member == name)
        });
        node
    }

    /// The program with these words, separated by spaces, and with this shell script as its
    /// command, if any.
    fn command(&self, agent: &str, words: &str, script: &str) -> Command {
        let mut command = Command::new(program());
        command
            .args(words.split(' '))
            .env("HEADCOUNT_AGENT", self.socket(agent))
            .current_dir(&self.0);
        if !script.is_empty() {
            command.args(["--", "sh", "-c", script]);
        }
        command
    }

    /// Starts a process whose output goes to NAME.out and NAME.log.
    fn spawn(&self, name: &str, command: &mut Command) -> Running {
        let [out, log] = ["out", "log"]
            .map(|it| File::create(self.path(&format!("{name}.{it}"))).expect("a file"));
        Running(
            command.stdin(Stdio::null()).stdout(out).stderr(log).spawn().expect("the program runs"),
        )
    }

    /// Starts `subscribe` or `serve`, and waits until it is ready.
    fn listen(&self, name: &str, agent: &str, words: &str, script: &str) -> Running {
        let running = self.spawn(name, &mut self.command(agent, words, script));
        self.await_listener(name);
        running
    }

    fn await_listener(&self, name: &str) {
        eventually(&format!("{name} is ready"), || {
            let text = self.read(&format!("{name}.out")) + &self.read(&format!("{name}.log"));
            text.contains("subscribed") || text.contains("serving")
        });
    }

    fn run(&self, agent: &str, words: &str) -> Finished {
        finish(&mut self.command(agent, words, ""), b"")
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        let files = fs::read_dir(&self.0).into_iter().flatten().flatten();
        for file in files.filter(|_| std::thread::panicking()) {
            let name = file.file_name().to_string_lossy().into_owned();
            if name.ends_with(".log") || name.ends_with(".out") {
                eprintln!("{name}:\n{:.3000}", self.read(&name));
            }
        }
    }
}

impl Running {
    fn wait(&mut self) -> Option<i32> {
        eventually("the process ends", || self.0.try_wait().is_ok_and(|status| status.is_some()));
        self.0.wait().expect("it has ended").code()
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.0), signal).expect("it runs");
    }

    /// Sends two signals, so that the process does not wait for its commands.
    fn terminate(&mut self) -> Option<i32> {
        self.signal(Signal::TERM);
        self.signal(Signal::INT);
        self.wait()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // Both fail only if the process has already exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Finished {
    #[track_caller]
    fn assert(&self, code: i32, hint: &str) {
        let text = format!("{}{}", self.stdout, self.stderr);
        assert!(self.code == Some(code) && text.contains(hint), "{:?}: {text}", self.code);
    }
}

fn finish(command: &mut Command, input: &[u8]) -> Finished {
    let mut stdin = tempfile::tempfile().expect("a file");
    stdin.write_all(input).and_then(|()| stdin.rewind()).expect("a file");
    let output = command.stdin(stdin).output().expect("the program runs");
    let [stdout, stderr] =
        [output.stdout, output.stderr].map(|it| String::from_utf8(it).expect("text"));
    Finished { code: output.status.code(), stdout, stderr }
}

fn await_members(agent: &Agent, count: usize) {
    eventually(&format!("{count} members are alive"), || {
        agent.get("/v1/members?status=alive").as_array().is_some_and(|all| all.len() == count)
    });
}

fn json_lines(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

fn has_ended(process: &str) -> bool {
    !runs(process.trim().parse().expect("a process id"))
}
