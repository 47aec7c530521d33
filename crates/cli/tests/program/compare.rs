//! Commands that compare members, and those that tell what happened.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use headcount_tests::{Agent, assert_refused, eventually, headcount};
use serde_json::Value;

use crate::fields::keys;

fn two() -> [Agent; 2] {
    let a = Agent::start("a", &[]);
    let b = Agent::start("b", &["--seed", &a.gossip]);
    eventually("both agree", || [&a, &b].iter().all(|agent| agent.view()["agree"] == 1));
    [a, b]
}

#[test]
fn views_of_two_members_are_compared() {
    let [a, b] = two();
    let diff = |other: &str| headcount(&["diff", "a", other, "--agent", &a.http]);
    let same = diff("b");
    assert_eq!((same.code, &*same.stdout), (Some(0), "a and b see the same members\n"));
    let unknown = diff("nobody");
    assert_eq!(unknown.code, Some(2));
    let error = format!(
        "error: no member is called nobody; `headcount members --all --agent {}` lists all\n",
        a.http
    );
    assert_eq!(unknown.stderr, error);
    // A stopped member cannot tell what it sees.
    b.signal("STOP");
    let silent = diff("b");
    assert_eq!(silent.code, Some(3), "{}", silent.stderr);
    b.signal("CONT");
}

#[test]
fn the_link_between_two_members_is_shown_in_both_directions() {
    let [a, _b] = two();
    let rtt = |more: &[&str]| headcount(&[&["rtt", "b", "a", "--agent", &a.http], more].concat());
    eventually("both have pinged", || {
        let directions = rtt(&["--json"]).json();
        directions.as_array().expect("a list").iter().all(|it| !it["link"]["latency_ms"].is_null())
    });
    let text = rtt(&[]).stdout;
    let ends = |line: &str| line.split_whitespace().take(2).collect::<Vec<_>>().join(" ");
    let lines: Vec<String> = text.lines().map(ends).collect();
    assert_eq!(lines, ["from to", "b a", "a b"], "{text}");
    assert_refused(&["rtt", "a", "a", "--agent", &a.http], &["name two"]);
}

#[test]
fn events_are_listed_and_followed() {
    let a = Agent::start("a", &[]);
    let follower = Command::new(env!("CARGO_BIN_EXE_headcount"))
        .args(["events", "--follow", "--json", "--agent", &a.http])
        .stdout(Stdio::piped())
        .spawn();
    let mut follower = follower.expect("the program is built");
    let lines = BufReader::new(follower.stdout.take().expect("piped")).lines();
    let mut events = lines.map(|line| -> Value {
        serde_json::from_str(&line.expect("text")).expect("each line is a document")
    });
    assert_eq!(events.next().expect("a snapshot")["event"], "snapshot");
    let b = Agent::start("b", &["--seed", &a.gossip]);
    let mut wait_for = |kind: &str| events.find(|event| event["event"] == kind).expect(kind);
    assert_eq!(wait_for("joined")["member"]["name"], "b");
    b.kill();
    assert_eq!(wait_for("failed")["member"]["name"], "b");
    follower.kill().expect("it runs");
    follower.wait().expect("a child");

    let past = || headcount(&["events", "--json", "--agent", &a.http]).stdout;
    eventually("the failure is listed", || past().contains("b failed"));
    let past: Vec<Value> =
        past().lines().map(|line| serde_json::from_str(line).expect("a document")).collect();
    assert_eq!(past[0]["text"], "b joined");
    let (failures, others): (Vec<_>, Vec<_>) = past.iter().partition(|it| it["event"] == "failed");
    assert_eq!(keys(failures[0]), ["at_ms", "event", "member", "reason", "text"]);
    for event in others {
        assert_eq!(keys(event), ["at_ms", "event", "member", "text"]);
    }
    let text = headcount(&["events", "--agent", &a.http]).stdout;
    assert!(text.lines().any(|line| line.ends_with("Z  b       joined")), "{text}");
}

#[test]
fn packages_get_completions_and_manual_pages() {
    for shell in ["bash", "zsh", "fish"] {
        let script = headcount(&["completions", shell]);
        assert!(script.code == Some(0) && script.stdout.contains("explain"), "{shell}");
        for internal in ["lead-guard", "lead-hook", "watch-render"] {
            assert!(!script.stdout.contains(internal), "{shell} offers {internal}");
        }
    }
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().to_str().expect("text");
    assert_eq!(headcount(&["man", path]).code, Some(0));
    assert!(directory.path().join("headcount-explain.1").exists());
    assert!(headcount(&["man"]).stdout.contains(".TH headcount"));
    assert_refused(&["man", "/no/such/folder"], &["/no/such/folder", "existing directory"]);
}
