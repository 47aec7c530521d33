//! Forty agents, every second of an earlier release, go through a partition and a zone outage.

use std::path::Path;
use std::process::Command;
use std::time::SystemTime;

use headcount_tests::{Agent, Namespace, eventually, in_namespace, program};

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
            let view = agent.get("/v1/members");
            let members = view["members"].as_array().expect("a list");
            let with = |status| members.iter().filter(|it| it["status"] == status).count();
            with("alive") == count && with("suspect") == 0
        });
    }
}

/// How often a node declared a running member on its own side failed.
fn false_failures(network: &Namespace, programs: [&Path; 2]) -> usize {
    let mut agents: Vec<Agent> = (0..MEMBERS).map(|it| start(it, programs[it % 2])).collect();
    wait_for_alive(&agents, MEMBERS);
    let hosts: Vec<String> = (0..MEMBERS).map(host).collect();
    let hosts: Vec<&str> = hosts.iter().map(String::as_str).collect();
    let started = SystemTime::now();

    network.partition(&hosts[..ZONE], &hosts[ZONE..]);
    wait_for_alive(&agents[..ZONE], ZONE);
    wait_for_alive(&agents[ZONE..], MEMBERS - ZONE);
    network.heal();
    wait_for_alive(&agents, MEMBERS);

    let on_own_side = |index: usize, agent: &Agent| {
        let is_false = |(at, event, member): &(SystemTime, String, String)| {
            let is_same_side = |it: usize| (it < ZONE) == (index < ZONE);
            *at >= started && event == "failed" && member.parse().is_ok_and(is_same_side)
        };
        agent.events().into_iter().filter(is_false).count()
    };
    let in_zone: usize = (0..ZONE).map(|index| on_own_side(index, &agents[index])).sum();

    network.partition(&hosts[..ZONE], &hosts[ZONE..]);
    agents.drain(..ZONE).for_each(Agent::kill);
    wait_for_alive(&agents, MEMBERS - ZONE);
    network.heal();
    for agent in &agents {
        let is_zone_failure = |it: &(SystemTime, String, String)| it.1 == "failed" && it.2 == "0";
        eventually("the log has the failures", || agent.events().iter().any(is_zone_failure));
    }
    in_zone + agents.iter().map(|agent| on_own_side(ZONE, agent)).sum::<usize>()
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
