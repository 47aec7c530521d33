//! Answers that a real agent gives only for a moment or in an older release, from a scripted agent.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::thread;

use headcount_tests::{Agent, assert_refused, eventually, headcount};
use serde_json::{Value, json};

/// Starts an agent that has a document for each of these paths, and returns its address. It never
/// answers a path whose document is null, and knows no other path.
fn scripted_agent(documents: Value) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("bound").to_string();
    let unknown = json!({"error": {"code": "unknown_path", "message": "no such path"}});
    thread::spawn(move || {
        let mut open = Vec::new();
        for stream in listener.incoming().flatten() {
            let mut request = BufReader::new(&stream);
            let lines = request.by_ref().lines().map_while(Result::ok);
            let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            let length =
                head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
            // Closing a socket with unread data would reset the connection.
            let _ = request.read_exact(&mut vec![0; length.unwrap_or(0)]);

            let path = head.first().and_then(|line| line.split(' ').nth(1)).unwrap_or_default();
            let (status, body) = match documents.get(path) {
                Some(Value::Null) => {
                    open.push(stream);
                    continue;
                }
                Some(document) => (200, document.to_string()),
                None => (404, unknown.to_string()),
            };
            let length = body.len();
            // On a busy host, the command may have given up already.
            let _ =
                write!(&stream, "HTTP/1.1 {status} X\r\nContent-Length: {length}\r\n\r\n{body}");
        }
    });
    address
}

/// The view of the agent `a`, which has the peer `b`.
fn view_of_a_pair() -> Value {
    let a = Agent::start("a", &[]);
    let _b = Agent::start("b", &["--seed", &a.gossip]);
    let mut view = Value::Null;
    eventually("a is in contact with b", || {
        view = a.view();
        let peer = &view["members"][1];
        let is_up = peer["status"] == "alive" && peer["unreachable"] != true;
        is_up && view["joined"] == true && view["doubt"].is_null()
    });
    view["problems"] = json!([]);
    view
}

#[test]
fn view_takes_a_census_before_it_reports_a_difference_in_the_sample() {
    let mut view = view_of_a_pair();
    view["agree"] = json!(0);
    view["of"] = json!(1);
    for (agree, differ, silent, is_converged) in
        [(2, 0, 0, true), (1, 1, 0, false), (1, 0, 1, false)]
    {
        let mut counted = view.clone();
        counted["census"] = json!({
            "agree": agree, "differ": differ, "other_views": differ, "silent": silent,
            "differing": [], "unheard": [],
        });
        let agent = scripted_agent(json!({"/v1/view": view, "/v1/view?census=true": counted}));
        let shown = headcount(&["view", "--agent", &agent]);
        assert_eq!(shown.code, Some(0), "{}", shown.stderr);
        let verdict = if is_converged { "converged (1 peer compared)" } else { "converging" };
        assert!(shown.stdout.contains(verdict), "{}", shown.stdout);
    }
}

#[test]
fn wait_fails_if_the_agent_does_not_tell_whether_it_has_caught_up() {
    let view = view_of_a_pair();
    let slow = json!({"/v1/view": view, "/v1/caught-up": null});
    let old = json!({"/v1/view": view});
    for (documents, timeout, code, error) in [
        // Well below the 5 s after which a request fails with an error of its own.
        (slow, "3s", 1, "a has not finished comparing itself with its peers"),
        (old, "1m", 2, "a runs release 0.1.2 or older"),
    ] {
        let agent = scripted_agent(documents);
        let ended = headcount(&["wait", "--caught-up", "--timeout", timeout, "--agent", &agent]);
        assert!(ended.code == Some(code) && ended.stderr.contains(error), "{}", ended.stderr);
    }
}

#[test]
fn forget_evicts_at_an_agent_of_an_older_release_if_a_ban_is_free() {
    let mut view = view_of_a_pair();
    view["members"][1]["status"] = json!("failed");
    let ban = json!({"name": "c", "until_ms": 1, "reason": ""});
    let evicted = json!({"name": "b", "for": "1m"});
    let forget = |documents| {
        let ended = headcount(&["forget", "b", "--yes", "--agent", &scripted_agent(documents)]);
        (ended.code, ended.stdout + &ended.stderr)
    };

    let (code, text) = forget(json!({"/v1/view": view, "/v1/bans": [], "/v1/evict": evicted}));
    assert_eq!((code, text.trim()), (Some(0), "b is forgotten"));
    let (code, text) = forget(json!({"/v1/view": view, "/v1/bans": []}));
    assert_ne!(code, Some(0), "the eviction is not requested: {text}");
    let (code, text) = forget(json!({"/v1/view": view, "/v1/bans": vec![ban; 64]}));
    assert!(code == Some(2) && text.contains("all 64 bans are in use"), "{text}");
}

#[test]
fn a_pause_at_an_agent_of_an_older_release_asks_for_an_upgrade() {
    let agent = scripted_agent(json!({}));
    assert_refused(&["pause", "db", "--agent", &agent], &["its release knows no", "upgrade it"]);
}
