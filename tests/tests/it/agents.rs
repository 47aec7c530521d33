//! Agent processes that join, are killed and restart.

use std::process::Command;

use headcount_tests::{Agent, eventually, program, request};
use serde_json::json;

fn statuses(agent: &Agent) -> Vec<(String, String)> {
    agent.members().into_iter().map(|(name, status, _)| (name, status)).collect()
}

fn expected(list: &[(&str, &str)]) -> Vec<(String, String)> {
    list.iter().map(|(name, status)| ((*name).to_owned(), (*status).to_owned())).collect()
}

#[test]
fn a_killed_agent_fails_and_returns_as_one_member_with_its_new_address() {
    let a = Agent::join("a", &[]);
    let b = Agent::join("b", &[&a.gossip]);
    let c = Agent::join("c", &[&b.gossip]);
    let together = expected(&[("a", "alive"), ("b", "alive"), ("c", "alive")]);
    for agent in [&a, &b, &c] {
        eventually("three members everywhere", || statuses(agent) == together);
    }
    eventually("equal views everywhere", || {
        let members = a.members();
        members == b.members() && members == c.members()
    });

    let old = b.gossip.clone();
    b.kill();
    let without = expected(&[("a", "alive"), ("b", "failed"), ("c", "alive")]);
    for agent in [&a, &c] {
        eventually("b is failed", || statuses(agent) == without);
    }

    // Occupies the old port, unless another test has taken it already.
    let _occupied = std::net::UdpSocket::bind(&old);
    let b = Agent::join("b", &[&c.gossip]);
    assert_ne!(b.gossip, old);
    for agent in [&a, &b, &c] {
        eventually("b is back as one member", || statuses(agent) == together);
        eventually("b is at its new address", || {
            agent.members().iter().any(|(name, _, address)| name == "b" && *address == b.gossip)
        });
    }
}

#[test]
fn members_that_join_together_share_a_line_of_the_log() {
    // With the short period of the other tests, 61 members would keep a core busy.
    let agent = Agent::start_with("a", &[], &[]);
    for session in 0..60 {
        agent.put_session(&format!("s{session}"), &json!({ "ttl": "1h" }));
    }
    eventually("all have joined", || agent.members().len() == 61);
    eventually("a summary", || agent.log().contains(" more members joined: "));
    let joined = agent.events().into_iter().filter(|(_, event, _)| event == "joined").count();
    assert!(joined < 60, "{joined} lines");
}

#[test]
fn the_version_flag_and_the_metrics_name_the_same_build() {
    let print = |flag| {
        let output = Command::new(program()).arg(flag).output().expect("the program runs");
        String::from_utf8(output.stdout).expect("text")
    };
    let version = env!("CARGO_PKG_VERSION");
    assert_eq!(print("-V"), format!("headcount {version}\n"));
    let line = print("--version");
    let commit = line.strip_prefix(&format!("headcount {version} (")).expect("the version first");
    let commit = commit.strip_suffix(")\n").expect("one line");

    let agent = Agent::join("a", &[]);
    let (_, metrics) = request(&agent.http, "GET", "/metrics", "");
    let sample = format!("headcount_build_info{{version=\"{version}\",commit=\"{commit}\"}} 1");
    assert!(metrics.lines().any(|line| line == sample), "{metrics}");
}

#[cfg(feature = "system-tests")]
#[test]
fn a_build_from_a_clone_names_its_commit() {
    let mut git = Command::new("git");
    git.args(["rev-parse", "--show-prefix"]).current_dir(env!("CARGO_MANIFEST_DIR"));
    if !git.output().is_ok_and(|it| it.stdout == b"tests/\n") {
        return headcount_tests::skip("git, and a clone that it trusts");
    }
    let output = Command::new(program()).arg("--version").output().expect("the program runs");
    assert!(output.status.success() && !output.stdout.ends_with(b"(unknown)\n"), "{output:?}");
}
