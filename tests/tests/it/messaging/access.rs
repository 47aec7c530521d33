//! Access control for `publish`, `subscribe`, `serve` and `call`.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;

use headcount_tests::{eventually, request};

use super::{Site, finish};

#[test]
fn the_port_refuses_events_queries_and_the_keys_of_messages() {
    let site = Site::new();
    let a = site.agent("a", &[], &[]);
    let document = a.get("/v1/openapi.json");
    for (method, path) in [
        ("POST", "/v1/topics/{topic}"),
        ("GET", "/v1/topics/{topic}"),
        ("POST", "/v1/services/{service}/call"),
        ("POST", "/v1/services/{service}/serve"),
        ("PUT", "/v1/answers/{id}"),
        ("PUT", "/v1/state/{key}"),
        ("DELETE", "/v1/state/{key}"),
    ] {
        assert!(document["paths"][path][method.to_lowercase()].is_object(), "{method} {path}");
        let path = path.replace("{key}", "%6Dessages%2F0").replace(['{', '}'], "");
        let (status, text) = request(&a.http, method, &path, "");
        assert!(
            status == 403 && text.contains("socket_only") && text.contains("--socket"),
            "{path}: {text}"
        );
    }
    assert_eq!(request(&a.http, "PATCH", "/v1/topics/t", "").0, 405);
    assert_eq!(request(&site.socket("a"), "DELETE", "/v1/state/messages%2F0", "").0, 204);
    for words in ["publish t x", "subscribe t", "call q", "serve q -- true"] {
        let mut command = site.command("a", words, "");
        finish(command.env("HEADCOUNT_AGENT", &a.http), b"").assert(2, "--socket");
    }
}

#[test]
fn reserved_services_can_be_neither_called_nor_replaced() {
    let site = Site::new();
    let _a = site.agent("a", &[], &[]);
    for name in ["arbiter", "headcount.checks", "(headcount%20ping)"] {
        for action in ["call", "serve"] {
            let (status, text) =
                request(&site.socket("a"), "POST", &format!("/v1/services/{name}/{action}"), "");
            assert!(status == 400 && text.contains("reserved"), "{action} {name}: {text}");
        }
    }
    site.run("a", "call arbiter").assert(2, "reserved");
}

#[test]
fn commands_refuse_a_cluster_that_accepts_unencrypted_traffic() {
    let site = Site::new();
    let a = site.agent("a", &[], &[]);
    let mut running =
        ["subscribe", "serve"].map(|it| site.listen(it, "a", &format!("{it} x"), "echo >ran"));
    site.write("keys", site.read("keys") + "\nplain\n");
    eventually("the agent has read the file", || a.get("/v1/keys").to_string().contains("plain"));
    site.run("a", "publish x").assert(0, "");
    site.run("a", "call x").assert(1, "");
    assert_eq!(running.each_mut().map(|it| it.wait()), [Some(2); 2]);
    assert_eq!(site.read("ran"), "");

    for words in ["subscribe x", "serve x"] {
        finish(&mut site.command("a", words, "true"), b"").assert(2, "--allow-plain");
    }
    let _allowed = [
        site.listen("prints", "a", "subscribe x", ""),
        site.listen("runs", "a", "subscribe x --allow-plain", "cat >ran"),
        site.listen("answers", "a", "serve x --allow-plain", "cat"),
    ];
    site.run("a", "publish x event").assert(0, "");
    site.run("a", "call x query").assert(0, "a: query");
    site.wait_for("ran", "event");
}

#[test]
fn the_number_of_streams_is_bounded() {
    let site = Site::new();
    let _a = site.agent("a", &[], &[]);
    let subscribe = || {
        let mut stream = UnixStream::connect(site.path("a.sock")).unwrap();
        stream.write_all(b"GET /v1/topics/t HTTP/1.1\r\n\r\n").unwrap();
        let mut status = [0; 12];
        stream.read_exact(&mut status).unwrap();
        (&status == b"HTTP/1.1 200").then_some(stream)
    };
    let mut streams: Vec<_> = std::iter::from_fn(subscribe).take(300).collect();
    assert_eq!(streams.len(), 256);
    site.run("a", "call q").assert(3, "256 subscribers, handlers and callers");
    streams.pop();
    eventually("there is room", || subscribe().is_some());
}

#[test]
fn an_empty_key_is_not_blamed_on_an_older_agent() {
    let site = Site::new();
    let _a = site.agent("a", &[], &[]);
    let refused = finish(site.command("a", "state get", "").arg(""), b"");
    assert!(refused.code == Some(2) && !refused.stderr.contains("older"), "{}", refused.stderr);
}
