//! `headcount publish` and `headcount subscribe`.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;

use headcount_tests::{Agent, eventually, request, signal};
use serde_json::json;
use tokio::runtime::Runtime;

use super::{BINARY, Site, await_members, finish, has_ended, json_lines};

fn await_message(agent: &Agent, publisher: &str) {
    let path = format!("/v1/state/messages%2F0?member={publisher}");
    eventually("the first message has arrived", || {
        request(&agent.http, "HEAD", &path, "").0 == 200
    });
}

#[test]
fn every_subscriber_gets_the_later_messages_of_its_topic_in_order() {
    let site = Site::new();
    let a = site.agent("a", &[], &[]);
    site.run("a", "publish t early").assert(0, "knows no other member");
    let b = site.agent("b", &[&a], &[]);
    await_message(&b, "a");
    let script = "echo $HEADCOUNT_TOPIC $HEADCOUNT_SENDER >>got; cat >>got; echo . >>got; exit 3";
    let _subscribers = [
        site.listen("text", "a", "subscribe t", ""),
        site.listen("json", "b", "subscribe t --json", ""),
        site.listen("command", "b", "subscribe t", script),
    ];
    site.run("a", "publish other no").assert(0, "a peer has the message");
    finish(&mut site.command("a", "publish t", ""), BINARY).assert(0, "a peer has the message");
    site.run("a", "publish --json t $(last)\u{9b}").assert(0, r#""confirmed": true"#);

    site.wait_for("text.out", "last");
    assert_eq!(site.read("text.out"), "a: \\xff\\u{0}\\u{1b}[2J\\u{9b}\na: $(last)\\u{9b}\n");
    site.wait_for("json.out", "$(last)\\u009b\"}\n");
    let expected = [
        json!({"event": "subscribed", "member": "b"}),
        json!({"event": "message", "member": "a", "payload": null, "payload_base64": "/wAbWzJKwps="}),
        json!({"event": "message", "member": "a", "payload": "$(last)\u{9b}"}),
    ];
    assert_eq!(json_lines(&site.read("json.out")), expected);
    eventually("both runs have failed", || {
        site.read("command.log").matches("exit status 3").count() == 2
    });
    let expected = [b"t a\n", BINARY, ".\nt a\n$(last)\u{9b}.\n".as_bytes()].concat();
    assert_eq!(std::fs::read(site.path("got")).unwrap(), expected);
}

#[test]
fn a_restarted_seed_delivers_no_old_message_and_its_clients_reconnect() {
    let site = Site::new();
    let a = site.agent("a", &[], &[]);
    let b = site.agent("b", &[&a], &[]);
    let _earlier = site.listen("earlier", "a", "subscribe t", "");
    let _server = site.listen("server", "a", "serve q", "cat");
    site.run("b", "publish t old").assert(0, "");
    site.wait_for("earlier.out", "old");

    a.kill();
    // On another port, so that it meets its peer only after the subscriptions have begun.
    let a = site.agent("a", &[], &[]);
    let _later = site.listen("later", "a", "subscribe t", "");
    site.wait_for("earlier.log", "possible gap");
    site.run("b", &format!("join {}", a.gossip)).assert(0, "");
    [&a, &b].into_iter().for_each(|agent| await_members(agent, 2));
    for name in ["earlier", "later"] {
        site.wait_for(&format!("{name}.log"), "skipped 1 messages of b");
    }
    // A message is also skipped if it arrives before the fetch has ended.
    eventually("both get new messages", || {
        site.run("b", "publish t new");
        site.read("earlier.out").contains("new") && site.read("later.out").contains("new")
    });
    assert_eq!(["earlier.out", "later.out"].map(|it| site.read(it).matches("old").count()), [1, 0]);
    eventually("the handler is back", || site.run("b", "call q again").stdout == "a: again\n");
}

#[test]
fn a_message_that_is_skipped_during_the_start_is_reported() {
    let site = Site::new();
    let a = site.agent("a", &[], &[]);
    let (stopped, _b) = (site.agent("stopped", &[&a], &[]), site.agent("b", &[], &[]));
    site.run("b", "publish t x").assert(0, "");
    // The start of the subscription waits for this member.
    stopped.signal("STOP");
    let mut stream = UnixStream::connect(site.path("a.sock")).unwrap();
    stream.write_all(b"GET /v1/topics/t HTTP/1.0\r\n\r\n").unwrap();
    let mut lines = BufReader::new(stream).lines().map(Result::unwrap);
    assert!(lines.next().unwrap().contains("200"));
    site.run("b", &format!("join {}", a.gossip)).assert(0, "");
    await_message(&a, "b");
    stopped.signal("CONT");

    // Keep-alive comments count as lines, so `take` bounds the wait.
    let events = lines.take(30).filter_map(|line| Some(line.strip_prefix("data:")?.to_owned()));
    let expected = [
        json!({"event": "subscribed", "member": "a"}),
        json!({"event": "skipped", "member": "b", "count": 1}),
    ];
    assert_eq!(json_lines(&events.take(2).collect::<Vec<_>>().join("\n")), expected);
}

#[test]
fn one_peer_confirms_a_message_and_an_own_session_does_not() {
    let site = Site::new();
    let a = site.agent("a", &[], &[]);
    a.put_session("session", &json!({"ttl": "1h"}));
    await_members(&a, 2);
    site.run("a", "publish t x").assert(0, "knows no other member");
    let peers = ["b", "c"].map(|name| site.agent(name, &[], &[]));
    for name in ["b", "c"] {
        site.run(name, &format!("join {}", a.gossip)).assert(0, "");
    }
    peers.iter().chain([&a]).for_each(|agent| await_members(agent, 4));
    peers[0].signal("STOP");
    site.run("a", "publish t x").assert(0, "a peer has the message");
}

#[test]
fn publishing_too_much_or_too_fast_is_refused() {
    let site = Site::new();
    let _agents = ["a", "b"].map(|name| site.agent(name, &[], &[]));
    finish(&mut site.command("a", "publish t", ""), &[0; 64_001]).assert(2, "exceeds 64000 bytes");
    site.run("a", &format!("publish {} x", "t".repeat(256))).assert(2, "1 to 255 bytes");
    let path = format!("/v1/topics/{}", "t".repeat(255));
    let publish = |agent, bytes| request(&site.socket(agent), "POST", &path, &"x".repeat(bytes));
    assert_eq!(publish("a", 64_001).0, 413);
    for (agent, bytes, accepted, hint) in
        [("a", 64_000, 16, "send less"), ("b", 1, 64, "64 messages")]
    {
        let mut answers = (0..1_000).map(|_| publish(agent, bytes)).enumerate();
        let (count, (status, text)) = answers.find(|(_, (status, _))| *status != 200).unwrap();
        assert!(
            count >= accepted && status == 429 && text.contains(hint),
            "{count} {status} {text}"
        );
    }
}

#[test]
fn a_stuck_command_delays_no_other_subscriber_and_its_losses_are_counted() {
    let (site, runtime) = (Site::new(), Runtime::new().unwrap());
    let a = site.agent("a", &[], &[]);
    let script = "cat >>got; echo $$ >id; exec sleep 600";
    let mut stuck = site.listen("stuck", "a", "subscribe t", script);
    let _other = site.listen("other", "a", "subscribe t", "");
    site.run("a", "publish t first").assert(0, "");
    site.wait_for("id", "\n");
    // The publishers start after the subscriptions, so even their first messages are delivered.
    let mut nodes = Vec::new();
    for number in 1..=5 {
        let node = site.node(&runtime, &format!("n{number}"), "127.0.0.1:0", &a);
        (0..60).for_each(|_| node.store().publish("t", ".").unwrap());
        eventually("the other has all", || {
            site.read("other.out").lines().count() == 1 + number * 60
        });
        nodes.push(node);
    }
    assert_eq!(site.read("got"), "first");

    let first = site.read("id");
    assert!(signal("TERM", first.trim().parse().unwrap()));
    site.wait_for("stuck.log", "because more than 256 were waiting");
    eventually("the next command runs", || {
        site.read("id") != first && site.read("id").ends_with('\n')
    });
    assert_eq!(stuck.terminate(), Some(0));
    site.wait_for("stuck.log", "killed the running command");
    eventually("the command ends with its subscriber", || has_ended(&site.read("id")));
}

#[test]
fn a_command_with_a_time_limit_is_killed() {
    let site = Site::new();
    let _a = site.agent("a", &[], &[]);
    let _subscriber = site.listen("s", "a", "subscribe t --command-timeout 50ms", "sleep 600");
    site.run("a", "publish t").assert(0, "");
    site.wait_for("s.log", "was killed after 50ms");
}
