use std::fs;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use headcount_tests::{Agent, cluster_name, eventually, headcount};
use serde_json::Value;

use crate::fields::{VIEW_FIELDS, keys};

fn cluster() -> [Agent; 3] {
    let a = Agent::start("a", &["--tag", "role=db", "--zone", "east"]);
    let b = Agent::start("b", &["--seed", &a.gossip]);
    let c = Agent::start("c", &["--seed", &b.gossip]);
    let agents = [a, b, c];
    let agrees = |agent: &Agent| {
        let view = agent.view();
        view["live"] == 3 && view["agree"] == 2 && view["of"] == 2
    };
    eventually("three agents agree", || agents.iter().all(agrees));
    agents
}

fn statuses(agent: &Agent) -> Vec<(String, String)> {
    agent.members().into_iter().map(|(name, status, _)| (name, status)).collect()
}

fn pairs(expected: [(&str, &str); 3]) -> Vec<(String, String)> {
    expected.map(|(name, status)| (name.to_owned(), status.to_owned())).to_vec()
}

#[test]
fn agents_that_join_through_different_seeds_list_the_same_members() {
    let agents = cluster();
    let mut views: Vec<Value> = agents.iter().map(Agent::view).collect();
    let mut fields = [&VIEW_FIELDS[..], &["condition", "release", "vitals"]].concat();
    fields.sort_unstable();
    assert_eq!(keys(&views[0]), fields);
    // Each node heard of a member at a moment of its own.
    let members = views.iter_mut().filter_map(|view| view["members"].as_array_mut()).flatten();
    members.for_each(|member| member["since_s"] = Value::Null);
    for view in &views {
        assert_eq!(view["members"], views[0]["members"]);
        assert_eq!(view["view_id"], views[0]["view_id"]);
    }
    assert_eq!(views[0]["members"][0]["tags"]["role"], "db");
    let ended = headcount(&["members", "--agent", &agents[1].http]);
    assert_eq!(ended.code, Some(0), "{}", ended.stderr);
    let lines: Vec<&str> = ended.stdout.lines().collect();
    let headline = "3 members  3 up  0 suspect  0 down  converged (2 peers compared)";
    assert_eq!(lines[0], format!("{}  {headline}", cluster_name()), "{}", ended.stdout);
    let [own, a, c] = [lines[1], lines[2], lines[3]];
    assert!(own.starts_with("● b  up  ") && own.ends_with("this node"), "{own}");
    assert!(a.starts_with("● a  up  ") && a.ends_with("east") && c.starts_with("● c  up  "), "{a}");
    // On a busy host, the agent wakes up late, which is a problem.
    let next = format!("next: headcount doctor --agent {}", agents[1].http);
    assert!(lines.len() == 4 || lines[4..] == [next], "{}", ended.stdout);
}

#[test]
fn cluster_health_drops_after_a_failure_and_has_link_quality() {
    let [a, b, c] = cluster();
    let health = || headcount(&["health", "--json", "--agent", &a.http]).json();
    let mut healthy = Value::Null;
    eventually("links are known", || {
        healthy = health();
        let contacts = healthy["contacts"].as_array().expect("a list");
        contacts.len() == 2
            && contacts.iter().all(|of| of["link"]["latency_ms"].as_f64() > Some(0.0))
    });
    assert_eq!(
        (&healthy["level"], &healthy["present"]),
        (&"HEALTHY".into(), &3.into()),
        "{healthy}"
    );
    assert_eq!((&healthy["missing"], &healthy["cause"]), (&0.into(), &Value::Null), "{healthy}");
    let shown = headcount(&["members", "--wide", "--agent", &a.http]).stdout;
    let measured = |line: &str| line.contains("● b ") && line.contains(" ms  ");
    assert!(shown.lines().any(measured), "{shown}");
    c.kill();
    eventually("one of three is missing", || health()["level"] == "CRITICAL");
    let critical = health();
    assert_eq!((&critical["present"], &critical["missing"]), (&2.into(), &1.into()), "{critical}");
    assert_eq!(critical["cause"], "members_failed", "{critical}");
    for agent in [&a, &b] {
        eventually("it names c and fails", || {
            let printed = headcount(&["health", "--agent", &agent.http]);
            printed.code == Some(1) && printed.stdout.contains("\nc has been down for ")
        });
    }
    let metrics = || a.request("GET", "/metrics", "").1;
    let has = |expected: &str| metrics().lines().any(|line| line == expected);
    eventually("the metric changes", || has("headcount_health_level 2"));
    assert!(has("headcount_members_missing 1"));
    let event = "headcount_events_total{event=\"health_changed\"} 1";
    eventually("the event is counted", || has(event));
}

#[test]
fn census_counts_all_members_and_names_silent_ones() {
    let [a, b, c] = cluster();
    let census = |agent: &Agent| {
        let ended = headcount(&["view", "--census", "--agent", &agent.http]);
        assert_eq!(ended.code, Some(0), "{}", ended.stderr);
        ended.stdout
    };
    let id = b.view()["view_id"].as_str().expect("text").to_owned();
    let text = census(&a);
    assert!(text.contains(&format!("\nview {id} of a\n")), "{text}");
    assert!(text.contains("\n1 view among 3 nodes: converged\nseen by  a, b, c\n"), "{text}");
    assert_eq!(text.matches("converg").count(), 1, "one verdict: {text}");
    c.signal("STOP");
    // The census asks c until c is declared failed, which may happen before or after the view is
    // taken.
    let ended = headcount(&["view", "--census", "--agent", &a.http]);
    let silent = ended.code == Some(1) && ended.stdout.ends_with("\nno answer: c\n");
    assert!(silent || ended.stdout.contains("1 down"), "{:?} {}", ended.code, ended.stdout);
}

#[test]
fn an_agent_that_leaves_exits_with_success_and_is_shown_as_left() {
    let [a, b, mut c] = cluster();
    let ended = headcount(&["leave", "--yes", "--agent", &c.http]);
    assert_eq!(ended.code, Some(0), "{}", ended.stderr);
    assert_eq!(ended.stdout, "c left; 2 peers acknowledged it\n");
    assert_eq!(c.process.wait(), Some(0));
    let left = pairs([("a", "alive"), ("b", "alive"), ("c", "left")]);
    eventually("c has left", || [&a, &b].into_iter().all(|agent| statuses(agent) == left));
}

#[test]
fn a_failed_member_is_explained() {
    let [a, b, mut c] = cluster();
    c.signal("KILL");
    c.process.wait();
    let failed = pairs([("a", "alive"), ("b", "alive"), ("c", "failed")]);
    eventually("c is failed", || [&a, &b].into_iter().all(|agent| statuses(agent) == failed));
    // Until then, the heading is so long that it takes a second line.
    eventually("the survivors have compared their views", || {
        [a.view(), b.view()].iter().all(|view| view["agree"] == 1 && view["of"] == 1)
    });
    for agent in [&a, &b] {
        let shown = headcount(&["members", "--agent", &agent.http]).stdout;
        let first = shown.lines().nth(1).expect("a member");
        assert!(first.starts_with("✗ c  down  ") && first.contains("  reported by "), "{shown}");
        let next = format!("\nnext: headcount explain c --agent {}\n", agent.http);
        assert!(shown.ends_with(&next), "{shown}");
    }
    let explained = headcount(&["explain", "c", "--agent", &a.http]);
    assert_eq!(explained.code, Some(0), "{}", explained.stderr);
    let text = explained.stdout;
    assert!(
        text.starts_with("✗ c has been down for ") && text.contains(", reported by "),
        "{text}"
    );
    assert!(text.contains(" ago  answered its last ping\n"), "{text}");
    assert!(
        text.ends_with(&format!("`headcount forget c --agent {}` if it does not return\n", a.http)),
        "{text}"
    );
    let json = headcount(&["explain", "c", "--json", "--agent", &a.http]).json();
    let accusation = &json["accusation"];
    assert_eq!(keys(accusation), ["by", "confirmed_by", "last_ack_s", "reason"]);
    assert!(["a", "b"].contains(&accusation["by"].as_str().expect("a name")), "{json}");
    let unknown = headcount(&["explain", "nobody", "--agent", &a.http]);
    assert_eq!(unknown.code, Some(2));
    assert!(unknown.stderr.contains("no member of this name"), "{}", unknown.stderr);
}

#[test]
fn two_of_three_voters_have_quorum_and_one_has_not() {
    let voters: Vec<&str> = ["a", "b", "c"].iter().flat_map(|name| ["--voter", name]).collect();
    let fast = ["--detection-time", "1s"];
    let options = [&fast[..], &voters[..]].concat();
    let a = Agent::start("a", &options);
    let b = Agent::start("b", &[&options[..], &["--seed", &a.gossip]].concat());
    let quorum = |agent: &Agent| headcount(&["quorum", "--json", "--agent", &agent.http]).json();
    let majority = |view: &Value| {
        let fields = [
            "basis", "excess", "heard", "lease_s", "majority", "need", "node", "of", "silent",
            "verdict",
        ];
        assert_eq!(keys(view), fields);
        let silent = view["silent"].as_array().map_or(0, Vec::len);
        view["majority"] == true
            && (silent, &view["heard"], &view["need"]) == (1, &2.into(), &2.into())
    };
    eventually("a majority of both", || majority(&quorum(&a)) && majority(&quorum(&b)));
    let measured = |what: &str| a.request("GET", "/metrics", "").1.contains(what);
    eventually("the metric changes", || measured("headcount_quorum{basis=\"voters\"} 1"));
    assert!(measured("event=\"quorum_changed\""));
    b.kill();
    let expected = "NO QUORUM  reaches 1 of 3 voters, and needs 2\n  not heard: b and c\n";
    eventually("a loses quorum", || {
        let ended = headcount(&["quorum", "--agent", &a.http]);
        ended.stdout == expected && ended.code == Some(1)
    });
    assert!(measured("headcount_quorum{basis=\"voters\"} 0"));
}

#[test]
fn a_changed_detector_spreads_to_all_members() {
    let [a, b, c] = cluster();
    let set = ["set", "--detection-time", "2s", "--detector", "lifeguard", "--agent", &b.http];
    let ended = headcount(&set);
    assert_eq!(ended.code, Some(0), "{}", ended.stderr);
    assert_eq!(ended.stdout, "set: detector lifeguard, detection time 2 s\n");
    let changed = |agent: &Agent| {
        let metrics = agent.request("GET", "/metrics", "").1;
        !metrics.contains("headcount_events_total{event=\"parameters_changed\"} 0\n")
    };
    eventually("all members use it", || [&a, &b, &c].into_iter().all(changed));
    let refused = headcount(&["set", "--detection-time", "1ms", "--agent", &b.http]);
    assert_eq!(refused.code, Some(2));
    assert!(refused.stderr.contains("--detection-time: "), "{}", refused.stderr);
    let origin = "Origin: http://page.example\r\n";
    assert_eq!(b.request("PUT", "/v1/parameters", origin).0, 403);
}

#[test]
fn sigterm_and_sigint_make_an_agent_leave_gracefully() {
    let [a, mut b, mut c] = cluster();
    b.signal("TERM");
    assert_eq!(b.process.wait(), Some(0));
    c.signal("INT");
    assert_eq!(c.process.wait(), Some(0));
    let left = pairs([("a", "alive"), ("b", "left"), ("c", "left")]);
    eventually("both have left", || statuses(&a) == left);
}

#[test]
fn an_agent_without_a_reachable_seed_is_healthy_but_not_ready() {
    let lost = Agent::start("lost", &["--seed", "127.0.0.1:9"]);
    eventually("it is healthy", || lost.request("GET", "/healthz", "").0 == 200);
    let (status, reason) = lost.request("GET", "/readyz", "");
    assert_eq!(status, 503);
    assert!(reason.contains("no seed has accepted this node"), "{reason}");
    let alone = Agent::start("alone", &[]);
    assert_eq!(alone.request("GET", "/readyz", ""), (200, "ready\n".to_owned()));
}

#[test]
fn an_agent_that_waits_for_more_members_does_not_blame_its_seed() {
    let seed = Agent::start("a", &[]);
    let b = Agent::start("b", &["--seed", &seed.gossip, "--bootstrap-expect", "3"]);
    let reason = "joining: this node sees 2 of the 3 members that a new cluster waits for \
                  (--bootstrap-expect)\n";
    eventually("it says why", || b.request("GET", "/readyz", "") == (503, reason.to_owned()));
}

#[test]
fn an_agent_whose_seed_is_down_does_not_blame_the_number_of_members() {
    let (_held, closed) = crate::inspect::closed_port();
    let lost = Agent::start("lost", &["--seed", &closed]);
    eventually("it has a problem", || lost.view()["problems"][0].is_object());
    let reason = "joining: no seed has accepted this node yet; see the log\n";
    assert_eq!(lost.request("GET", "/readyz", ""), (503, reason.to_owned()));
}

#[test]
fn a_web_page_cannot_make_an_agent_leave() {
    let agent = Agent::start("a", &[]);
    let origin = "Origin: http://page.example\r\n";
    assert_eq!(agent.request("POST", "/v1/leave", origin).0, 403);
    assert_eq!(agent.request("GET", "/readyz", "").0, 200);
}

/// The fields without a description, anywhere in `schema`. The tag of an enum needs none.
fn undescribed(schema: &Value) -> Vec<String> {
    let mut names: Vec<String> = match schema {
        Value::Object(parts) => parts.values().flat_map(undescribed).collect(),
        Value::Array(parts) => parts.iter().flat_map(undescribed).collect(),
        _ => Vec::new(),
    };
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        if field["enum"].is_null() && !field.to_string().contains("\"description\":") {
            names.push(name.clone());
        }
    }
    names
}

#[test]
fn the_openapi_document_describes_each_of_its_fields() {
    let (_, text) = Agent::start("a", &[]).request("GET", "/v1/openapi.json", "");
    let document: Value = serde_json::from_str(&text).expect("JSON");
    let schemas = &document["components"]["schemas"];
    assert!(schemas["ReportView"]["properties"].is_object(), "{schemas}");
    let missing = undescribed(schemas);
    assert!(missing.is_empty(), "these fields need a doc comment: {missing:?}");
}

#[test]
fn a_report_has_the_failures_and_survives_a_restart() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("history");
    let history = ["--history", file.to_str().expect("text")];
    let mut a = Agent::start("a", &history);
    let b = Agent::start("b", &["--seed", &a.gossip]);
    // With b as its only peer, a could not distinguish b's failure from its own isolation.
    let _c = Agent::start("c", &["--seed", &a.gossip]);
    let report = |agent: &Agent, more: &[&str]| {
        let args = [&["report", "--json", "--agent", &agent.http], more].concat();
        let ended = headcount(&args);
        assert_eq!(ended.code, Some(0), "{}", ended.stderr);
        ended.json()
    };
    eventually("b is up", || report(&a, &[])["cluster"]["up"] == 2);
    b.kill();
    eventually("b is down", || report(&a, &[])["cluster"]["outages_now"] == 1);
    a.signal("TERM");
    assert_eq!(a.process.wait(), Some(0));

    let a = Agent::start("a", &history);
    let restored = report(&a, &["--member", "b"]);
    let member = &restored["members"][0];
    assert_eq!((&restored["gaps"], &member["failures"]), (&1.into(), &1.into()));
    assert_eq!((&member["presence"], &member["mtbf_confidence"]), (&"down".into(), &"low".into()));
    let events = member["events"].as_array().expect("requested events");
    assert!(events.iter().any(|event| event["event"] == "failed"), "{member}");
    assert!(report(&a, &[])["members"][0].get("events").is_none(), "events only on request");

    let text = headcount(&["report", "--agent", &a.http]).stdout;
    assert!(text.starts_with("2 members observed by a for "), "{text}");
    assert!(
        text.contains("with 1 gap:") && text.contains("1 failure, 0 returns; mean times: ~"),
        "{text}"
    );
    let page = dir.path().join("page.html");
    let page = page.to_str().expect("text");
    let written = headcount(&["report", "--agent", &a.http, "--html", page]);
    assert_eq!(written.stdout, format!("{page}\n"), "{}", written.stderr);
    assert!(fs::read_to_string(page).expect("a page").contains("<td>b</td><td>down "));
    let unknown = headcount(&["report", "--member", "nobody", "--agent", &a.http]);
    assert_eq!(unknown.code, Some(2));
    assert!(unknown.stderr.contains("no history of this member"), "{}", unknown.stderr);
}

#[test]
fn flags_override_the_file() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("agent.toml");
    fs::write(&file, "name = \"file\"\nzone = \"east\"\ntag = { role = \"api\" }\n")
        .expect("written");
    let agent = Agent::start("flag", &["--config", file.to_str().expect("text")]);
    let view = agent.view();
    let own = &view["members"][0];
    assert_eq!((&own["name"], &own["zone"]), (&"flag".into(), &"east".into()));
    assert_eq!(own["tags"]["role"], "api");
}

#[test]
fn an_agent_leaves_even_if_the_client_disconnects() {
    let [mut a, b, c] = cluster();
    // Stopped peers do not acknowledge, so the leave takes until its deadline.
    b.signal("STOP");
    c.signal("STOP");
    let mut request = TcpStream::connect(&a.http).expect("it listens");
    write!(request, "POST /v1/leave HTTP/1.1\r\nHost: {}\r\nContent-Length: 0\r\n\r\n", a.http)
        .expect("it reads");
    eventually("a begins to leave", || a.request("GET", "/readyz", "").0 == 503);
    drop(request);
    assert_eq!(a.process.wait(), Some(0));
}

#[test]
fn a_full_log_pipe_does_not_block_an_agent() {
    let (mut reader, mut writer) = io::pipe().expect("a pipe");
    let stderr = writer.try_clone().expect("a pipe");
    let written: &AtomicUsize = Box::leak(Box::default());
    let filler = thread::spawn(move || {
        while writer.write_all(&[b'.'; 512]).is_ok() {
            written.fetch_add(1, Ordering::Relaxed);
        }
    });
    eventually("the pipe is full", || {
        let before = written.load(Ordering::Relaxed);
        thread::sleep(Duration::from_millis(200));
        before > 0 && before == written.load(Ordering::Relaxed)
    });
    let peer = Agent::start("peer", &[]);
    let mut agent = Agent::start_logging(stderr.into(), "trace", "mute", &["--seed", &peer.gossip]);
    eventually("both are members", || agent.members().len() == 2 && peer.members().len() == 2);
    eventually("it is healthy", || agent.request("GET", "/healthz", "").0 == 200);
    agent.signal("TERM");
    assert_eq!(agent.process.wait(), Some(0));
    let mut byte = [0];
    reader.read_exact(&mut byte).expect("it was full");
    drop(reader);
    filler.join().expect("it ends when the pipe is closed");
}

#[test]
fn a_request_with_a_foreign_host_name_is_refused() {
    let agent = Agent::start("strict", &[]);
    assert_eq!(agent.request_with_host("localhost:7947", "GET", "/v1/view", "").0, 200);
    for (method, path) in [("GET", "/v1/view"), ("POST", "/v1/leave")] {
        let (status, reason) = agent.request_with_host("page.example", method, path, "");
        assert_eq!(status, 403, "{path}");
        assert!(reason.contains("--observe"), "{reason}");
    }
}

#[test]
fn other_hosts_may_probe_and_scrape_and_nothing_else() {
    let agent = Agent::start("lookout", &["--observe", "0.0.0.0:0"]);
    let observe = agent.observe.as_deref().expect("it is printed");
    let port = observe.strip_prefix("0.0.0.0:").expect("all addresses");
    let ask = |method: &str, path: &str| {
        let mut stream = TcpStream::connect(format!("127.0.0.1:{port}")).expect("it listens");
        write!(
            stream,
            "{method} {path} HTTP/1.1\r\nHost: pod.example\r\nConnection: close\r\n\r\n"
        )
        .expect("it reads");
        let mut answer = String::new();
        stream.read_to_string(&mut answer).expect("text");
        answer
    };
    for path in ["/healthz", "/readyz", "/metrics"] {
        eventually(path, || ask("GET", path).starts_with("HTTP/1.1 200 "));
        assert!(ask("POST", path).starts_with("HTTP/1.1 405 "), "{path}");
    }
    let others = [
        ("POST", "/v1/leave"),
        ("GET", "/v1/view"),
        ("GET", "/"),
        ("PUT", "/v1/sessions/x?ttl=9s"),
    ];
    for (method, path) in others {
        assert!(ask(method, path).starts_with("HTTP/1.1 404 "), "{path}");
    }
    assert!(!ask("GET", "/metrics").contains("lookout"), "it names no member");
}
