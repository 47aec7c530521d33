//! `headcount ui`.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use headcount_tests::{
    HANG_TIMEOUT, assert_refused, cluster_name, eventually, headcount, signal, spawn,
};
use serde_json::Value;

use crate::inspect::{Embedded, closed_port};

fn request(address: &str, host: &str, line: &str) -> TcpStream {
    let mut stream = TcpStream::connect(address).expect("it listens");
    stream.set_read_timeout(Some(HANG_TIMEOUT)).expect("not zero");
    write!(stream, "{line} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n")
        .expect("it reads");
    stream
}

/// The status and the body.
fn answer(mut stream: TcpStream) -> (String, String) {
    let mut text = String::new();
    stream.read_to_string(&mut text).expect("text");
    let (head, body) = text.split_once("\r\n\r\n").expect("a body");
    (head.split(' ').nth(1).expect("a status").to_owned(), body.to_owned())
}

#[test]
fn the_web_ui_follows_an_embedded_node_and_changes_nothing() {
    let cluster = Embedded::start(&["a", "b"], |node| node);
    let node = cluster.nodes[0].address().to_string();
    let mut ui = spawn(&[], &["ui", "--node", &node, "--cluster", &cluster_name()]);
    let mut line = String::new();
    BufReader::new(ui.0.stdout.take().expect("piped")).read_line(&mut line).expect("text");
    let address =
        line.split(' ').next().and_then(|url| url.strip_prefix("http://")).expect("a URL");
    let ask = |line: &str| answer(request(address, address, line));
    let json = |line: &str| serde_json::from_str::<Value>(&ask(line).1).expect("JSON");

    assert!(ask("GET /").1.contains("/page/page.js"));
    assert_eq!(json("GET /page/view")["counts"]["up"], 2);
    assert_eq!(json("GET /v1/members/b/view")["node"], "b");
    assert_eq!(json("GET /v1/links")["reports"][1]["node"], "b");
    assert_eq!(ask("POST /v1/leave").0, "404");
    assert_eq!(answer(request(address, "page.example", "GET /page/view")).0, "403");

    let mut events = BufReader::new(request(address, address, "GET /v1/events")).lines();
    let mut head = events.by_ref().map_while(Result::ok).take_while(|line| !line.is_empty());
    assert!(head.any(|line| line == "x-accel-buffering: no"));
    assert!(events.any(|line| line.expect("in time").contains("event: snapshot")));
    // Three keep-alive comments take longer than an idle connection lasts.
    #[cfg(feature = "system-tests")]
    assert_eq!(events.by_ref().map_while(Result::ok).filter(|line| line == ":").take(3).count(), 3);
    cluster.kill(1);
    assert!(events.any(|line| line.expect("in time").contains("b is down")));

    cluster.runtime.block_on(cluster.nodes[0].shutdown());
    eventually("it shows no old view", || ask("GET /page/view").0 == "502");
    assert!(signal("TERM", ui.id()));
    assert_eq!(ui.wait(), Some(0));
}

#[test]
fn the_web_ui_needs_a_node_that_answers_and_a_loopback_address() {
    let (_held, closed) = closed_port();
    assert_refused(&["ui"], &["--node"]);
    assert_refused(&["ui", "--node", &closed, "--http", "0.0.0.0:0"], &["loopback"]);
    assert_eq!(headcount(&["ui", "--node", &closed]).code, Some(3));
}
