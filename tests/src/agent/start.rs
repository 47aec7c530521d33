//! Starts agents.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use tempfile::NamedTempFile;
use xxhash_rust::xxh3::xxh3_128;

use super::Agent;
use crate::commands::{program_command, remove_inherited_options};
use crate::parallel::cluster_name;
use crate::running::Running;

/// An agent prints its addresses within this time, even on a busy machine.
const START_TIME: Duration = Duration::from_secs(90);

const FREE_PORT: &str = "127.0.0.1:0";

impl Agent {
    /// Starts an agent on free loopback ports, in the test's [`cluster_name`], and with a period of
    /// 100 ms. The flags replace these defaults.
    pub fn start(name: &str, flags: &[&str]) -> Agent {
        Agent::start_with_variables(&[], name, flags)
    }

    /// Like [`Agent::start`], with these environment variables.
    pub fn start_with_variables(variables: &[(&str, &str)], name: &str, flags: &[&str]) -> Agent {
        Agent::launch(name, quick_command(variables, name, flags), None)
    }

    /// Like [`Agent::start`], but the agent logs to `stderr`, with this `RUST_LOG` filter.
    pub fn start_logging(stderr: Stdio, filter: &str, name: &str, flags: &[&str]) -> Agent {
        Agent::launch(name, quick_command(&[("RUST_LOG", filter)], name, flags), Some(stderr))
    }

    /// Starts an agent that joins through `seeds`, with a period of 200 ms and the longest
    /// detection time for it.
    pub fn join(name: &str, seeds: &[&str]) -> Agent {
        Agent::start_with(name, seeds, &["--period", "200ms", "--detection-time", "6s"])
    }

    /// Like [`Agent::start`], with these seeds and the program's default period.
    pub fn start_with(name: &str, seeds: &[&str], flags: &[&str]) -> Agent {
        let mut command = command(&[], name, flags);
        command.args(seeds.iter().flat_map(|seed| ["--seed", seed]));
        Agent::launch(name, command, None)
    }

    /// Starts an agent with this command, which gets no defaults.
    pub fn spawn(name: &str, command: Command) -> Agent {
        Agent::launch(name, command, None)
    }

    /// Waits until the agent prints its addresses.
    fn launch(name: &str, mut command: Command, stderr: Option<Stdio>) -> Agent {
        remove_inherited_options(&mut command);
        let log = NamedTempFile::new().expect("a file for the log");
        let stderr = stderr.unwrap_or_else(|| log.reopen().expect("the log's file").into());
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(stderr);
        let mut process = Running(command.spawn().expect("the program runs"));
        let stdout = process.0.stdout.take().expect("piped");
        // Created first, so that its log is printed if it does not start.
        let mut agent = Agent {
            process,
            name: name.to_owned(),
            log,
            gossip: String::new(),
            http: String::new(),
            observe: None,
            socket: None,
        };
        let (sender, lines) = mpsc::channel();
        thread::spawn(move || sender.send(BufReader::new(stdout).lines().next()));
        let line = lines.recv_timeout(START_TIME).ok().flatten().and_then(Result::ok);
        let line = line.expect("the agent prints its addresses");
        let fields = line.strip_prefix("listening ").unwrap_or_else(|| panic!("{line:?}"));
        let field = |key: &str| {
            let mut words = fields.split_whitespace();
            words.find_map(|word| word.strip_prefix(key)?.strip_prefix('=')).map(str::to_owned)
        };
        let required = |key| field(key).unwrap_or_else(|| panic!("no {key} in {line:?}"));
        (agent.gossip, agent.http) = (required("gossip"), required("http"));
        (agent.observe, agent.socket) = (field("observe"), field("socket"));
        let arguments: Vec<_> = command.get_args().collect();
        if let Some([_, given]) = arguments.windows(2).find(|pair| pair[0] == "--name") {
            assert_eq!(**given, *required("name"));
        }
        if arguments.windows(2).any(|pair| pair == ["--http", FREE_PORT]) {
            // An earlier test with the same port may have left a lease or a pause behind.
            for file in lead_files(&agent.http) {
                let _ = std::fs::remove_file(file);
            }
        }
        agent
    }
}

fn command(variables: &[(&str, &str)], name: &str, flags: &[&str]) -> Command {
    let mut command = program_command();
    command.args(["agent", "--name", name]);
    for flag in ["--bind", "--http"].into_iter().filter(|flag| !flags.contains(flag)) {
        command.args([flag, FREE_PORT]);
    }
    // A ticket has a cluster name, and a key that keeps other tests out.
    if !flags.contains(&"--ticket-file") && variables.iter().all(|it| it.0 != "HEADCOUNT_TICKET") {
        command.env("HEADCOUNT_CLUSTER", cluster_name());
    }
    command.args(flags).envs(variables.iter().copied());
    command
}

fn quick_command(variables: &[(&str, &str)], name: &str, flags: &[&str]) -> Command {
    if flags.contains(&"--period") {
        return command(variables, name, flags);
    }
    // The longest that the period allows, so that a busy host makes no live member fail.
    let variables = [&[("HEADCOUNT_DETECTION_TIME", "3s")], variables].concat();
    command(&variables, name, &[&["--period", "100ms"], flags].concat())
}

/// Where `lead` may store the lease and the pause of group `g` for the agent at this address.
pub fn lead_files(http: &str) -> [String; 3] {
    let key = xxh3_128(format!("{http}\ng").as_bytes());
    let user = rustix::process::geteuid().as_raw();
    ["/dev/shm", "/tmp", "/var/tmp"].map(|it| format!("{it}/headcount-lead-{key:032x}-{user}"))
}
