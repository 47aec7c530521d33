//! Agents report network faults, and the faults cause no false failures.

use headcount_tests::{Agent, Namespace, eventually, in_namespace, program};

fn ip(index: usize) -> String {
    format!("127.0.2.{}", index + 1)
}

/// Agents on addresses of their own, which join through the first one.
fn cluster(size: usize) -> Vec<Agent> {
    let seed = format!("{}:7946", ip(0));
    let start = |index| {
        let bind = format!("{}:7946", ip(index));
        Agent::start_with(&format!("n{index}"), &[&seed], &["--bind", &bind, "--period", "200ms"])
    };
    let agents: Vec<Agent> = (0..size).map(start).collect();
    eventually("all know each other", || {
        agents.iter().all(|agent| agent.get("/v1/view")["live"] == size)
    });
    agents
}

/// Whether `agent` reports this kind of problem about a member, or about itself.
fn reports(agent: &Agent, kind: &str, about: Option<&str>) -> bool {
    let health = agent.get("/v1/health");
    let mut problems = health["problems"].as_array().expect("a list").iter();
    problems.any(|problem| problem["kind"] == kind && problem["about"].as_str() == about)
}

fn check(test: &str, body: impl FnOnce(&Namespace)) {
    program(); // A build may need the network.
    in_namespace(test, body);
}

#[test]
fn udp_that_is_blocked_one_way_is_reported_at_both_ends() {
    check("udp_that_is_blocked_one_way_is_reported_at_both_ends", |net| {
        let agents = cluster(3);
        net.block_udp(&ip(1), &ip(2));
        eventually("both say so", || {
            reports(&agents[1], "no_datagrams", Some("n2"))
                && reports(&agents[2], "no_datagrams", Some("n1"))
        });
        assert!(
            agents.iter().all(|agent| agent.events().iter().all(|(_, event, _)| event != "failed"))
        );
        net.heal();
        eventually("all is well", || {
            !reports(&agents[1], "no_datagrams", Some("n2"))
                && !reports(&agents[2], "no_datagrams", Some("n1"))
        });
    });
}

#[test]
fn a_network_that_drops_large_packets_is_reported() {
    check("a_network_that_drops_large_packets_is_reported", |net| {
        net.drop_longer(700);
        let agents = cluster(20);
        eventually("some say so", || agents.iter().any(|agent| reports(agent, "mtu", None)));
    });
}
