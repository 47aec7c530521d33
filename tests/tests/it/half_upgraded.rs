//! Forty agents, every second of the previous release, go through a partition and a zone outage.

use std::path::Path;
use std::process::Command;

use headcount_tests::{Agent, Namespace, eventually, in_namespace, program, request};

use super::upgrade::previous;

const MEMBERS: usize = 40;

/// The first members are cut off, and later lose power.
const ZONE: usize = 13;

fn host(index: usize) -> String {
    format!("127.0.0.{}", index + 1)
}

fn start(index: usize, program: &Path) -> Agent {
    let (name, address) = (index.to_string(), format!("{}:7946", host(index)));
    let mut command = Command::new(program);
    command.args(["agent", "--name", &name, "--bind", &address, "--http", "127.0.0.100:0"]);
    command.args(["--seed", "127.0.0.1:7946", "--seed", "127.0.0.40:7946"]);
    Agent::spawn(&name, command)
}

fn wait_for_alive(agents: &[Agent], count: usize) {
    for agent in agents {
        eventually(&format!("{count} members are alive, and none is suspect"), || {
            let members = agent.get("/v1/members");
            let members = members.as_array().expect("a list");
            let with = |status| members.iter().filter(|it| it["status"] == status).count();
            with("alive") == count && with("suspect") == 0
        });
    }
}

/// How many failures these agents have reported. Their logs put many events on one line, so the
/// metric is read.
fn failures(agents: &[Agent]) -> usize {
    let count = |agent: &Agent| -> usize {
        let (_, metrics) = request(&agent.http, "GET", "/metrics", "");
        let name = "headcount_events_total{event=\"failed\"} ";
        let value = metrics.lines().find_map(|line| line.strip_prefix(name));
        value.expect("the metric").parse().expect("a count")
    };
    agents.iter().map(count).sum()
}

/// The number of failures beyond those of members that were really cut off or dead.
fn false_failures(network: &Namespace, programs: [&Path; 2]) -> usize {
    let mut agents: Vec<Agent> = (0..MEMBERS).map(|it| start(it, programs[it % 2])).collect();
    wait_for_alive(&agents, MEMBERS);
    let hosts: Vec<String> = (0..MEMBERS).map(host).collect();
    let hosts: Vec<&str> = hosts.iter().map(String::as_str).collect();
    let (before, pairs) = (failures(&agents), ZONE * (MEMBERS - ZONE));

    network.partition(&hosts[..ZONE], &hosts[ZONE..]);
    wait_for_alive(&agents[..ZONE], ZONE);
    wait_for_alive(&agents[ZONE..], MEMBERS - ZONE);
    network.heal();
    wait_for_alive(&agents, MEMBERS);
    let in_zone = failures(&agents[..ZONE]);

    network.partition(&hosts[..ZONE], &hosts[ZONE..]);
    agents.drain(..ZONE).for_each(Agent::kill);
    wait_for_alive(&agents, MEMBERS - ZONE);
    network.heal();
    // Each pair across the partition counts twice, and once more in the outage.
    let expected = before + 3 * pairs;
    eventually("all true failures are counted", || in_zone + failures(&agents) >= expected);
    in_zone + failures(&agents) - expected
}

#[test]
fn a_mixed_cluster_is_as_accurate_as_the_previous_release() {
    let Some(previous) = previous() else { return };
    // A build needs the network, which the namespace lacks.
    let present = program();
    in_namespace("a_mixed_cluster_is_as_accurate_as_the_previous_release", |network| {
        let found = false_failures(network, [&previous, present]);
        if found > 0 {
            let allowed = false_failures(network, [&previous, &previous]);
            assert!(found <= allowed, "{found} false failures, and {allowed} without the upgrade");
        }
    });
}
