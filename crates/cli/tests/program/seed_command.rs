//! An agent whose seeds come from a command.

use std::fs;
use std::net::SocketAddr;

use headcount_tests::{Agent, assert_refused, eventually, headcount, runs};
use serde_json::Value;

fn doctor_says(agent: &Agent, text: &str) -> bool {
    headcount(&["doctor", "--agent", &agent.http]).stdout.contains(text)
}

#[test]
fn a_failure_reaches_doctor_and_keeps_the_last_seeds() {
    let folder = tempfile::tempdir().expect("a folder");
    let script = folder.path().join("seeds");
    let write = |text: &str| {
        let next = folder.path().join("next");
        fs::write(&next, text).and_then(|()| fs::rename(&next, &script)).expect("written");
    };
    // On Linux, a loopback address that only this process uses, so that the seed can start later.
    let [.., high, middle, low] = std::process::id().to_be_bytes();
    let host =
        if cfg!(target_os = "linux") { [127, high | 0x80, middle, low] } else { [127, 0, 0, 1] };
    let seed = SocketAddr::from((host, 21_587)).to_string();
    write(&format!("echo {seed}"));
    let agent = Agent::start("a", &["--seed-command", &format!("sh '{}'", script.display())]);
    eventually("it tries the seed", || doctor_says(&agent, &seed));
    write("echo 127.0.0.1:9; echo throttled >&2; exit 3");
    eventually("it reports the failure", || doctor_says(&agent, "exit status 3 (throttled)"));
    assert_eq!(agent.request("GET", "/readyz", "").0, 503, "it starts no cluster of its own");

    let _seed = Agent::start("b", &["--bind", &seed]);
    eventually("it joins through the last seed", || agent.members().len() == 2);
}

#[test]
fn only_the_agent_runs_the_command_and_neither_its_start_nor_its_exit_waits() {
    let folder = tempfile::tempdir().expect("a folder");
    let [ids, environment] = ["ids", "environment"].map(|name| folder.path().join(name));
    let line =
        format!("env >'{}'; echo $$ >>'{}'; exec sleep 3600", environment.display(), ids.display());
    let ticket = headcount(&["ticket", "--new", "--seed", "127.0.0.1:9"]).stdout;
    let key = headcount(&["keygen"]).stdout;
    let variables = [
        ("HEADCOUNT_SEED_COMMAND", line.as_str()),
        ("HEADCOUNT_TICKET", ticket.trim()),
        ("HEADCOUNT_KEYS", key.trim()),
        ("CLOUD_REGION", "north"),
    ];
    let mut agent = Agent::start_with_variables(&variables, "a", &[]);
    let ids = || fs::read_to_string(&ids).unwrap_or_default();
    eventually("the command runs", || ids().ends_with('\n'));
    let environment = fs::read_to_string(environment).expect("written");
    assert!(environment.contains("CLOUD_REGION=north"));
    assert!(!environment.contains(ticket.trim()) && !environment.contains(key.trim()));

    assert_eq!(agent.send("PUT", "/v1/sessions/s", r#"{"ttl": "10m"}"#).0, 201);
    eventually("the session has joined", || agent.members().len() == 2);
    let problems = agent.view()["problems"].as_array().cloned().unwrap_or_default();
    assert!(!problems.iter().any(|it: &Value| it["kind"] == "seed_source"), "it is still running");
    agent.signal("TERM");
    assert_eq!(agent.process.wait(), Some(0));
    let process = ids().trim().parse().expect("a single run");
    eventually("the command has ended", || !runs(process));
}

#[test]
fn an_empty_command_is_refused() {
    assert_refused(&["agent", "--seed-command", " "], &["--seed-command", "prints seeds"]);
}
