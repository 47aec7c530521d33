//! What a request costs in a large store or history.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Stdio;

use headcount_tests::{Agent, HANG_TIMEOUT, eventually, headcount, program_command};
use serde_json::{Value, json};

use crate::events::Reader;

/// Writes `value` to many paths over one connection.
fn put_all(agent: &Agent, paths: impl Iterator<Item = String>, value: &str) {
    let mut stream = TcpStream::connect(&agent.http).expect("it listens");
    stream.set_read_timeout(Some(HANG_TIMEOUT)).expect("not zero");
    let mut lines = BufReader::new(stream.try_clone().expect("a descriptor")).lines();
    let head = format!("HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}", value.len());
    let requests = Vec::from_iter(paths.map(|path| format!("PUT {path} {head}\r\n\r\n{value}")));
    for batch in requests.chunks(100) {
        stream.write_all(batch.concat().as_bytes()).expect("it reads");
        let lines = lines.by_ref().map(|line| line.expect("text"));
        for status in lines.filter(|line| line.starts_with("HTTP/1.1 ")).take(batch.len()) {
            assert!(status.contains(" 204 "), "{status}");
        }
    }
}

#[test]
fn changes_outside_its_prefix_cost_a_reader_no_snapshot() {
    let a = Agent::start("a", &[]);
    let feeds = [("/v1/maps/m", "/v1/map-changes?map=m&"), ("/v1/state", "/v1/state-changes?")];
    for (keys, changes) in feeds {
        let open = |header: &str| Reader::open(&a, &format!("{changes}prefix=own"), header);
        let snapshot = open("").next().expect("a snapshot");
        assert_eq!(snapshot.data["keys"], json!([]));
        put_all(&a, (0..1_500).map(|number| format!("{keys}/other{number}")), "x");
        put_all(&a, [format!("{keys}/own")].into_iter(), "x");

        let next = open(&format!("Last-Event-ID: {}\r\n", snapshot.id)).next().expect("a change");
        assert_eq!((&next.data["event"], &next.data["key"]), (&json!("set"), &json!("own")));
    }
}

#[test]
fn a_list_and_a_snapshot_of_many_steps_have_each_selected_entry_once() {
    let a = Agent::start("a", &[]);
    put_all(&a, (0..4_000).map(|number| format!("/v1/maps/m/{}{number:04}", number % 3)), "x");
    let entries = (1..4_000).step_by(3).map(|it| json!({"key": format!("1{it:04}"), "value": "x"}));
    let entries = json!(Vec::from_iter(entries));

    assert!(a.get("/v1/maps/m?prefix=1") == entries);
    let snapshot = Reader::open(&a, "/v1/map-changes?map=m&prefix=1", "").next();
    assert!(snapshot.expect("a snapshot").data["keys"] == entries);
    assert_eq!(a.get("/v1/maps")[0]["entries"], 4_000);
}

/// The time and the member of each event of a report, oldest first.
fn events_of(report: &Value) -> Vec<(Option<u64>, String)> {
    let mut events = Vec::new();
    for member in report["members"].as_array().expect("a list") {
        let of_member = member["events"].as_array().into_iter().flatten();
        events.extend(of_member.map(|event| (event["at_ms"].as_u64(), member["name"].to_string())));
    }
    events.sort();
    events
}

#[test]
fn a_report_has_only_the_member_or_the_latest_events_that_were_asked_for() {
    let a = Agent::start("a", &[]);
    for number in 0..55 {
        a.put_session(&format!("s{number}"), &json!({"ttl": "1h"}));
    }
    let all = || events_of(&a.get("/v1/report?events=true"));
    eventually("the last events are a part of all", || {
        let (last, all) = (a.get("/v1/report?last=7"), all());
        let earlier = all.len().saturating_sub(7);
        earlier >= 48 && events_of(&last) == all[earlier..] && last["earlier_events"] == earlier
    });
    eventually("the command counts the earlier events", || {
        let text = headcount(&["events", "--agent", &a.http]).stdout;
        text.contains(&format!("\n{} events before these", all().len() - 50))
    });

    let one = a.get("/v1/report?events=true&member=s3");
    assert_eq!(one["members"].as_array().map(Vec::len), Some(1));
    assert_eq!(
        (&one["members"][0]["name"], &one["cluster"]["members"]),
        (&json!("s3"), &json!(55))
    );
}

#[test]
fn state_list_prints_rows_before_the_answer_has_ended() {
    let entries = (0..5_000).map(|number| json!({"key": format!("k{number:04}"), "value": "]"}));
    let entries = json!(Vec::from_iter(entries));
    let rows = (0..5_000).map(|number| format!("k{number:04}  ]\n"));
    let table = format!("key    value\n{}", String::from_iter(rows));
    for (flags, expected) in [(&[][..], table), (&["--json"], format!("{entries:#}\n"))] {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("bound").to_string();
        let mut command = program_command();
        command.args(["state", "list", "--map", "m", "--agent", &address]).args(flags);
        let mut list = command.stdout(Stdio::piped()).spawn().expect("the program is built");

        let mut client = listener.accept().expect("it connects").0;
        let request = BufReader::new(&client).lines().map(|line| line.expect("text"));
        request.take_while(|line| !line.is_empty()).for_each(drop);
        let body = entries.to_string();
        let (most, last) = body.split_at(body.len() - 1);
        write!(client, "HTTP/1.1 200 OK\r\n\r\n{most}").expect("it reads");
        let mut output = BufReader::new(list.stdout.take().expect("piped"));
        let mut text = String::new();
        output.read_line(&mut text).expect("text");
        client.write_all(last.as_bytes()).expect("it reads");
        drop(client);

        output.read_to_string(&mut text).expect("text");
        assert!(list.wait().expect("a child").success() && text == expected, "{flags:?}");
    }
}
