//! Hosts that join with the commands that the program prints.

use std::assert_matches;

use headcount_tests::{Agent, Host, eventually, in_namespace, program, request};
use serde_json::Value;

const FIRST: &str = "10.99.0.1";
const NEW_TICKET: [&str; 4] = ["ticket", "--new", "--seed", "10.99.0.1:7946"];

fn new_ticket(host: &Host) -> String {
    let output = host.headcount(&NEW_TICKET);
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

/// `HEADCOUNT_TICKET=... headcount agent`
fn start(host: &Host, name: &str, ticket: &str) -> Agent {
    let mut command = host.command(program());
    command.arg("agent").env("HEADCOUNT_TICKET", ticket);
    Agent::spawn(name, command)
}

fn json(host: &Host, command: &str) -> Value {
    let output = host.headcount(&[command, "--json"]);
    // 1: the agent is not part of its cluster.
    assert_matches!(output.status.code(), Some(0 | 1), "{output:?}");
    serde_json::from_slice(&output.stdout).expect("valid JSON")
}

/// The members that `headcount members` lists on this host, each with its status.
fn members(host: &Host) -> Vec<(String, String)> {
    let view = json(host, "members");
    let text = |value: &Value| value.as_str().expect("text").to_owned();
    let members = view["members"].as_array().expect("a list").iter();
    members.map(|member| (text(&member["name"]), text(&member["status"]))).collect()
}

fn alive(names: &[&str]) -> Vec<(String, String)> {
    names.iter().map(|name| ((*name).to_owned(), "alive".to_owned())).collect()
}

/// The id of the only key of the agent on this host.
fn key_id(host: &Host) -> String {
    let view = json(host, "keys");
    assert_eq!(view["keys"].as_array().map(Vec::len), Some(1), "{view:#}");
    view["keys"][0]["id"].as_str().expect("text").to_owned()
}

/// The HTTP status of the readiness probe.
fn readiness(host: &Host) -> u16 {
    request(&host.default_socket(), "GET", "/readyz", "").0
}

#[test]
fn two_hosts_join_with_one_ticket_and_a_host_with_another_ticket_is_refused() {
    program(); // A build may need the network.
    let test = "hosts::two_hosts_join_with_one_ticket_and_a_host_with_another_ticket_is_refused";
    in_namespace(test, |net| {
        let hosts = [("first", FIRST), ("second", "10.99.0.2"), ("stranger", "10.99.0.3")];
        let [first, second, stranger] = &net.hosts(hosts);

        let refused = first.headcount(&["agent"]);
        let text = String::from_utf8_lossy(&refused.stderr);
        assert_eq!(refused.status.code(), Some(2), "{text}");
        let commands = [
            format!("headcount {}\n", NEW_TICKET.join(" ")),
            "HEADCOUNT_TICKET=hc1_... headcount agent\n".to_owned(),
        ];
        assert!(commands.iter().all(|command| text.contains(command)), "{text}");

        let ticket = new_ticket(first);
        let _agents = [start(first, "first", &ticket), start(second, "second", &ticket)];
        for host in [first, second] {
            eventually("both are members", || members(host) == alive(&["first", "second"]));
            eventually("it is ready", || readiness(host) == 200);
        }

        let mut other = new_ticket(stranger);
        let mut agent = start(stranger, "stranger", &other);
        while key_id(stranger) == key_id(first) {
            // An id is one byte, so two keys may share it.
            agent.kill();
            other = new_ticket(stranger);
            agent = start(stranger, "stranger", &other);
        }
        let ids = [key_id(first), key_id(stranger)];
        eventually("the log names both keys", || {
            let log = agent.log();
            let mut lines = log.lines().filter(|line| line.contains("cannot join"));
            lines.any(|line| ids.iter().all(|id| line.contains(&format!("key {id}"))))
        });
        assert_eq!(readiness(stranger), 503);
        assert_eq!(members(stranger), alive(&["stranger"]));
        assert_eq!(members(first), alive(&["first", "second"]));
    });
}
