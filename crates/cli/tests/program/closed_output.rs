//! Commands whose reader has closed the standard output, as `head` does.

use headcount_tests::{Agent, eventually, headcount, headcount_without_reader, spawn};

use crate::inspect::closed_port;

#[test]
fn a_failure_keeps_its_exit_code() {
    let (_held, closed) = closed_port();
    let lost = Agent::start("lost", &["--seed", &closed]);
    for command in
        ["members", "explain lost", "view", "view --census", "keys", "health", "doctor", "quorum"]
    {
        for format in [None, Some("--json")] {
            let mut arguments = Vec::from_iter(command.split(' ').chain(format));
            arguments.extend(["--agent", &lost.http]);
            let code = headcount(&arguments).code;
            assert_ne!(code, Some(0), "{arguments:?}");
            assert_eq!(headcount_without_reader(&arguments).code, code, "{arguments:?}");
        }
    }
}

#[test]
fn a_stream_ends_with_0() {
    let agent = Agent::start("a", &[]);
    let [http, gossip] = [format!("--agent={}", agent.http), format!("--node={}", agent.gossip)];
    for (command, source) in [
        ("events --follow", &*http),
        ("events --follow", &gossip),
        ("members --watch", &http),
        ("state watch", &http),
        ("watch", &http),
        ("ui --http=127.0.0.1:0", &gossip),
        ("local --nodes=2 --steps=converge --keep", "--json"),
    ] {
        let arguments = Vec::from_iter(command.split(' ').chain([source]));
        let ended = headcount_without_reader(&arguments);
        assert_eq!(ended.code, Some(0), "{arguments:?}: {}", ended.stderr);
    }
}

#[test]
fn a_subscription_ends_with_0_at_the_next_message() {
    let folder = tempfile::tempdir().expect("a folder");
    let socket = format!("{}/socket", folder.path().display());
    let _agent = Agent::start("a", &["--socket", &socket]);
    let agent = format!("--agent=unix:{socket}");
    let mut subscriber = spawn(&[], &["subscribe", "news", &agent]);
    drop(subscriber.0.stdout.take());
    eventually("it ends", || {
        headcount(&["publish", "news", "text", &agent]);
        subscriber.0.try_wait().expect("a process").is_some()
    });
    assert_eq!(subscriber.wait(), Some(0));
}
