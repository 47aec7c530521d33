//! Which agent the program asks if the user names none.

use std::process::{Command, Output};

use headcount_tests::{Agent, in_namespace, program};

const DEFAULT_SOCKET: &str = "/run/headcount/agent.sock";
const DEFAULT_HTTP: &str = "127.0.0.1:7947";

fn headcount(arguments: &[&str]) -> Output {
    let mut command = Command::new(program());
    command.args(arguments).env_remove("HEADCOUNT_AGENT").output().expect("the program runs")
}

/// Asserts that the agent `name` answers if the user names none.
fn assert_default(name: &str) {
    let output = headcount(&["members", "--json"]);
    let text = String::from_utf8_lossy(&output.stdout);
    let problem = String::from_utf8_lossy(&output.stderr);
    assert!(text.contains(&format!("\"node\": \"{name}\"")), "not {name}: {text}{problem}");
}

#[test]
fn the_program_asks_the_agent_at_the_default_socket_and_there_is_only_one() {
    program(); // A build may need the network.
    in_namespace("the_program_asks_the_agent_at_the_default_socket_and_there_is_only_one", |net| {
        net.empty_run_directory();
        let socket = Some(DEFAULT_SOCKET);
        let a = Agent::start_with("a", &[], &["--http", DEFAULT_HTTP]);
        assert_eq!(a.socket.as_deref(), socket);
        let other_port = Agent::join("other-port", &[]);
        assert_eq!(other_port.socket, None);
        assert_default("a");

        a.kill();
        let b = Agent::start_with("b", &[], &["--http", "off"]);
        assert_eq!(b.socket.as_deref(), socket);
        assert_default("b");

        let second = headcount(&["agent", "--name", "c", "--bind", "127.0.0.1:0"]);
        let text = String::from_utf8_lossy(&second.stderr);
        assert_eq!(second.status.code(), Some(2), "{text}");
        assert!(text.contains(DEFAULT_SOCKET) && text.contains("--socket"), "{text}");
        assert_default("b");
    });
}
