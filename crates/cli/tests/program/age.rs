//! Agents that have lost many members long ago.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, UNIX_EPOCH};

use headcount_tests::{Agent, assert_refused, cluster_name, eventually, headcount, spawn};
use serde_json::{Value, json};
use tempfile::TempDir;

fn get(agent: &Agent, path: &str) -> Value {
    serde_json::from_str(&agent.request("GET", path, "").1).expect("JSON")
}

/// An agent whose state file lists members that failed ten hours ago.
fn missing_for_hours(count: usize) -> (Agent, TempDir) {
    let lost_ms = (UNIX_EPOCH.elapsed().expect("a clock") - Duration::from_hours(10)).as_millis();
    let member =
        |it| json!({"name": format!("api-{it}"), "address": "127.0.0.1:1", "lost_ms": lost_ms});
    let members: Vec<Value> = (0..count).map(member).collect();
    let state = json!({
        "version": 1, "cluster": cluster_name(), "name": "a", "generation": 1, "peers": [], "epoch": 0, "bans": [],
        "members": members,
    });
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("state").display().to_string();
    std::fs::write(&path, state.to_string()).expect("written");
    let agent = Agent::start("a", &["--state", &path]);
    let metric = format!("headcount_members{{status=\"failed\"}} {count}\n");
    eventually("they are missing", || agent.request("GET", "/metrics", "").1.contains(&metric));
    (agent, folder)
}

/// A proxy for the agent. Returns its address, and the bytes that the agent has sent on each
/// connection.
fn counting_proxy(agent: &Agent) -> (String, Arc<Mutex<Vec<usize>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("bound").to_string();
    let (http, counts) = (agent.http.clone(), Arc::new(Mutex::new(Vec::new())));
    let shared = Arc::clone(&counts);
    thread::spawn(move || -> io::Result<()> {
        for (index, client) in listener.incoming().enumerate() {
            let (mut client, mut server) = (client?, TcpStream::connect(&http)?);
            let (mut from, mut to, counts) =
                (client.try_clone()?, server.try_clone()?, Arc::clone(&shared));
            counts.lock().expect("no panic").push(0);
            thread::spawn(move || io::copy(&mut from, &mut to).and(to.shutdown(Shutdown::Both)));
            thread::spawn(move || -> io::Result<()> {
                let mut buffer = [0; 4_096];
                while let length @ 1.. = server.read(&mut buffer)? {
                    counts.lock().expect("no panic")[index] += length;
                    client.write_all(&buffer[..length])?;
                }
                Ok(())
            });
        }
        Ok(())
    });
    (address, counts)
}

/// The number of reads depends on timing, so this compares the largest answer.
#[test]
fn a_watch_of_serving_members_does_not_download_old_failures() {
    let [young, old] = [0, 10_000].map(|count| {
        let (agent, _folder) = missing_for_hours(count);
        let (proxy, counts) = counting_proxy(&agent);
        let mut watch = spawn(&[], &["watch", "--serving", "--agent", &proxy]);
        let mut lines = BufReader::new(watch.0.stdout.take().expect("piped")).lines();
        assert!(lines.next().is_some());
        assert_eq!(agent.send("PATCH", "/v1/tags", r#"{"role": "db"}"#).0, 200);
        assert!(lines.any(|line| line.expect("text").contains("db")));
        counts.lock().expect("no panic").iter().copied().max().expect("an answer")
    });
    eprintln!("{old} bytes with 10,000 missing members, {young} without");
    assert!(old <= 2 * young);
}

#[test]
fn old_failures_are_omitted_only_on_request() {
    let (agent, _folder) = missing_for_hours(30);
    let len = |list: &Value| list.as_array().expect("a list").len();
    for (query, listed) in [("", 31), ("?failed_within=11h", 31), ("?failed_within=9h", 1)] {
        let view = get(&agent, &format!("/v1/view{query}"));
        assert_eq!((len(&view["members"]), &view["failed_lately"]), (listed, &json!(30)));
    }
    for query in ["", "status=failed", "serving=false"] {
        assert!(len(&get(&agent, &format!("/v1/members?{query}"))) >= 30, "{query}");
    }
    let down = headcount(&["watch", "--once", "--status", "down", "--agent", &agent.http]);
    assert_eq!(len(&down.json()["members"]), 30);
    for route in ["view", "events", "proven-dead"] {
        assert_eq!(agent.request("GET", &format!("/v1/{route}?failed_within=x"), "").0, 400);
    }
}

#[test]
fn the_latest_failure_is_listed_first() {
    let (a, _folder) = missing_for_hours(60);
    let postgres = Agent::start("postgres", &["--seed", &a.gossip]);
    eventually("it joins", || get(&a, "/v1/view")["live"] == 2);
    postgres.kill();
    eventually("it fails", || get(&a, "/v1/view")["live"] == 1);
    let members = headcount(&["members", "--agent", &a.http]).stdout;
    let first = members.lines().find(|line| line.starts_with('✗'));
    assert!(first.is_some_and(|line| line.contains("postgres")), "{members}");
    let doctor = headcount(&["doctor", "--agent", &a.http]).stdout;
    assert!(doctor.contains("postgres") && doctor.contains("45 more members"), "{doctor}");
}

#[test]
fn a_member_is_forgotten_after_it_has_stopped_being_missing() {
    let a = Agent::start("a", &["--tombstone-ttl", "2s", "--missing-ttl", "3s"]);
    let b = Agent::start("b", &["--seed", &a.gossip]);
    eventually("b joins", || get(&a, "/v1/view")["live"] == 2);
    b.kill();
    eventually("b is unknown", || a.request("GET", "/v1/members/b", "").0 == 404);
    assert_refused(&["forget", "c", "--yes", "--agent", &a.http], &["is unknown"]);
    assert_eq!(headcount(&["forget", "b", "--yes", "--agent", &a.http]).stdout, "b is forgotten\n");
    eventually("its address is dropped", || {
        a.request("GET", "/metrics", "").1.contains("buffer_entries{buffer=\"roster\"} 0\n")
    });
}
