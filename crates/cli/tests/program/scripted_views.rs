//! Answers that a real agent gives only for a moment or in an older release, from a scripted agent.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::thread;

use headcount::internal::release::PREVIOUS;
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
    // Well below the 5 s after which a request fails with an error of its own.
    let agent = scripted_agent(slow);
    let ended = headcount(&["wait", "--caught-up", "--timeout", "3s", "--agent", &agent]);
    let error = "a has not finished comparing itself with its peers";
    assert!(ended.code == Some(1) && ended.stderr.contains(error), "{}", ended.stderr);
}

#[test]
fn an_agent_that_lacks_a_route_is_an_error_that_asks_for_an_upgrade() {
    let mut view = view_of_a_pair();
    let peer = view["members"][1].clone();
    view["members"].as_array_mut().expect("a list").push(peer);
    view["members"][2]["name"] = json!("c");
    view["members"][2]["status"] = json!("failed");
    let agent = scripted_agent(json!({"/v1/view": view, "/v1/leaders": []}));
    for command in [
        "pause db",
        "forget c --yes",
        "forget --all-down --yes",
        "wait --caught-up",
        "leaders",
        "drain",
        "undrain",
        "members --releases",
        "doctor",
    ] {
        let words = Vec::from_iter(command.split(' ').chain(["--agent", &agent]));
        assert_refused(&words, &["the agent runs an older release, so upgrade it"]);
    }

    let ended = headcount(&["pause", "", "--agent", &agent]);
    assert!(ended.code == Some(2) && !ended.stderr.contains("upgrade"), "{}", ended.stderr);
}

#[test]
fn doctor_makes_a_release_before_the_previous_one_a_problem() {
    let view = view_of_a_pair();
    for (release, shown) in [(json!("0.1.12"), Some("0.1.12 on b")), (json!(PREVIOUS), None)] {
        let agent = scripted_agent(json!({
            "/v1/view": view,
            "/v1/members/a/release": {"release": env!("CARGO_PKG_VERSION")},
            "/v1/members/b/release": {"release": release},
        }));
        // On a busy host, an answer may miss the time limit of `doctor`.
        eventually("doctor has the releases", || {
            let text = headcount(&["doctor", "--agent", &agent]);
            let json = headcount(&["doctor", "--json", "--agent", &agent]);
            let problem = &json.json()[0];
            [text.code, json.code] == [Some(shown.is_some().into()); 2]
                && text.stdout.contains("different releases")
                && text.stdout.contains("no problems found") == shown.is_none()
                && shown.is_none_or(|shown| {
                    problem["kind"] == "old_release"
                        && problem["message"].to_string().contains(shown)
                })
        });
    }
}

#[test]
fn doctor_does_not_ask_a_silent_member_for_its_release() {
    for (field, value) in [("status", json!("suspect")), ("unreachable", json!(true))] {
        let mut view = view_of_a_pair();
        view["members"][1][field] = value;
        // A request about b would end the command with the advice to upgrade the agent.
        let own = json!({"release": env!("CARGO_PKG_VERSION")});
        let agent = scripted_agent(json!({"/v1/view": view, "/v1/members/a/release": own}));
        let ended = headcount(&["doctor", "--json", "--agent", &agent]);
        assert_eq!((ended.code, ended.stderr.as_str()), (Some(0), ""), "{field}");
    }
}
