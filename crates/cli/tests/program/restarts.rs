//! What the commands say around restarts and upgrades.

use std::io::{Read, Write};
use std::net::TcpStream;

use headcount_tests::{Agent, eventually, headcount};
use serde_json::json;

#[test]
fn members_lists_the_release_of_each_live_member() {
    let a = Agent::start("a", &[]);
    let _b = Agent::start("b", &["--seed", &a.gossip]);
    let release = env!("CARGO_PKG_VERSION");
    for source in [["--agent", &a.http], ["--node", &a.gossip]] {
        eventually("both have answered", || {
            let shown = headcount(&[&["members", "--releases", "--json"], &source[..]].concat());
            shown.json() == json!({ "a": release, "b": release })
        });
        eventually("the table has both", || {
            let shown = headcount(&[&["members", "--releases"], &source[..]].concat());
            shown.stdout == format!("name  release\na     {release}\nb     {release}\n")
        });
    }
}

#[test]
fn doctor_notes_that_members_have_different_voters() {
    let a = Agent::start("a", &["--voter", "a", "--voter", "b"]);
    let _b = Agent::start("b", &["--seed", &a.gossip, "--voter", "b", "--voter", "a"]);
    let _c = Agent::start("c", &["--seed", &a.gossip, "--voter", "a", "--voter", "c"]);
    let _without_voters = Agent::start("d", &["--seed", &a.gossip]);
    for source in [["--agent", &a.http], ["--node", &a.gossip]] {
        eventually("it is a note, and no problem", || {
            let shown = headcount(&[&["doctor"], &source[..]].concat());
            let note = "can have a quorum: [a, b] on a, b; [a, c] on c. This is expected during";
            shown.code == Some(0) && shown.stdout.contains(note)
        });
    }
}

#[test]
fn a_graceful_leave_after_a_crash_is_explained_as_a_leave() {
    let a = Agent::start("a", &[]);
    let says = |text: &str| {
        eventually(text, || headcount(&["explain", "b", "--agent", &a.http]).stdout.contains(text));
    };
    let b = Agent::start("b", &["--seed", &a.gossip]);
    says("b has been up");
    b.kill();
    says("declared down");
    let b = Agent::start("b", &["--seed", &a.gossip]);
    says("returned");
    b.signal("TERM");
    says("left the cluster");
}

#[test]
fn another_protocol_on_the_gossip_port_is_counted_and_is_no_key_problem() {
    let key = headcount(&["keygen"]).stdout;
    let agent = Agent::start_with_variables(&[("HEADCOUNT_KEYS", &key)], "a", &[]);
    for first_bytes in
        [&b"GET /metrics HTTP/1.1\r\n\r\n"[..], b"HEAD / HTTP/1.1\r\n\r\n", b"\x16\x03\x01\x02"]
    {
        let mut stream = TcpStream::connect(&agent.gossip).expect("it listens");
        stream.write_all(first_bytes).expect("it reads");
        // The agent closes or resets the connection.
        let _ = stream.read_to_end(&mut Vec::new());
    }
    let metrics = || agent.send("GET", "/metrics", "").1;
    eventually("all are counted", || metrics().contains("headcount_streams_foreign_total 3"));
    assert!(metrics().contains("headcount_streams_without_key_total 0"));
    eventually("the log names the HTTP port", || agent.log().contains("--http (7947 by default)"));
}
