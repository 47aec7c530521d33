//! A missing member is the same for people and programs, also when its record has expired.

use headcount_tests::{Agent, assert_refused, eventually, headcount};
use serde_json::{Value, json};

use crate::events::Reader;

fn get(agent: &Agent, path: &str) -> Value {
    serde_json::from_str(&agent.request("GET", path, "").1).expect("JSON")
}

fn printed(agent: &Agent, command: &str) -> String {
    let args: Vec<&str> = command.split(' ').chain(["--agent", &agent.http]).collect();
    headcount(&args).stdout
}

/// Starts a, b and c, and kills c. Returns the others as soon as a reports the failure, and that
/// event.
fn after_a_failure(options: &[&str]) -> ([Agent; 2], Value) {
    // A busy host must not make a live member fail.
    let options = [options, &["--detection-time", "2s"]].concat();
    let a = Agent::start("a", &options);
    let options = [&options[..], &["--seed", &a.gossip, "--tag", "role=db"]].concat();
    let [b, c] = ["b", "c"].map(|name| Agent::start(name, &options));
    eventually("all agree", || [&a, &b, &c].iter().all(|it| get(it, "/v1/view")["agree"] == 2));
    let mut events = Reader::open(&a, "/v1/events", "");
    events.until("snapshot");
    c.kill();
    let mut failures = std::iter::repeat_with(|| events.until("failed").data);
    ([a, b], failures.find(|event| event["member"]["name"] == "c").expect("c fails"))
}

/// What every route and command for programs says of c.
fn documents(agent: &Agent) -> Vec<Value> {
    let parse = |text: &str| serde_json::from_str::<Value>(text).expect("JSON");
    let past = printed(agent, "events --json");
    let failure = past.lines().rfind(|line| line.contains("c failed")).expect("its failure");
    let mut snapshot = Reader::open(agent, "/v1/events", "").until("snapshot").data;
    vec![
        get(agent, "/v1/members/c"),
        get(agent, "/v1/members")[2].take(),
        get(agent, "/v1/members/a/view")["members"][2].take(),
        get(agent, "/page/view")["members"][2].take(),
        snapshot["view"]["members"][2].take(),
        parse(&printed(agent, "members --status down --tag role=db --json"))["members"][0].take(),
        parse(&printed(agent, "explain c --json")),
        parse(failure)["member"].take(),
    ]
}

#[test]
fn a_member_without_a_record_keeps_its_status_reason_accusers_and_time_everywhere() {
    let ([a, _b], event) = after_a_failure(&["--tombstone-ttl", "1s"]);
    eventually("its record expires", || printed(&a, "doctor --json").contains("\"missing\""));
    eventually("its failure is recorded", || printed(&a, "events --json").contains("c failed"));
    let age = |member: &Value| member["since_s"].as_f64().expect("an age");
    let (before, documents, after) =
        (get(&a, "/v1/members/c"), documents(&a), get(&a, "/v1/members/c"));
    assert!(age(&before) >= 1.0 && before["accusation"]["by"].is_string(), "{before}");
    for member in documents {
        assert_eq!((&member["name"], &member["status"]), (&json!("c"), &json!("failed")));
        assert_eq!(member["accusation"], event["member"]["accusation"]);
        assert!((1.0..=age(&after)).contains(&age(&member)), "{member}");
    }
    let metrics = a.request("GET", "/metrics", "").1;
    assert!(metrics.contains("headcount_members{status=\"failed\"} 1\n"), "{metrics}");

    let reason = event["text"].as_str().and_then(|text| text.strip_prefix("c failed: "));
    let reason = reason.expect("a reason");
    assert_eq!(get(&a, "/page/view")["words"][2]["reason"], reason);
    for command in ["members", "health", "doctor", "explain c", "events"] {
        eventually(command, || printed(&a, command).contains(reason));
    }
    eventually("the expiry is listed", || printed(&a, "events").contains("no longer gossiped"));
    assert_eq!(printed(&a, "members").matches("✗ c ").count(), 1);
    eventually("b misses it too", || {
        get(&a, "/v1/members/b/view")["members"][2]["status"] == "failed"
    });

    printed(&a, "forget c --yes");
    eventually("it is forgotten", || get(&a, "/v1/members/c")["status"] != "failed");
}

#[test]
fn a_member_is_listed_only_while_it_is_missing() {
    let ([a, _b], _) = after_a_failure(&["--tombstone-ttl", "1s", "--missing-ttl", "2s"]);
    eventually("it is unknown", || a.request("GET", "/v1/members/c", "").0 == 404);
}

#[test]
fn health_drops_as_soon_as_a_member_without_fast_crash_detection_fails() {
    let ([a, _b], _) = after_a_failure(&["--will", "off"]);
    let health = get(&a, "/v1/health");
    assert!(health["missing"] != 0 && health["level"] != "HEALTHY", "{health}");
    assert_eq!(headcount(&["health", "--agent", &a.http]).code, Some(1));
}

#[test]
fn all_members_that_are_down_are_forgotten_at_once_although_all_bans_are_in_use() {
    let ([a, b], _) = after_a_failure(&["--tombstone-ttl", "1s"]);
    let d = Agent::start("d", &["--detection-time", "2s", "--seed", &a.gossip]);
    eventually("d joins", || [&a, &b].iter().all(|it| get(it, "/v1/view")["live"] == 3));
    d.kill();
    let missing = |count: u64| [&a, &b].iter().all(|it| get(it, "/v1/health")["missing"] == count);
    eventually("two are missing", || missing(2));
    assert_refused(&["forget", "--all-down", "--agent", &a.http], &["2 members", "--yes"]);
    assert_refused(&["forget", "c", "--all-down", "--agent", &a.http], &["--all-down"]);
    assert_refused(&["forget", "typo", "--yes", "--agent", &a.http], &["typo", "is unknown"]);

    for number in 0..headcount_wire::MAX_BANS {
        let ban = json!({"name": format!("x{number}"), "for": "1h", "reason": ""});
        assert_eq!(a.send("POST", "/v1/evict", &ban.to_string()).0, 200);
    }
    assert_eq!(printed(&a, "forget --all-down --yes"), "forgot 2 members\n");
    eventually("nobody is missing", || missing(0));
    assert_eq!(get(&a, "/v1/view")["live"], 2);
    assert_eq!(printed(&a, "forget --all-down"), "no member is down\n");
}
