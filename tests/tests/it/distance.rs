//! Voters in distant regions.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use headcount_tests::{Agent, Host, eventually, in_namespace, program, request, skip};
use serde_json::{Value, json};

/// The one-way delay.
const DELAY: Duration = Duration::from_millis(50);

const LEASE_MS: u64 = 10_000;

/// Requests the lease through the agent of a host. `None` while the voters do not answer.
fn claim(host: &Host, term: u64) -> Option<Value> {
    let body = json!({ "term": term, "lease_ms": LEASE_MS }).to_string();
    let (status, text) = request(&host.default_socket(), "POST", "/v1/leaders/g/claim", &body);
    (status == 200).then(|| serde_json::from_str(&text).expect("valid JSON"))
}

/// Repeats the request until the lease is granted, and returns the fencing token.
fn granted(host: &Host, term: u64) -> u64 {
    let mut token = None;
    eventually("the seat is granted", || {
        let answer = claim(host, term).filter(|answer| answer["answer"] == "granted");
        token = answer.and_then(|answer| answer["token"].as_u64());
        token.is_some()
    });
    token.expect("granted")
}

#[test]
fn voters_100_ms_apart_grant_renew_and_reassign_a_lease() {
    let has_python = Command::new("python3").arg("--version").output().is_ok();
    if !has_python || !Path::new("/dev/net/tun").exists() {
        return skip("/dev/net/tun and Python (apt install python3)");
    }
    program(); // A build may need the network.
    in_namespace("voters_100_ms_apart_grant_renew_and_reassign_a_lease", |net| {
        let places = [("n1", "10.99.0.1"), ("n2", "10.99.0.2"), ("n3", "10.99.0.3")];
        let (hosts, _distance) = net.distant_hosts(DELAY, places);
        let folder = tempfile::tempdir().expect("a folder");
        let key = hosts[0].headcount(&["keygen"]).stdout;
        let key_file = folder.path().join("keys");
        std::fs::write(&key_file, key).expect("a key file");
        let mut agents: Vec<Agent> = Vec::new();
        for (host, (name, _)) in hosts.iter().zip(places) {
            let mut command = host.command(program());
            command.args(["agent", "--name", name, "--bind", "0.0.0.0:7946"]);
            command.arg("--key-file").arg(&key_file).arg("--arbiter").arg(folder.path().join(name));
            command.args(places.iter().flat_map(|(voter, _)| ["--voter", voter]));
            if name != "n1" {
                command.args(["--seed", "10.99.0.1:7946"]);
            }
            agents.push(Agent::spawn(name, command));
        }

        let token = granted(&hosts[0], 1);
        for _ in 0..20 {
            std::thread::sleep(Duration::from_millis(LEASE_MS / 4));
            let answer = claim(&hosts[0], 1).expect("the voters answer in time");
            assert_eq!(answer["token"], token, "{answer}");
        }
        // The leader's agent is also a voter. The other two voters still form a majority.
        agents.remove(0).kill();
        let next = granted(&hosts[1], 1);
        assert!(next > token, "{next} after {token}");
    });
}
