//! `headcount state` and `/v1/state`: keys that members write for all others.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use headcount_tests::{Agent, assert_refused, eventually, headcount};
use serde_json::{Value, json};

use crate::events::Reader;

fn run(agent: &Agent, arguments: &[&str]) -> String {
    let ended = headcount(&[&["state"], arguments, &["--agent", &agent.http]].concat());
    assert_eq!(ended.code, Some(0), "{arguments:?}: {}", ended.stderr);
    ended.stdout
}

#[test]
fn a_key_written_at_one_agent_is_read_at_another() {
    let a = Agent::start("a", &[]);
    let b = Agent::start("b", &["--seed", &a.gossip]);
    eventually("two members", || b.members().len() == 2);
    run(&a, &["set", "shards/7", "leader"]);
    run(&b, &["set", "shards/8", "follower", "--for", "1h"]);
    eventually("b reads it", || run(&b, &["list", "shards/"]).contains("shards/7"));
    assert_eq!(run(&b, &["get", "shards/7", "--member", "a"]), "leader");
    let missing = headcount(&["state", "get", "shards/7", "--agent", &b.http]);
    assert_eq!(missing.code, Some(2), "it is no key of b");
    assert!(missing.stderr.contains("b has no key shards/7"), "{}", missing.stderr);

    run(&a, &["delete", "shards/7"]);
    eventually("it is gone", || !run(&b, &["list"]).contains("shards/7"));
    eventually("a reads the key of b", || run(&a, &["list"]).contains("shards/8"));
    let listed = headcount(&["state", "list", "--json", "--agent", &a.http]).json();
    let expected = json!([{"member": "b", "key": "shards/8", "value": "follower"}]);
    assert_eq!(listed, expected);
}

#[test]
fn too_long_keys_and_values_are_refused() {
    let a = Agent::start("a", &[]);
    let long = "k".repeat(256);
    let refused = headcount(&["state", "set", &long, "x", "--agent", &a.http]);
    assert_eq!(refused.code, Some(2));
    assert!(refused.stderr.contains("1 to 255"), "{}", refused.stderr);
    assert_eq!(a.send("PUT", "/v1/state/k", &"x".repeat(65_537)).0, 413);
    assert_eq!(a.send("PUT", "/v1/state/k?for=5", "x").0, 400);
    assert_eq!(a.send("PUT", "/v1/state/k", &"x".repeat(65_536)).0, 204);
}

/// Sends a request for the key `k`. Returns the status, the ETag and the body.
fn exchange(agent: &Agent, method: &str, header: &str, body: &str) -> (u16, String, String) {
    exchange_at("/v1/state/k", agent, method, header, body)
}

fn exchange_at(
    path: &str,
    agent: &Agent,
    method: &str,
    header: &str,
    body: &str,
) -> (u16, String, String) {
    let (status, head, body) =
        headcount_tests::exchange(&agent.http, &agent.http, method, path, header, body);
    let etag = head.lines().find_map(|line| line.strip_prefix("etag: "));
    (status, etag.unwrap_or_default().to_owned(), body)
}

#[test]
fn a_conditional_write_never_replaces_a_value_that_its_client_has_not_seen() {
    let a = Agent::start("a", &[]);
    let create = "If-None-Match: *\r\n";
    let (status, first, _) = exchange(&a, "PUT", create, "1");
    assert!(status == 204 && first.starts_with('"'), "{status} {first}");
    assert_eq!(exchange(&a, "PUT", create, "2").0, 412, "it exists");
    assert_eq!(exchange(&a, "GET", "", ""), (200, first.clone(), "1".to_owned()));

    let if_first = format!("If-Match: {first}\r\n");
    let (status, second, _) = exchange(&a, "PUT", &if_first, "2");
    assert!(status == 204 && second != first, "{status} {second}");
    for method in ["PUT", "DELETE"] {
        let (status, _, body) = exchange(&a, method, &if_first, "");
        let error = serde_json::from_str::<Value>(&body).expect("JSON")["error"].take();
        assert_eq!((status, &error["code"]), (412, &json!("precondition_failed")));
        assert!(error["message"].as_str().is_some_and(|text| text.contains(&second)), "{error}");
        assert!(error["remedy"].is_string(), "{error}");
    }
    assert_eq!(exchange(&a, "PUT", "", "2"), (204, second.clone(), String::new()), "no change");
    let any_of_two = format!("If-Match: {first}, {second}\r\n");
    assert_eq!(exchange(&a, "DELETE", &any_of_two, "").0, 204);
    assert_eq!(exchange(&a, "PUT", "If-Match: *\r\n", "3").0, 412, "it is gone");

    a.kill();
    let a = Agent::start("a", &[]);
    let (_, again, _) = exchange(&a, "PUT", create, "1");
    assert_ne!(again, first, "another process wrote it");
}

#[test]
fn changes_begin_with_a_snapshot_and_resume_after_the_last_one_read() {
    let a = Agent::start("a", &[]);
    let open = |header: &str| Reader::open(&a, "/v1/state-changes?prefix=job/", header);
    let put = |key: &str, value: &str| {
        assert_eq!(a.send("PUT", &format!("/v1/state/{key}"), value).0, 204);
    };
    let set = |key: &str, value: &str| json!({"member": "a", "key": key, "value": value});
    let event =
        |key: &str, value: &str| json!({"event": "set", "member": "a", "key": key, "value": value});
    put("job%2F1", "x");
    let mut reader = open("");
    let snapshot = reader.next().expect("a snapshot");
    assert_eq!(snapshot.data, json!({"event": "snapshot", "keys": [set("job/1", "x")]}));
    put("other", "z");
    put("job%2F2", "y");
    assert_eq!(reader.next().expect("a change").data, event("job/2", "y"));
    drop(reader);

    assert_eq!(a.send("DELETE", "/v1/state/job%2F1", "").0, 204);
    put("job%2F3", "z");
    let mut resumed = open(&format!("Last-Event-ID: {}\r\n", snapshot.id));
    let missed: Vec<Value> = (0..3).map(|_| resumed.next().expect("a change").data).collect();
    let deleted = json!({"event": "deleted", "member": "a", "key": "job/1"});
    assert_eq!(missed, [event("job/2", "y"), deleted, event("job/3", "z")]);

    let keys = json!([set("job/2", "y"), set("job/3", "z")]);
    let mut foreign = open("Last-Event-ID: 1-1\r\n");
    let snapshot = foreign.next().expect("a snapshot");
    assert_eq!(snapshot.data, json!({"event": "snapshot", "keys": keys}));
}

#[test]
fn watch_continues_when_the_agent_has_restarted() {
    let a = Agent::start("a", &[]);
    run(&a, &["set", "k", "old"]);
    let watcher = Command::new(env!("CARGO_BIN_EXE_headcount"))
        .args(["state", "watch", "--agent", &a.http])
        .stdout(Stdio::piped())
        .spawn();
    let mut watcher = watcher.expect("the program is built");
    let mut lines = BufReader::new(watcher.stdout.take().expect("piped")).lines();
    let mut next = || lines.next().expect("a line").expect("text");
    assert_eq!([next(), next()], ["1 key:", "a k = old"]);
    let http = a.http.clone();
    a.kill();
    let a = Agent::start("a", &["--http", &http]);
    assert_eq!(next(), "0 keys:");
    run(&a, &["set", "k", "new"]);
    assert_eq!(next(), "a k = new");
    watcher.kill().expect("it runs");
    watcher.wait().expect("a child");
}

#[test]
fn keys_of_a_member_that_fails_are_deleted_for_clients() {
    let a = Agent::start("a", &[]);
    let b = Agent::start("b", &["--seed", &a.gossip]);
    let mut reader = Reader::open(&a, "/v1/state-changes?prefix=job/", "");
    assert_eq!(reader.next().expect("a snapshot").data["keys"], json!([]));
    run(&b, &["set", "other", "x"]);
    run(&b, &["set", "job/1", "x"]);
    assert_eq!(reader.next().expect("a change").data["event"], "set");
    b.kill();
    let deleted = json!({"event": "deleted", "member": "b", "key": "job/1"});
    assert_eq!(reader.next().expect("a change").data, deleted);
}

#[test]
fn any_member_writes_a_shared_map() {
    let a = Agent::start("a", &[]);
    let b = Agent::start("b", &["--seed", &a.gossip]);
    let silences = ["--map", "silences", "--lifetime", "5d"];
    let run = |agent, arguments: &[&str]| run(agent, &[arguments, &silences].concat());
    run(&a, &["set", "disk/full", "ops"]);
    eventually("b reads it", || run(&b, &["list", "disk/"]).contains("ops"));
    run(&b, &["set", "disk/full", "dev"]);
    eventually("a reads it", || run(&a, &["get", "disk/full"]) == "dev");
    assert_eq!(run(&a, &["list"]), "key        value\ndisk/full  dev\n");

    let other = headcount(&["state", "get", "disk/full", "--map", "silences", "--agent", &a.http]);
    assert_eq!(other.code, Some(2), "another lifetime is another map");
    assert!(other.stderr.contains("--lifetime"), "{}", other.stderr);
    assert_eq!(self::run(&a, &["list", "--json"]), "[]\n", "it is no key of a member");
    let maps = "map       entries  lifetime\nsilences  1        5days\n";
    assert_eq!(self::run(&a, &["maps"]), maps);

    run(&b, &["delete", "disk/full"]);
    eventually("it is gone", || run(&a, &["list"]).contains("no such keys"));
    assert_eq!(self::run(&a, &["maps", "--json"]), "[]\n");
}

#[test]
fn the_latest_write_to_a_shared_map_wins() {
    let a = Agent::start("a", &[]);
    let path = "/v1/maps/nflog/team%2Fops";
    let put = |written: &str, value: &str| {
        let (status, body) = a.send("PUT", &format!("{path}?written={written}"), value);
        let error = serde_json::from_str::<Value>(&body).unwrap_or_default();
        (status, error["error"]["code"].as_str().unwrap_or_default().to_owned())
    };
    let (written, not_latest) = ((204, String::new()), (409, "not_latest".to_owned()));
    assert_eq!(put("2025-12-21T08:30:00Z", "second"), written);
    assert_eq!(put("2025-12-21T08:29:59Z", "first"), not_latest);
    assert_eq!(put("1766305800000", "second"), written, "the same write again");
    assert_eq!(put("1766305800001", "third"), written);
    let invalid = (400, "invalid_request".to_owned());
    assert_eq!(put("yesterday", "x"), invalid);
    assert_eq!(put("9999-01-01T00:00:00Z", "x"), invalid, "far ahead");
    assert_eq!(a.send("GET", path, ""), (200, "third".to_owned()));
    assert_eq!(a.send("PUT", &format!("{path}?lifetime=5"), "x").0, 400);
    assert_eq!(a.send("PUT", path, &"x".repeat(65_537)).0, 413);
}

#[test]
fn a_conditional_write_to_a_shared_map_needs_the_present_value() {
    let (a, path) = (Agent::start("a", &[]), "/v1/maps/ring/i-1");
    let create = "If-None-Match: *\r\n";
    let (status, first, _) = exchange_at(path, &a, "PUT", create, "1");
    assert_eq!((status, exchange_at(path, &a, "PUT", create, "2").0), (204, 412));
    assert_eq!(exchange_at(path, &a, "GET", "", ""), (200, first.clone(), "1".to_owned()));
    let if_first = format!("If-Match: {first}\r\n");
    assert_eq!(exchange_at(path, &a, "PUT", &if_first, "2").0, 204);
    assert_eq!(exchange_at(path, &a, "PUT", &if_first, "3").0, 412);
    assert_eq!(exchange_at(path, &a, "DELETE", &if_first, "").0, 412);
    assert_eq!(a.send("GET", path, ""), (200, "2".to_owned()));
}

#[test]
fn changes_of_a_shared_map_resume_and_tell_what_expires() {
    let a = Agent::start("a", &[]);
    let open = |query: &str, header: &str| {
        Reader::open(&a, &format!("/v1/map-changes?map=silences{query}"), header)
    };
    let put = |path: &str| assert_eq!(a.send("PUT", &format!("/v1/maps/{path}"), "x").0, 204);
    let deleted = |key: &str| json!({"event": "deleted", "key": key});
    put("silences/1");
    let snapshot = open("", "").next().expect("a snapshot");
    let keys = json!([{"key": "1", "value": "x"}]);
    assert_eq!(snapshot.data, json!({"event": "snapshot", "keys": keys}));
    put("other/2");
    put("silences/3");
    assert_eq!(a.send("DELETE", "/v1/maps/silences/1", "").0, 204);
    let mut resumed = open("", &format!("Last-Event-ID: {}\r\n", snapshot.id));
    let set = json!({"event": "set", "key": "3", "value": "x"});
    assert_eq!(resumed.next().expect("a change").data, set);
    assert_eq!(resumed.next().expect("a change").data, deleted("1"));

    let mut expiring = open("&lifetime=2s", "");
    assert_eq!(expiring.next().expect("a snapshot").data["keys"], json!([]));
    put("silences/4?lifetime=2s");
    while expiring.next().expect("a change").data != deleted("4") {}
}

#[test]
fn a_write_that_waits_is_safe_or_says_that_it_is_not() {
    let set = |agent: &Agent| {
        let ended = headcount(&["state", "set", "k", "v", "--map", "m", "--agent", &agent.http]);
        assert_eq!(ended.code, Some(0), "{}", ended.stderr);
        ended.stderr
    };
    let a = Agent::start_with("a", &[], &["--detection-time", "30s"]);
    assert_eq!(a.send("PUT", "/v1/maps/m/k?wait=true", "v").0, 202);
    assert_eq!(a.send("PUT", "/v1/maps/m/k", "v").0, 204);
    assert_eq!(set(&a), "", "a sole agent without a state file");

    let b = Agent::start("b", &["--seed", &a.gossip]);
    eventually("two members", || a.members().len() == 2 && b.members().len() == 2);
    let large = "x".repeat(60_000);
    assert_eq!(a.send("PUT", "/v1/maps/m/large", &large).0, 204);
    assert_eq!(b.send("GET", "/v1/maps/m/large", ""), (200, large));
    assert_eq!(a.send("DELETE", "/v1/maps/m/large?wait=true", "").0, 204);
    assert_eq!(b.send("GET", "/v1/maps/m/large", "").0, 404);

    b.signal("STOP");
    assert!(set(&a).contains("warning: the change is made, but may be lost"));
    for method in ["PUT", "DELETE"] {
        assert_eq!(a.send(method, "/v1/maps/m/k", "").0, 202);
        assert_eq!(a.send(method, "/v1/maps/m/k?wait=false", "").0, 204);
    }
}

#[test]
fn a_lasting_map_is_noted_only_on_a_reachable_agent_without_a_choice_about_saving() {
    let folder = tempfile::tempdir().expect("a folder");
    let state = folder.path().join("state").display().to_string();
    // The agents are alone, so they send nothing to this address.
    let reachable = "--advertise=192.0.2.1:7946";
    let options: [&[&str]; 4] =
        [&[reachable], &[], &[reachable, "--state", &state], &[reachable, "--save-maps=off"]];
    let agents = options.map(|options| Agent::start("a", &[options, &["--plain"]].concat()));
    let notes = |agent: &Agent| agent.get("/v1/health")["notes"].to_string();
    let has_note = |agent: &Agent| notes(agent).contains("does not save");

    for path in ["m/k?lifetime=1h", "m/k?lifetime=2h"] {
        assert_eq!(agents[0].send("PUT", &format!("/v1/maps/{path}"), "v").0, 204);
    }
    eventually("the maps are checked", || notes(&agents[0]).contains("different lifetimes"));
    assert!(!has_note(&agents[0]));
    for agent in &agents {
        for path in ["n/k", "n/k?lifetime=1h"] {
            assert_eq!(agent.send("PUT", &format!("/v1/maps/{path}"), "v").0, 204);
        }
    }
    eventually("the map is noted", || has_note(&agents[0]));
    for agent in &agents[1..] {
        eventually("the maps are checked", || notes(agent).contains("different lifetimes"));
        assert!(!has_note(agent), "{}", notes(agent));
    }
}

#[test]
fn a_confirmed_write_survives_the_kill_of_a_sole_agent_unless_it_saves_no_maps() {
    for (save, status) in [("on", 200), ("off", 404)] {
        let folder = tempfile::tempdir().expect("a folder");
        let state = folder.path().join("state").display().to_string();
        let start = || Agent::start("a", &["--state", &state, "--save-maps", save]);
        let a = start();
        for value in ["1", "2", "3"] {
            run(&a, &["set", "k", value, "--map", "m"]);
        }
        a.kill();
        let (found, value) = start().send("GET", "/v1/maps/m/k", "");
        assert_eq!((found, value == "3"), (status, status == 200), "{value}");
        assert_eq!(folder.path().join("state.maps").exists(), status == 200);
    }
}

#[test]
fn from_the_start_of_its_leave_an_agent_is_not_ready_and_confirms_no_map_write() {
    let a = Agent::start_with("a", &[], &["--detection-time", "30s"]);
    let b = Agent::start("b", &["--seed", &a.gossip]);
    eventually("b is ready", || b.send("GET", "/readyz", "").0 == 200);
    assert_eq!(b.send("PUT", "/v1/maps/m/k", "v").0, 204);
    // The silent peer makes the leave last for three seconds.
    a.signal("STOP");
    b.signal("TERM");
    eventually("b is not ready", || b.send("GET", "/readyz", "").0 == 503);
    for method in ["PUT", "DELETE"] {
        assert_eq!(b.send(method, "/v1/maps/m/k", "").0, 503);
    }
    assert_eq!(b.send("GET", "/v1/maps/m/k", ""), (200, "v".to_owned()));
}

fn import(agent: &Agent, list: &Value) -> headcount_tests::Finished {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, list.to_string()).expect("written");
    let path = file.path().to_str().expect("text");
    headcount(&["state", "import", "--map", "m", path, "--agent", &agent.http])
}

#[test]
fn an_import_keeps_other_entries_and_succeeds_only_when_its_own_are_safe() {
    let a = Agent::start("a", &[]);
    run(&a, &["set", "other", "1", "--map", "m"]);
    let binary = json!({"key": "binary", "value": null, "value_base64": "/wA="});
    let list = json!([binary, {"key": "text", "value": "2"}]);
    let alone = import(&a, &list);
    assert!(alone.code == Some(1) && alone.stderr.contains("only host"), "{}", alone.stderr);

    let b = Agent::start("b", &["--seed", &a.gossip]);
    eventually("b has joined", || {
        b.request("GET", "/readyz", "").0 == 200 && a.members().len() == 2
    });
    eventually("it is safe", || import(&a, &list).stdout == "imported 2 keys\n");
    a.kill();
    let all = json!([binary, {"key": "other", "value": "1"}, {"key": "text", "value": "2"}]);
    assert_eq!(b.get("/v1/maps/m"), all);
}

#[test]
fn an_import_writes_nothing_if_an_entry_or_the_total_size_is_wrong() {
    let a = Agent::start("a", &[]);
    let entry = |key: &str, bytes| json!({"key": key, "value": "x".repeat(bytes)});
    let too_many = Vec::from_iter((0..1_024).map(|key| entry(&key.to_string(), 65_536)));
    for (last, hint) in [
        (vec![entry("", 1)], "entry 2: the key has 0 bytes"),
        (vec![entry("k", 65_537)], "65537 bytes"),
        (vec![entry("first", 1)], "appears twice"),
        (vec![json!({"key": "k"})], "needs one value"),
        (vec![json!({"key": "k", "value_base64": "?"})], "not Base64"),
        (vec![json!({"member": "a", "key": "k", "value": ""})], "--map"),
        (vec![json!(7)], "state list"),
        (too_many, "have room for 67108864"),
    ] {
        let refused = import(&a, &[vec![entry("first", 1)], last].concat().into());
        assert!(refused.code == Some(2) && refused.stderr.contains(hint), "{}", refused.stderr);
    }
    assert_eq!(a.get("/v1/maps"), json!([]));
}

#[test]
fn a_command_without_the_lifetime_is_refused_while_only_a_namesake_has_entries() {
    let a = Agent::start("a", &[]);
    let line = |line: &'static str| Vec::from_iter(line.split(' '));
    let has_note = || a.get("/v1/health")["notes"].to_string().contains("different lifetimes");
    run(&a, &line("set disk ops --map silences --lifetime 5d"));
    for command in
        ["delete disk", "get disk", "set fan x", "list", "list --json", "watch", "import"]
    {
        let arguments = [line("state"), line(command), line("--map silences --agent")].concat();
        let advice = ["--lifetime 5days", "--lifetime forever"];
        assert_refused(&[&arguments[..], &[&a.http]].concat(), &advice);
    }
    assert_eq!(run(&a, &line("get disk --map silences --lifetime 5days")), "ops");
    assert!(!has_note());

    run(&a, &line("set fan x --map silences --lifetime forever"));
    assert_eq!(run(&a, &line("get fan --map silences")), "x");
    assert!(run(&a, &["maps"]).contains("forever"));
    eventually("the namesakes are noted", has_note);
    run(&a, &line("delete fan --map silences"));
    eventually("the note ends", || !has_note());
}

#[test]
fn a_lifetime_of_zero_and_a_long_map_name_are_refused_with_their_cause() {
    let a = Agent::start("a", &[]);
    let long = "m".repeat(256);
    for (map, lifetime, cause) in [
        ("m", "0s", "would keep no entry"),
        ("m", "0", "would keep no entry"),
        (&long, "1s", "the name of the map has 256 bytes"),
    ] {
        let scope = ["--map", map, "--lifetime", lifetime, "--agent", &a.http];
        assert_refused(&[&["state", "set", "k", "v"], &scope[..]].concat(), &[cause]);
        let (status, body) = a.send("PUT", &format!("/v1/maps/{map}/k?lifetime={lifetime}"), "v");
        assert!(status == 400 && body.contains(cause), "{status} {body}");
    }
}
