//! `events --follow` outlasts a restart of its source.

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::sync::mpsc;
use std::thread;

use headcount_tests::{Agent, HANG_TIMEOUT, Running, cluster_name, spawn};
use serde_json::Value;

/// A running `events --follow --json`.
struct Follower {
    process: Running,
    events: mpsc::Receiver<Value>,
}

impl Follower {
    fn start(source: &[&str]) -> Follower {
        let mut process = spawn(&[], &[&["events", "--follow", "--json"], source].concat());
        let lines = BufReader::new(process.0.stdout.take().expect("piped")).lines();
        let (sender, events) = mpsc::channel();
        thread::spawn(move || {
            let parse = |line: String| serde_json::from_str(&line).expect("JSON");
            lines.map_while(Result::ok).map(parse).try_for_each(|event| sender.send(event))
        });
        Follower { process, events }
    }

    /// Skips events until one of this name.
    fn until(&self, name: &str) -> Value {
        let mut events = std::iter::from_fn(|| self.events.recv_timeout(HANG_TIMEOUT).ok());
        events.find(|event| event["event"] == name).unwrap_or_else(|| panic!("no event {name}"))
    }
}

/// Listens at a socket, and closes each connection without an answer. Reports each connection.
fn listen_without_answering(socket: &Path) -> mpsc::Receiver<()> {
    let listener = UnixListener::bind(socket).expect("a free path");
    let (sender, connections) = mpsc::channel();
    thread::spawn(move || listener.incoming().try_for_each(|_connection| sender.send(())));
    connections
}

#[test]
fn followers_of_an_agent_and_of_its_node_go_on_after_a_restart() {
    let folder = tempfile::tempdir().expect("a folder");
    let socket = folder.path().join("socket");
    // A fixed port, so that no other test is given it during the restart.
    let addresses = ["--bind", "127.0.0.1:28411", "--socket", socket.to_str().expect("text")];
    let agent = Agent::start("a", &addresses);
    let mut of_agent = Follower::start(&["--agent", &format!("unix:{}", socket.display())]);
    let mut of_node = Follower::start(&["--node", &agent.gossip, "--cluster", &cluster_name()]);
    let generation = |snapshot: Value| snapshot["view"]["members"][0]["generation"].as_u64();
    let first_generation = generation(of_agent.until("snapshot"));
    of_node.until("snapshot");

    agent.kill();
    of_agent.process.says("the agent ended the connection; trying again");
    of_node.process.says("the node does not answer; trying again");
    fs::remove_file(&socket).expect("the socket of the killed agent");
    let attempt = listen_without_answering(&socket).recv_timeout(HANG_TIMEOUT);
    attempt.expect("the follower tries again");
    fs::remove_file(&socket).expect("a socket");

    let agent = Agent::start("a", &addresses);
    assert!(generation(of_agent.until("snapshot")) > first_generation);
    let _joiner = Agent::start("b", &["--seed", &agent.gossip]);
    for follower in [&of_agent, &of_node] {
        assert_eq!(follower.until("joined")["member"]["name"], "b");
    }
}

#[test]
fn a_follower_gives_up_at_once_if_its_source_has_never_answered() {
    let folder = tempfile::tempdir().expect("a folder");
    let socket = folder.path().join("socket");
    let connections = listen_without_answering(&socket);
    let mut of_agent = Follower::start(&["--agent", &format!("unix:{}", socket.display())]);
    assert_eq!(of_agent.process.wait(), Some(3));
    assert_eq!(connections.try_iter().count(), 1);

    assert_eq!(Follower::start(&["--node", "127.0.0.1:28413"]).process.wait(), Some(3));
}
