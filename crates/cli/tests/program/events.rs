//! `GET /v1/events`: changes as server-sent events.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

use headcount_tests::{Agent, HANG_TIMEOUT, eventually, headcount};
use serde_json::Value;

/// A client that reads events.
pub(crate) struct Reader(BufReader<TcpStream>);

#[derive(Debug)]
pub(crate) struct Received {
    pub(crate) id: String,
    event: String,
    pub(crate) data: Value,
}

impl Reader {
    pub(crate) fn open(agent: &Agent, path: &str, header: &str) -> Reader {
        let mut stream = TcpStream::connect(&agent.http).expect("it listens");
        stream.set_read_timeout(Some(HANG_TIMEOUT)).expect("not zero");
        let host = &agent.http;
        write!(stream, "GET {path} HTTP/1.1\r\nHost: {host}\r\n{header}\r\n").expect("it reads");
        Reader(BufReader::new(stream))
    }

    /// The next event; `None` once the agent has ended the stream.
    pub(crate) fn next(&mut self) -> Option<Received> {
        let (mut id, mut event) = (String::new(), String::new());
        loop {
            let mut line = String::new();
            if self.0.read_line(&mut line).expect("text") == 0 {
                return None;
            }
            match line.trim_end().split_once(": ") {
                Some(("id", value)) => value.clone_into(&mut id),
                Some(("event", value)) => value.clone_into(&mut event),
                Some(("data", value)) => {
                    let data = serde_json::from_str(value).expect("JSON");
                    return Some(Received { id, event, data });
                }
                // Comments, HTTP headers, and the lengths of HTTP chunks.
                _ => {}
            }
        }
    }

    /// Skips events until one of this name.
    pub(crate) fn until(&mut self, event: &str) -> Received {
        let found = std::iter::from_fn(|| self.next()).find(|received| received.event == event);
        found.unwrap_or_else(|| panic!("the stream ended without {event}"))
    }
}

#[test]
fn events_begin_with_a_snapshot_and_resume_after_the_last_one_read() {
    let mut a = Agent::start("a", &[]);
    let mut reader = Reader::open(&a, "/v1/events", "");
    let first = reader.next().expect("a snapshot");
    assert_eq!((&*first.event, &first.data["view"]["node"]), ("snapshot", &"a".into()));

    let b = Agent::start("b", &["--seed", &a.gossip]);
    let joined = reader.until("joined");
    assert_eq!(joined.data["member"]["name"], "b");
    assert!(joined.data["text"].as_str().is_some_and(|text| text.starts_with("b ")));
    b.kill();
    let failed = reader.until("failed");
    assert_eq!(failed.data["member"]["status"], "failed");

    let mut resumed = Reader::open(&a, "/v1/events", &format!("Last-Event-ID: {}\r\n", joined.id));
    let next = resumed.next().expect("the event after it");
    assert_ne!(next.event, "snapshot");
    assert!(next.id == failed.id || resumed.until("failed").id == failed.id);
    let mut foreign = Reader::open(&a, "/v1/events", "Last-Event-ID: 1-1\r\n");
    assert_eq!(foreign.next().expect("an event").event, "snapshot");

    let left = headcount(&["leave", "--yes", "--agent", &a.http]);
    assert_eq!(left.code, Some(0), "{}", left.stderr);
    while reader.next().is_some() {}
    assert_eq!(a.process.wait(), Some(0), "open streams do not delay the exit");
}

#[test]
fn a_failure_keeps_its_reason_after_the_record_has_expired_and_the_member_has_returned() {
    let a = Agent::start("a", &["--tombstone-ttl", "2s"]);
    let b = Agent::start("b", &["--seed", &a.gossip]);
    eventually("b is a member", || a.view()["live"] == 2);
    b.kill();
    let events =
        |more: &[&str]| headcount(&[&["events", "--agent", &a.http], more].concat()).stdout;
    eventually("its record expires", || events(&[]).contains("no longer gossiped"));
    let failure =
        events(&[]).lines().find(|line| line.contains("failed: ")).expect("a reason").to_owned();
    let _b = Agent::start("b", &["--seed", &a.gossip]);
    eventually("b returns", || a.view()["live"] == 2);
    assert!(events(&[]).contains(&failure), "{}", events(&[]));
    assert!(events(&["--json"]).contains(r#""reason":"#));
}

#[test]
fn clients_that_read_events_do_not_keep_others_out() {
    let a = Agent::start("a", &[]);
    let mut readers: Vec<Reader> = (0..100).map(|_| Reader::open(&a, "/v1/events", "")).collect();
    assert!(readers.iter_mut().all(|reader| reader.next().is_some()));
    let _b = Agent::start("b", &["--seed", &a.gossip]);
    eventually("b is a member", || a.members().len() == 2);
    for reader in &mut readers {
        assert_eq!(reader.until("joined").data["member"]["name"], "b");
    }
}
