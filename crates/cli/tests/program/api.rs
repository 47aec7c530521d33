//! The HTTP API: errors, changes, the view of other members, and the OpenAPI document.

use headcount_tests::{Agent, eventually, headcount};
use serde_json::{Value, json};

fn json(answer: (u16, String)) -> (u16, Value) {
    let (status, body) = answer;
    let parsed = serde_json::from_str(&body);
    (status, parsed.unwrap_or_else(|error| panic!("{status} {error}: {body}")))
}

fn get(agent: &Agent, path: &str) -> Value {
    let (status, body) = json(agent.request("GET", path, ""));
    assert_eq!(status, 200, "{path}: {body}");
    body
}

#[test]
fn every_error_has_a_code_and_a_message() {
    let a = Agent::start("a", &[]);
    for (method, path, body, status, code) in [
        ("GET", "/v2", "", 404, "unknown_path"),
        ("GET", "/v1/leave", "", 405, "method_not_allowed"),
        ("GET", "/v1/members/x", "", 404, "unknown_member"),
        ("GET", "/v1/members/x/view", "", 404, "unknown_member"),
        ("GET", "/v1/view?censsus=true", "", 400, "invalid_request"),
        ("GET", "/v1/members?status=ill", "", 400, "invalid_request"),
        ("GET", "/v1/members?serving=maybe", "", 400, "invalid_request"),
        ("GET", "/v1/sessions/x", "", 404, "unknown_session"),
        ("PUT", "/v1/serving", "draining", 400, "invalid_request"),
        ("PUT", "/v1/serving", r#"["draining"]"#, 400, "invalid_request"),
        ("PUT", "/v1/serving", r#"{"serving": "no"}"#, 400, "invalid_request"),
        ("PUT", "/v1/parameters", r#"{"detection_time": "2"}"#, 400, "invalid_request"),
        ("PUT", "/v1/parameters", r#"{"detection_time": "1ms"}"#, 400, "invalid_request"),
        ("PUT", "/v1/tags", r#"{"": "no key"}"#, 400, "invalid_request"),
        ("POST", "/v1/join", r#"{"seeds": []}"#, 400, "invalid_request"),
        ("POST", "/v1/join", r#"{"seeds": ["host:x"]}"#, 400, "invalid_request"),
        ("POST", "/v1/unban", r#"{"name": "x"}"#, 404, "unknown_ban"),
        ("PUT", "/v1/tags", &format!(r#"{{"long": "{}"}}"#, "x".repeat(5_000)), 413, "too_large"),
    ] {
        let (answered, error) = json(a.send(method, path, body));
        assert_eq!((answered, &error["error"]["code"]), (status, &code.into()), "{method} {path}");
        let message = error["error"]["message"].as_str().expect("a message");
        assert!(!message.is_empty() && !message.contains("; "), "{message}");
    }
}

#[test]
fn tags_serving_and_parameters_change_in_place() {
    let a = Agent::start("a", &["--tag", "role=db"]);
    let change = r#"{"role": null, "version": "2"}"#;
    assert_eq!(a.send("PATCH", "/v1/tags", change).0, 200);
    eventually("one tag changes", || get(&a, "/v1/tags") == json!({"version": "2"}));
    assert_eq!(a.send("PUT", "/v1/tags", r#"{"x": "y"}"#).0, 200);
    eventually("all tags change", || get(&a, "/v1/tags") == json!({"x": "y"}));
    assert_eq!(a.send("PUT", "/v1/serving", r#"{"serving": "draining"}"#).0, 200);
    eventually("it drains", || get(&a, "/v1/serving") == json!({"serving": "draining"}));

    let detector = get(&a, "/v1/parameters")["detector"].clone();
    let (_, set) = json(a.send("PUT", "/v1/parameters", r#"{"detection_time": "4s"}"#));
    assert_eq!(set, json!({"detector": detector, "detection_time_s": 4.0, "period_s": 0.8}));
    eventually("all clients see it", || get(&a, "/v1/parameters") == set);
}

#[test]
fn an_agent_tells_what_another_member_sees_and_who_sees_whom() {
    let a = Agent::start("a", &[]);
    let b = Agent::start("b", &["--seed", &a.gossip]);
    let links = |agent: &Agent| get(agent, "/v1/links")["reports"].clone();
    let sees = |report: &Value, other: &str| {
        report["links"][0]["name"] == other && report["links"][0]["latency_ms"].is_f64()
    };
    eventually("both have pinged each other", || {
        let reports = links(&b);
        sees(&reports[0], "b") && sees(&reports[1], "a")
    });
    let seen = get(&b, "/v1/members/a/view");
    let names: Vec<_> =
        seen["members"].as_array().into_iter().flatten().map(|m| &m["name"]).collect();
    assert_eq!((&seen["node"], names), (&json!("a"), vec![&json!("a"), &json!("b")]));
    assert_eq!(get(&b, "/v1/members/a")["status"], "alive");
}

#[test]
fn the_route_and_the_command_select_the_same_members() {
    let a = Agent::start("a", &["--tag", "role=api", "--tag", "rack=1", "--zone", "east"]);
    let b = Agent::start("b", &["--tag", "role=api", "--zone", "west", "--seed", &a.gossip]);
    eventually("b serves", || get(&a, "/v1/members?serving=true")[1]["name"] == "b");
    assert_eq!(b.send("PUT", "/v1/serving", r#"{"serving": "draining"}"#).0, 200);
    eventually("b drains", || get(&a, "/v1/members?serving=false")[0]["name"] == "b");
    let names = |members: &Value| -> String {
        members.as_array().expect("a list").iter().filter_map(|it| it["name"].as_str()).collect()
    };
    for (query, selected) in [
        ("tag=role=api", "ab"),
        ("tag=role=api&tag=rack", "a"),
        ("zone=west", "b"),
        ("zone=west&zone=east", "ab"),
        ("status=failed&status=left", ""),
        ("serving&tag=role", "a"),
    ] {
        assert_eq!(names(&get(&a, &format!("/v1/members?{query}"))), selected, "{query}");
        let flags: Vec<_> = query.split('&').map(|flag| format!("--{flag}")).collect();
        let mut args = vec!["members", "--json", "--agent", &a.http];
        args.extend(flags.iter().map(String::as_str));
        assert_eq!(names(&headcount(&args).json()["members"]), selected, "{flags:?}");
    }
}

#[test]
fn a_node_joins_through_a_seed_given_later() {
    let (a, b) = (Agent::start("a", &[]), Agent::start("b", &[]));
    let (_, refused) = json(a.send("POST", "/v1/join", r#"{"seeds": ["127.0.0.1:9"]}"#));
    assert_eq!((&refused["joined"], &refused["members"]), (&json!(false), &json!(0)));
    let request = json!({"seeds": [b.gossip]}).to_string();
    let (_, joined) = json(a.send("POST", "/v1/join", &request));
    assert_eq!((&joined["joined"], &joined["members"]), (&json!(true), &json!(2)), "{joined}");
}

#[test]
fn the_document_lists_what_the_agent_serves() {
    let a = Agent::start("a", &[]);
    let document = get(&a, "/v1/openapi.json");
    let paths = document["paths"].as_object().expect("paths");
    assert!(paths.len() > 15);
    let index = get(&a, "/v1");
    let index = index["paths"].as_array().expect("a list");
    let operations = paths.values().filter_map(Value::as_object).flatten().count();
    assert_eq!(index.len(), operations);
    for entry in index {
        let path = entry["path"].as_str().expect("a path").replace("{name}", "a");
        assert!(entry["summary"].as_str().is_some_and(|text| !text.is_empty()), "{path}");
        let ends = !["/v1/events", "/v1/state-changes", "/v1/map-changes"].contains(&&*path);
        if entry["method"] == "GET" && ends && !path.contains('{') {
            get(&a, &path);
        }
    }
}

/// Few agents are asked for it, and it takes megabytes while it is built.
#[test]
#[cfg(target_os = "linux")]
fn an_agent_builds_the_document_only_when_asked() {
    let a = Agent::start("a", &[]);
    let maps = std::fs::read_to_string(format!("/proc/{}/smaps", a.process.0.id()));
    let maps = maps.expect("it runs");
    let heap = maps.split("[heap]").nth(1).expect("a heap");
    let in_memory = heap.lines().find_map(|line| line.strip_prefix("Rss:")).expect("its size");
    let kib: u64 = in_memory.trim().trim_end_matches(" kB").parse().expect("a number");
    assert!(kib < 1_024, "the heap takes {kib} KiB");
}
