//! Three agents stay while others come and go under new names, as with autoscaling.
//! `HEADCOUNT_TEST_RUNS` is the length of that churn in seconds.

use std::collections::VecDeque;
use std::fs;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use headcount_tests::{Agent, eventually, in_namespace, program, request};

use crate::watch::{Running, watch};

const START_INTERVAL: Duration = Duration::from_secs(1);

/// This many short-lived agents run at a time.
const WORKERS: usize = 5;

const IDLE_TIME: Duration = Duration::from_secs(40);

/// An agent may grow by this much for its buffers, and by this much for each member that is gone.
const BUFFERS_KIB: usize = 3_072;
const PER_NAME_KIB: usize = 2;

fn start(number: usize, seeds: &[&str]) -> Agent {
    let bind = format!("127.0.0.1:{}", 10_000 + number % 20_000);
    let tag = format!("http=:{}", 1 + number % 20_000);
    let flags = ["--bind", &bind, "--missing-ttl", "30s", "--tombstone-ttl", "20s", "--tag", &tag];
    Agent::start_with(&format!("n{number}"), seeds, &flags)
}

/// The bytes on the network, and the agents' CPU time in microseconds.
fn idle_cost(agents: &[Agent]) -> [u128; 2] {
    let totals = || {
        let devices = fs::read_to_string("/proc/thread-self/net/dev").expect("Linux");
        let bytes = devices
            .split_once("lo:")
            .and_then(|(_, it)| it.split_whitespace().next()?.parse().ok());
        [
            bytes.expect("a loopback device"),
            agents.iter().map(|it| it.usage().cpu.as_micros()).sum(),
        ]
    };
    let before: [u128; 2] = totals();
    sleep(IDLE_TIME);
    let after = totals();
    [0, 1].map(|index| after[index].saturating_sub(before[index]))
}

/// Ends each worker after a few seconds: a quarter leave, and the others are killed. Returns the
/// number of workers.
fn churn(agents: &[Agent], time: Duration) -> usize {
    let follow = |agent: &Agent| {
        let mut events = Command::new(program());
        Running::start(
            events.args(["events", "--follow", "--agent", &agent.http]).stdout(Stdio::null()),
        )
    };
    let mut clients: Vec<Running> = agents.iter().map(follow).collect();
    let (end, mut workers, mut count) = (Instant::now() + time, VecDeque::new(), 0);
    while Instant::now() < end {
        let agent = &agents[count % agents.len()];
        workers.push_back(start(agents.len() + count, &[&agent.gossip]));
        count += 1;
        if workers.len() > WORKERS {
            let mut worker = workers.pop_front().expect("a worker");
            if count % 4 == 0 {
                worker.signal("TERM");
                worker.wait();
            }
        }
        assert_eq!(request(&agent.http, "GET", "/metrics", "").0, 200);
        if count % 20 == 0 {
            clients[0] = follow(agent);
        }
        sleep(START_INTERVAL);
    }
    count
}

#[test]
fn an_old_cluster_costs_about_what_a_young_one_does() {
    program(); // A build may need the network.
    in_namespace("an_old_cluster_costs_about_what_a_young_one_does", |_| {
        let seconds = headcount_tiers::runs(60, 900);
        let agents =
            [start(0, &[]), start(1, &["127.0.0.1:10000"]), start(2, &["127.0.0.1:10000"])];
        Agent::await_probes(&agents, 15);
        let memory_kib = || agents.each_ref().map(|agent| agent.usage().anonymous_kib);
        let (young, young_kib) = (idle_cost(&agents), memory_kib());

        let folder = tempfile::tempdir().expect("a folder");
        let mut watcher = watch(
            &agents[0].http,
            "--serving --address-tag http --template prometheus --write targets",
        );
        let watcher = Running::start(watcher.current_dir(&folder).stderr(Stdio::null()));
        let names = churn(&agents, Duration::from_secs(seconds));
        eventually("all workers have expired", || agents.iter().all(|it| it.members().len() == 3));
        let targets =
            fs::read_to_string(folder.path().join("targets")).expect("the watcher's file");
        assert_eq!(targets.matches("127.0.0.1:").count(), 3, "{targets}");
        drop(watcher);

        let (old, old_kib) = (idle_cost(&agents), memory_kib());
        eprintln!("idle bytes and CPU µs: {young:?} young, {old:?} after {names} names");
        eprintln!("memory in KiB: {young_kib:?} young, {old_kib:?} old");
        assert!(old.into_iter().zip(young).all(|(old, young)| old * 2 <= young * 3));
        let growth_kib = BUFFERS_KIB + names * PER_NAME_KIB;
        assert!(old_kib.into_iter().zip(young_kib).all(|(old, young)| old <= young + growth_kib));
    });
}
