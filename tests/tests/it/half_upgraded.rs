//! Forty agents, every second of an earlier release, go through a partition and a zone outage.

use std::path::Path;
use std::process::Command;

use headcount_tests::{Agent, Namespace, eventually, in_namespace, program, request};

use super::upgrade::older;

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

fn is_no_worse_than_0_1_2(test: &str, release: &str) {
    let (Some(earlier), Some(baseline)) = (older(release), older("0.1.2")) else { return };
    // A build needs the network, which the namespace lacks.
    let present = program();
    in_namespace(test, |network| {
        let found = false_failures(network, [&earlier, present]);
        if found > 0 {
            let allowed = false_failures(network, [&earlier, &baseline]);
            assert!(found <= allowed, "{found} false failures, and {allowed} with 0.1.2");
        }
    });
}

#[test]
fn a_mix_with_0_1_0_is_accurate() {
    is_no_worse_than_0_1_2("a_mix_with_0_1_0_is_accurate", "0.1.0");
}

#[test]
fn a_mix_with_0_1_1_is_accurate() {
    is_no_worse_than_0_1_2("a_mix_with_0_1_1_is_accurate", "0.1.1");
}

#[test]
fn a_mix_with_0_1_2_is_accurate() {
    is_no_worse_than_0_1_2("a_mix_with_0_1_2_is_accurate", "0.1.2");
}

#[test]
fn a_mix_with_0_1_3_is_accurate() {
    is_no_worse_than_0_1_2("a_mix_with_0_1_3_is_accurate", "0.1.3");
}

#[test]
fn a_mix_with_0_1_4_is_accurate() {
    is_no_worse_than_0_1_2("a_mix_with_0_1_4_is_accurate", "0.1.4");
}

#[test]
fn a_mix_with_0_1_5_is_accurate() {
    is_no_worse_than_0_1_2("a_mix_with_0_1_5_is_accurate", "0.1.5");
}

#[test]
fn a_mix_with_0_1_6_is_accurate() {
    is_no_worse_than_0_1_2("a_mix_with_0_1_6_is_accurate", "0.1.6");
}

#[test]
fn a_mix_with_0_1_7_is_accurate() {
    is_no_worse_than_0_1_2("a_mix_with_0_1_7_is_accurate", "0.1.7");
}

#[test]
fn a_mix_with_0_1_8_is_accurate() {
    is_no_worse_than_0_1_2("a_mix_with_0_1_8_is_accurate", "0.1.8");
}

#[test]
fn a_mix_with_0_1_9_is_accurate() {
    is_no_worse_than_0_1_2("a_mix_with_0_1_9_is_accurate", "0.1.9");
}

#[test]
fn a_mix_with_0_1_10_is_accurate() {
    is_no_worse_than_0_1_2("a_mix_with_0_1_10_is_accurate", "0.1.10");
}

#[test]
fn a_mix_with_0_1_11_is_accurate() {
    is_no_worse_than_0_1_2("a_mix_with_0_1_11_is_accurate", "0.1.11");
}
