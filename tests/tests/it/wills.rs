//! Fast crash detection (`--will`) between real processes: the kernel closes the streams, and
//! refuses the port probes.

use std::process::Command;
use std::time::{Duration, Instant};

use headcount_tests::{Agent, cluster_name, eventually, in_namespace, program, request};
use serde_json::{Value, json};

/// Starts a cluster so small that every agent watches all others, even after one more has joined.
fn cluster<const N: usize>(flags: &[&str]) -> [Agent; N] {
    let mut seed: Option<String> = None;
    std::array::from_fn(|number| {
        let agent = Agent::start_with(&format!("n{number}"), seed.as_deref().as_slice(), flags);
        seed.get_or_insert_with(|| agent.gossip.clone());
        agent
    })
}

/// Waits until each agent has begun to watch `count` processes, and has had a period to probe their
/// ports.
fn await_wills(agents: &[Agent], count: usize) {
    eventually("the wills are taken", || {
        agents.iter().all(|it| it.counter("wills_taken") >= count)
    });
    Agent::await_probes(agents, 2);
}

fn await_failure(agents: &[Agent], name: &str) {
    let path = format!("/v1/members/{name}");
    eventually("all know the failure", || {
        agents.iter().all(|it| it.get(&path)["status"] == "failed")
    });
}

/// Kills the member `victim`, which has joined these agents.
fn kill_with_proof(agents: &[Agent], victim: Agent) {
    await_wills(agents, agents.len());
    victim.kill();
    await_failure(agents, "victim");
    eventually("there is a proof", || agents.iter().any(|it| it.counter("failures_proven") == 1));
}

fn logged(agent: &Agent, name: &str) -> Vec<String> {
    let events = agent.events().into_iter().filter(|(_, _, member)| member == name);
    events
        .map(|(_, event, _)| event)
        .filter(|event| event == "failed" || event == "restarted")
        .collect()
}

fn a_death_is_proven(flags: &[&str]) {
    let agents = cluster::<3>(flags);
    kill_with_proof(&agents, Agent::start_with("victim", &[&agents[0].gossip], flags));
    eventually("it is logged", || logged(&agents[0], "victim") == ["failed"]);
}

/// An agent of the same cluster, with a command of its own.
fn join(mut command: Command, name: &str, seed: &Agent) -> Agent {
    command.args(["agent", "--name", name, "--cluster", &cluster_name(), "--seed", &seed.gossip]);
    command.args(["--bind", "127.0.0.1:0", "--http", "127.0.0.1:0"]);
    Agent::spawn(name, command)
}

#[test]
fn a_death_is_proven_in_an_encrypted_cluster() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let key = Command::new(program()).arg("keygen").output().expect("the program runs").stdout;
    std::fs::write(&file, key).expect("a key file");
    a_death_is_proven(&["--key-file", &file.path().display().to_string()]);
}

#[test]
fn a_death_is_proven_over_tcp_alone() {
    a_death_is_proven(&["--tcp-only"]);
}

#[test]
fn a_death_is_proven_for_the_first_process_of_a_container() {
    in_namespace("a_death_is_proven_for_the_first_process_of_a_container", |_| {
        let agents = cluster::<3>(&[]);
        let mut container = Command::new("unshare");
        container.args(["--pid", "--kill-child"]).arg(program());
        kill_with_proof(&agents, join(container, "victim", &agents[0]));
    });
}

#[test]
fn a_proxy_that_restarts_fails_nobody() {
    in_namespace("a_proxy_that_restarts_fails_nobody", |namespace| {
        let configuration = "defaults\n mode tcp\n timeout connect 5s\n timeout client 1h\n timeout server 1h\n\
                             listen mesh\n bind 127.0.0.1:8000\n server agent 127.0.0.1:7946 source 127.0.0.99\n";
        let start_proxy = || crate::proxies::start("haproxy", &["-db", "-f"], configuration);
        let Some(proxy) = start_proxy() else { return };
        eventually("it listens", || std::net::TcpStream::connect("127.0.0.1:8000").is_ok());
        namespace.redirect_tcp(7_946, 8_000, "127.0.0.99");
        // The proxy ends the stream of the will while the port of the watched process refuses
        // streams.
        let [watched] = cluster(&[]);
        let watcher =
            [Agent::start_with("watcher", &[&watched.gossip], &["--bind", "127.0.0.1:7946"])];
        await_wills(&watcher, 1);
        let port = watched.gossip.parse::<std::net::SocketAddr>().expect("an address").port();
        namespace.redirect_tcp(port, 8_001, "127.0.0.99");
        drop(proxy);
        let _proxy = start_proxy();
        await_wills(&watcher, 2);
        assert_eq!(watcher[0].counter("failures_proven"), 0);
        assert_eq!(watcher[0].get("/v1/members/n0")["status"], "alive");
    });
}

#[test]
fn the_seat_of_a_killed_agent_stays_taken_until_its_lease_is_over() {
    const LEASE: Duration = Duration::from_secs(6);
    let folder = tempfile::tempdir().expect("a folder");
    let [voter] = cluster(&["--voter", "n0", "--arbiter", &folder.path().display().to_string()]);
    let [n1, n2, victim] = ["n1", "n2", "victim"]
        .map(|name| Agent::start_with(name, &[&voter.gossip], &["--voter", "n0"]));
    let others = [voter, n1, n2];
    let is_granted = |agent: &Agent| {
        let claim = json!({ "term": 1, "lease_ms": LEASE.as_millis() as u64 }).to_string();
        let (_, answer) = request(&agent.http, "POST", "/v1/leaders/db/claim", &claim);
        serde_json::from_str::<Value>(&answer).expect("valid JSON")["answer"] == "granted"
    };
    await_wills(&others, 3);
    // This test is the service. It may lead for a lease from the moment in which it asked.
    let mut asked = Instant::now();
    eventually("it leads", || {
        asked = Instant::now();
        is_granted(&victim)
    });
    kill_with_proof(&others, victim);
    eventually("another leads", || is_granted(&others[1]));
    assert!(asked.elapsed() >= LEASE, "the seat was free after {:?}", asked.elapsed());
}
