//! `headcount serve` and `headcount call`.

use headcount_tests::{eventually, request};
use serde_json::json;

use super::{BINARY, Site, finish, has_ended, json_lines};

#[test]
fn a_call_prints_the_answers_and_then_who_has_not_answered() {
    let site = Site::new();
    let a = site.agent("a", &[], &["--tag", "role=web"]);
    let b = site.agent("b", &[&a], &["--tag", "role=web"]);
    let c = site.agent("c", &[&a, &b], &["--zone", "east"]);
    let _d = site.agent("d", &[&a, &b, &c], &[]);
    let echo = "echo $HEADCOUNT_SERVICE $HEADCOUNT_SENDER; echo noise >&2; cat";
    let _servers = [
        site.listen("a", "a", "serve q", echo),
        site.listen("b", "b", "serve q", echo),
        site.listen("c", "c", "serve q", "printf 'no \\033disk' >&2; exit 3"),
    ];
    let all = site.run("a", "call q hello");
    let mut lines: Vec<_> = all.stdout.lines().collect();
    lines.sort_unstable();
    assert_eq!((all.code, lines), (Some(1), vec!["a: hello", "a: q a", "b: hello", "b: q a"]));
    let summary = "failed: c: sh failed with exit status 3: no \\u{1b}disk\nno such handler: d\n2 of 4 answered\n";
    assert_eq!(all.stderr, summary);

    finish(&mut site.command("d", "call q - --tag role=web --serving", ""), BINARY)
        .assert(0, "b: \\xff\\u{0}\\u{1b}[2J\\u{9b}\n");
    let east = json_lines(&site.run("a", "call q --zone east --status up --json").stdout);
    assert_eq!(east[0], json!({"event": "asked", "members": ["c"], "down": []}));
    assert_eq!((east.len(), &east[1]["event"]), (2, &json!("failed")));
    for (words, code) in [("call q", 1), ("call q --json", 1), ("call q --tag role=web", 0)] {
        let (_, closed) = std::io::pipe().unwrap();
        finish(site.command("a", words, "").stdout(closed), b"").assert(code, "");
    }
    site.run("a", "call q --tag role=db").assert(1, "no member is selected");
    assert_eq!(request(&site.socket("a"), "POST", "/v1/services/q/call?tga=role", "").0, 400);

    c.kill();
    eventually("c is down", || site.run("a", "call q").stderr.contains("down, and not asked: c\n"));
}

#[test]
fn a_handler_ends_with_its_process() {
    let site = Site::new();
    let _a = site.agent("a", &[], &[]);
    let waits = "echo $$ >id; while test -e id; do sleep 0.1; done";
    for is_killed in [false, true] {
        let mut server = site.listen("server", "a", "serve q", waits);
        finish(&mut site.command("a", "serve q", "true"), b"")
            .assert(2, "another client of this agent serves q");
        let mut caller = site.spawn("caller", &mut site.command("a", "call q", ""));
        site.wait_for("id", "\n");
        if is_killed {
            drop(server);
        } else {
            assert_eq!(server.terminate(), Some(0));
            eventually("the command has ended", || has_ended(&site.read("id")));
        }
        assert_eq!(caller.wait(), Some(1));
        site.wait_for("caller.log", "the handler has ended before it answered");
        site.run("a", "call q").assert(1, "no such handler: a");
        std::fs::remove_file(site.path("id")).unwrap();
    }
}

#[test]
fn the_size_of_a_request_and_of_an_answer_is_bounded() {
    let site = Site::new();
    let _a = site.agent("a", &[], &[]);
    let _server = site.listen("server", "a", "serve q", "head -c $(cat) /dev/zero | tr '\\0' x");
    let largest = site.run("a", "call q 1048576");
    assert_eq!((largest.code, largest.stdout.len()), (Some(0), "a: \n".len() + 1_048_576));
    site.run("a", "call q 1048577").assert(1, "printed more than 1048576 bytes");
    finish(&mut site.command("a", "call q -", ""), &[0; 64_001]).assert(2, "exceeds 64000 bytes");
    assert_eq!(request(&site.socket("a"), "PUT", "/v1/answers/unknown", "").0, 404);
}

#[test]
fn a_process_that_keeps_the_answer_open_is_killed() {
    let site = Site::new();
    let _a = site.agent("a", &[], &[]);
    // The command exits at once. Its child goes on to write.
    let _server = site.listen("server", "a", "serve q", "sh -c 'echo $$ >id; exec yes' &");
    site.run("a", "call q").assert(1, "printed more than");
    eventually("the child has ended", || has_ended(&site.read("id")));
}

#[test]
fn a_process_that_keeps_the_answer_open_ends_with_the_handler() {
    let site = Site::new();
    let _a = site.agent("a", &[], &[]);
    let mut server = site.listen("server", "a", "serve q", "sleep 600 & echo $$ $! >ids");
    let _caller = site.spawn("caller", &mut site.command("a", "call q", ""));
    site.wait_for("ids", "\n");
    let ids = site.read("ids");
    let (command, child) = ids.split_once(' ').unwrap();
    eventually("the command has exited", || has_ended(command));
    assert_eq!(server.terminate(), Some(0));
    eventually("the child has ended", || has_ended(child));
}

#[test]
fn the_number_and_the_time_of_commands_are_bounded_and_delay_no_other_handler() {
    let site = Site::new();
    // A call has 5 s.
    let _a = site.agent("a", &[], &["--period", "200ms"]);
    let _servers = [
        site.listen("slow", "a", "serve slow --max-commands 2", "echo $$ >>ids; exec sleep 600"),
        site.listen("limited", "a", "serve limited --command-timeout 50ms", "sleep 600"),
        site.listen("quick", "a", "serve quick", "echo here"),
    ];
    let call = |name| site.spawn(name, &mut site.command("a", "call slow --timeout 1m", ""));
    let mut callers = ["first", "second"].map(call);
    eventually("two commands run", || site.read("ids").lines().count() == 2);
    site.run("a", "call slow --timeout 200ms").assert(1, "timed out: a\n");
    site.run("a", "call quick").assert(0, "a: here\n");
    site.run("a", "call limited").assert(1, "was killed after 50ms");
    let ids = site.read("ids");
    assert!(ids.lines().filter(|id| !has_ended(id)).count() <= 2, "{ids}");
    assert_eq!(callers.each_mut().map(|caller| caller.wait()), [Some(1); 2]);
    site.wait_for("first.log", "was killed at the time limit of the call; use an event");
    eventually("the commands have ended", || site.read("ids").lines().all(has_ended));
}
