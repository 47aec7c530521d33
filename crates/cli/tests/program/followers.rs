//! Leaders that nobody could replace, and groups that have no leader or may have two.

use headcount_tests::{Agent, Running, eventually, headcount, signal_all, spawn};
use tempfile::TempDir;

use crate::lead::Voter;

const CLAIM: &str = r#"{"term": 1, "lease_ms": 60000}"#;
const WARNING: &str = "a leads g, and nobody takes over if it fails";

#[test]
fn a_leader_without_followers_causes_only_a_warning() {
    let directory = TempDir::new().expect("a directory");
    let path = directory.path().display().to_string();
    let a = Agent::start("a", &["--voter", "a", "--arbiter", &path]);
    let claim = |agent: &Agent| agent.send("POST", "/v1/leaders/g/claim", CLAIM);
    eventually("a leads", || claim(&a).0 == 200);
    for command in ["leaders", "health"] {
        let said = headcount(&[command, "--agent", &a.http]);
        assert_eq!(said.code, Some(0), "{}", said.stderr);
        assert!(said.stdout.replace("\n  ", " ").contains(WARNING), "{}", said.stdout);
    }
    let health = headcount(&["health", "--json", "--agent", &a.http]).json();
    assert_eq!(health["level"], "HEALTHY");
    assert!(health["warnings"][0].as_str().expect("text").contains(WARNING), "{health}");
    eventually("the log says it, too", || a.log().contains(WARNING));
    assert!(crate::doctor::problem(&a, "no_follower").starts_with(WARNING));

    let b = Agent::start("b", &["--seed", &a.gossip, "--voter", "a"]);
    std::thread::scope(|scope| {
        let waits = scope.spawn(|| claim(&b));
        let mut leader = serde_json::Value::Null;
        eventually("b stands for the seat", || {
            leader = headcount(&["leaders", "--json", "--agent", &a.http]).json()[0].take();
            leader["followers"][0] == "b"
        });
        let said = headcount(&["leaders", "--agent", &a.http]).stdout;
        assert!(!said.replace("\n  ", " ").contains(WARNING), "{said}");
        let seat = serde_json::json!({ "token": leader["token"] }).to_string();
        assert_eq!(a.send("POST", "/v1/leaders/g/release", &seat).0, 200);
        let (_, answer) = waits.join().expect("it ends");
        assert!(answer.contains("granted"), "{answer}");
    });
}

/// What a command prints, in one line.
fn printed(agent: &Agent, command: &str) -> String {
    let said = headcount(&[command, "--agent", &agent.http]).stdout;
    said.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// A candidate whose hooks run in the voter's directory.
fn lead(voter: &Voter, agent: &Agent, group: &str, hooks: &[(&str, &str)]) -> Running {
    let folder = voter.path();
    let hooks: Vec<_> =
        hooks.iter().map(|(option, it)| format!("{option}=cd {folder} || exit 0; {it}")).collect();
    let mut arguments = vec!["lead", "--group", group, "--lease=2s", "--agent", &agent.http];
    arguments.extend(hooks.iter().map(String::as_str));
    spawn(&[], &arguments)
}

#[test]
fn groups_without_a_leader_or_with_a_failed_demotion_are_reported() {
    let voter = Voter::start();
    let a = &voter.agent;
    // It names itself as the voter, but has no --arbiter.
    let b = &Agent::start("b", &["--seed", &a.gossip, "--voter", "b"]);
    let stuck = [
        ("--check", "test ! -e promoted"),
        ("--on-promote", "touch promoted"),
        ("--on-demote", "test ! -e promoted"),
    ];
    let _candidates = [
        lead(&voter, a, "sick", &[("--check", "test -e well")]),
        lead(&voter, a, "broken", &[("--on-promote", "./missing")]),
        lead(&voter, b, "unserved", &[]),
        lead(&voter, a, "stuck", &stuck),
    ];
    let expected = [
        "nobody leads sick: on a, --check failed",
        "nobody leads broken: on a, --on-promote failed with exit status 127",
        "start it with --arbiter",
        "a in group stuck: --on-demote has not succeeded, so TWO PRIMARIES",
    ];
    for command in ["doctor", "leaders"] {
        eventually(command, || {
            let said = printed(b, command);
            expected.iter().all(|it| said.contains(it))
        });
    }
    voter.write("well", "");
    eventually("the problem ends", || !printed(b, "doctor").contains("nobody leads sick"));
}

#[test]
fn an_isolated_agent_does_not_vouch_for_another_leader() {
    let voter = Voter::start();
    let a = &voter.agent;
    let b = Agent::start("b", &["--seed", &a.gossip]);
    let c = Agent::start("c", &["--seed", &a.gossip]);
    eventually("a leads", || a.send("POST", "/v1/leaders/g/claim", CLAIM).0 == 200);
    eventually("b knows all", || b.members().len() == 3 && printed(&b, "leaders").contains("g a "));
    assert!(signal_all("STOP", &[a.process.id(), c.process.id()]));
    eventually("b doubts it", || {
        let said = headcount(&["leaders", "--json", "--agent", &b.http]);
        said.code == Some(1) && said.stderr.contains("out of date")
    });
}
