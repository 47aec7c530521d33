//! `headcount wait`.

use std::io::Read;
use std::time::Duration;

use headcount_tests::{Agent, eventually, headcount, headcount_with, spawn};

use crate::inspect::{Embedded, closed_port};

#[test]
fn wait_retries_until_a_node_listens_and_the_members_have_converged() {
    let folder = tempfile::tempdir().expect("a folder");
    let socket = folder.path().join("agent.sock").display().to_string();
    let until = ["wait", "--members", "3", "--converged", "--timeout", "4m"];
    let mut early = spawn(&[], &[&until[..], &["--agent", &format!("unix:{socket}")]].concat());
    let first = Agent::start("a", &["--socket", &socket]);
    let _others = ["b", "c"].map(|name| Agent::start(name, &["--seed", &first.gossip]));
    assert_eq!(early.wait(), Some(0));
    let mut text = String::new();
    early.0.stdout.take().expect("piped").read_to_string(&mut text).expect("text");
    assert_eq!(text, "3 live members, converged\n");
    let by_node = headcount(&[&until[..], &["--node", &first.gossip]].concat());
    assert_eq!((by_node.code, by_node.stdout), (Some(0), text));
}

#[test]
fn a_wait_that_times_out_says_what_is_missing() {
    let cluster = Embedded::start(&["a", "b"], |node| node);
    cluster.kill(1);
    eventually("it names the members", || {
        let ended = cluster.run(&["wait", "--members", "2", "--timeout", "0s"]);
        assert_eq!(ended.code, Some(1));
        ended.stderr.contains("a sees 1 live member, not 2: a; down: b")
    });

    let (_held, closed) = closed_port();
    let ended = headcount(&["wait", "--node", &closed, "--timeout", "300ms"]);
    assert_eq!(ended.code, Some(1));
    assert!(ended.stderr.contains("timed out after 300ms: node "), "{}", ended.stderr);

    let outside = Agent::start("c", &["--seed", &closed]);
    eventually("it says that c has not joined", || {
        let ended = headcount(&["wait", "--node", &outside.gossip, "--timeout", "0s"]);
        assert_eq!(ended.code, Some(1));
        ended.stderr.contains("NOT JOINED")
    });
}

#[test]
fn a_live_member_that_does_not_answer_prevents_convergence() {
    let slow = |node: headcount::Builder| node.detection_time(Duration::from_secs(60));
    let cluster = Embedded::start(&["a"], slow);
    let seed = cluster.nodes[0].address().to_string();
    let paused = Agent::start("b", &["--seed", &seed]);
    assert_eq!(
        cluster.run(&["wait", "--members", "2", "--converged", "--timeout", "4m"]).code,
        Some(0)
    );
    paused.signal("STOP");
    eventually("it names b", || {
        let ended = cluster.run(&["wait", "--converged", "--timeout", "0s"]);
        ended.code == Some(1) && ended.stderr.contains("no answer: b")
    });
    let census = cluster.run(&["view", "--census"]);
    assert!(
        census.code == Some(1) && census.stdout.contains("convergence unknown"),
        "{}",
        census.stdout
    );
    assert_eq!(cluster.run(&["view"]).code, Some(0));
    let doctor = headcount(&["doctor", "--agent", &paused.http]).stderr;
    assert!(doctor.contains("frozen") && !doctor.contains("--agent"), "{doctor}");
    let (_held, closed) = closed_port();
    let doctor = headcount(&["doctor", "--agent", &closed]).stderr;
    assert!(doctor.contains("not running") && doctor.contains("journalctl"), "{doctor}");
}

#[test]
fn a_wrong_key_ends_the_wait_at_once() {
    let agent = Agent::start("a", &[]);
    let key = headcount(&["keygen"]).stdout;
    let args = ["wait", "--node", &agent.gossip, "--timeout", "1000years"];
    let ended = headcount_with(&[("HEADCOUNT_KEYS", &key)], &args);
    assert!(ended.code == Some(2) && ended.stderr.contains("not encrypted"), "{}", ended.stderr);
}

#[test]
fn an_agent_has_caught_up_once_it_has_the_maps_of_a_peer() {
    let a = Agent::start("a", &[]);
    let wait = |agent: &Agent, more: &[&str]| {
        headcount(&[&["wait", "--caught-up", "--agent", &agent.http], more].concat())
    };
    let alone = wait(&a, &["--timeout", "0s"]);
    assert!(alone.code == Some(1) && alone.stderr.contains("not 2"), "{}", alone.stderr);
    assert_eq!(wait(&a, &["--members", "1", "--timeout", "4m"]).code, Some(0));
    assert!(a.send("PUT", "/v1/maps/m/k", "value").0 < 300);
    let b = Agent::start("b", &["--seed", &a.gossip]);
    assert_eq!(wait(&b, &["--timeout", "4m"]).stdout, "2 live members, caught up\n");
    assert_eq!(b.send("GET", "/v1/maps/m/k", "").0, 200);
    assert_eq!(headcount(&["wait", "--caught-up", "--node", &b.gossip]).code, Some(0));
}

#[test]
fn a_wait_for_all_members_says_how_to_replace_a_dead_voter() {
    let voters = ["--voter", "a", "--voter", "b", "--voter", "c", "--detection-time", "1s"];
    let a = Agent::start("a", &voters);
    let join = |name: &str| Agent::start(name, &[&voters[..], &["--seed", &a.gossip]].concat());
    let wait = |more: &[&str]| {
        headcount(&[&["wait", "--members", "3", "--agent", &a.http], more].concat())
    };
    let _b = join("b");
    let c = join("c");
    assert_eq!(wait(&["--converged", "--timeout", "4m"]).code, Some(0));

    drop(c);
    eventually("it names the remedy", || {
        let ended = wait(&["--caught-up", "--timeout", "0s"]);
        ended.code == Some(1) && ended.stderr.contains("its replacement under the same name")
    });
}

#[test]
fn an_agent_that_is_alone_does_not_count_its_silent_peer() {
    let a = Agent::start_with("a", &[], &["--detection-time", "30s"]);
    let b = Agent::start("b", &["--seed", &a.gossip]);
    let wait = |count: &str, timeout: &str| {
        headcount(&["wait", "--members", count, "--timeout", timeout, "--agent", &a.http]).code
    };
    assert_eq!(wait("2", "4m"), Some(0));
    b.signal("STOP");
    eventually("a is alone", || a.get("/v1/view")["doubt"]["reason"] == "alone");
    assert_eq!(wait("2", "0s"), Some(1));
}
