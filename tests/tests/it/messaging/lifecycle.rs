//! How `subscribe` and `serve` start, stop and outlast a pause.

use rustix::process::Signal;

use super::Site;

/// Runs until the test removes the file `running`.
const SLOW: &str = "echo >running; while test -e running; do sleep 0.1; done; tee -a finished";

#[test]
fn handlers_wait_for_their_agent() {
    let site = Site::new();
    let [_subscriber, _server, mut stopped] =
        [("s", "subscribe t"), ("q", "serve q"), ("r", "serve r")].map(|(name, words)| {
            let running = site.spawn(name, &mut site.command("a", words, "cat"));
            site.wait_for(&format!("{name}.log"), "waiting: ");
            running
        });
    stopped.signal(Signal::TERM);
    assert_eq!(stopped.wait(), Some(0));
    let _a = site.agent("a", &[], &[]);
    ["s", "q"].into_iter().for_each(|name| site.await_listener(name));
    site.run("a", "call q hello").assert(0, "a: hello");
    assert!(!site.read("s.log").contains("gap"));
}

#[test]
fn a_stopping_subscriber_finishes_its_command_and_counts_the_dropped_messages() {
    let site = Site::new();
    let a = site.agent("a", &[], &[]);
    let mut subscriber = site.listen("s", "a", "subscribe t", SLOW);
    let _witness = site.listen("witness", "a", "subscribe t", "");
    (1..=3).for_each(|number| site.run("a", &format!("publish t {number}")).assert(0, ""));
    site.wait_for("running", "\n");
    site.wait_for("witness.out", "3");
    // The end of the connection shows that the subscriber has read all messages.
    a.signal("TERM");
    site.wait_for("s.log", "reconnecting");
    subscriber.signal(Signal::TERM);
    site.wait_for("s.log", "dropped 2 waiting messages");
    std::fs::remove_file(site.path("running")).unwrap();
    assert_eq!((subscriber.wait(), site.read("finished").as_str()), (Some(0), "1"));
}

#[test]
fn a_stopping_server_answers_its_running_call_and_refuses_others() {
    let site = Site::new();
    let _a = site.agent("a", &[], &["--period", "5s"]);
    let mut server = site.listen("s", "a", "serve q", SLOW);
    let mut caller = site.spawn("caller", &mut site.command("a", "call q first", ""));
    site.wait_for("running", "\n");
    server.signal(Signal::TERM);
    site.wait_for("s.log", "stopping");
    site.run("a", "call q second").assert(1, "the handler is stopping");
    std::fs::remove_file(site.path("running")).unwrap();
    assert_eq!([caller.wait(), server.wait()], [Some(0); 2]);
    assert_eq!(site.read("caller.out"), "a: first\n");
}

#[cfg(feature = "system-tests")]
#[test]
fn a_paused_host_keeps_its_subscription() {
    let site = Site::new();
    let a = site.agent("a", &[], &[]);
    let subscriber = site.listen("s", "a", "subscribe t", "");
    subscriber.signal(Signal::STOP);
    a.signal("STOP");
    // Longer than the timeouts at both ends of the connection.
    std::thread::sleep(std::time::Duration::from_secs(16));
    subscriber.signal(Signal::CONT);
    a.signal("CONT");
    headcount_tests::eventually("a message arrives", || {
        site.run("a", "publish t later");
        site.read("s.out").contains("later")
    });
    assert!(!site.read("s.log").contains("reconnecting"));
}
