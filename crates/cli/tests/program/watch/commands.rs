//! What the command gets, and when it runs.

use std::fs;
use std::process::Command;

use headcount_tests::{Agent, assert_refused, eventually, program_command, runs, signal};
use serde_json::{Value, json};

use super::{Folder, set_tags};

/// The names in one list of a document.
fn names(document: &Value, list: &str) -> String {
    let members = document[list].as_array().expect("a list").iter();
    members.filter_map(|member| member["name"].as_str()).collect()
}

#[test]
fn the_command_gets_the_members_and_the_difference() {
    let folder = Folder::new();
    // Before its agent exists.
    let _watcher = folder.watch("--tag role=api", "cat >>runs");
    folder.wait_for("watch.log", "waiting: ");
    let a = folder.agent(&[]);
    let first = folder.document("runs", |_| true);
    let empty = json!({"initial": true, "members": [], "added": [], "changed": [], "removed": []});
    assert_eq!(first, empty);

    let b = Agent::start("b", &["--seed", &a.gossip, "--tag", "role=api"]);
    let joined = folder.document("runs", |it| names(it, "added") == "b");
    assert_eq!((names(&joined, "members"), &joined["initial"]), ("b".to_owned(), &json!(false)));
    set_tags(&b, &json!({"note": "$(touch executed)"}));
    let changed = folder.document("runs", |it| it["changed"][0]["tags"]["note"].is_string());
    assert_eq!(changed["members"][0]["tags"]["note"], "$(touch executed)");
    b.kill();
    let removed = folder.document("runs", |it| names(it, "removed") == "b");
    assert_eq!(
        (&removed["removed"][0]["status"], &removed["members"]),
        (&json!("failed"), &json!([]))
    );
    assert!(!folder.path("executed").exists());
}

#[test]
fn a_death_during_a_restart_of_the_agent_is_reported() {
    let folder = Folder::new();
    let b = Agent::start("b", &[]);
    let c = Agent::start("c", &["--seed", &b.gossip]);
    let a = folder.agent(&["--seed", &b.gossip]);
    eventually("all have joined", || a.members().len() == 3);
    let _live = folder.watch("", "");
    let _down = folder.watch("--status down", "cat >>down");
    folder.document("watch.out", |it| names(it, "members") == "abc");
    folder.document("down", |it| it["initial"] == true);

    drop(a);
    drop(c);
    eventually("b knows of both", || b.members().iter().filter(|it| it.1 == "failed").count() == 2);
    let _a = folder.agent(&["--seed", &b.gossip]);
    folder.document("watch.out", |it| names(it, "removed").contains('c'));
    folder.document("down", |it| names(it, "added").contains('c'));
}

#[test]
fn a_failed_run_is_repeated_with_every_change_since_the_last_success() {
    let folder = Folder::new();
    let a = folder.agent(&[]);
    let script = "if [ -e broken ]; then cat >>failed; echo no way >&2; exit 7; fi; cat >>runs";
    let _watcher = folder.watch("", script);
    folder.document("runs", |it| names(it, "added") == "a");
    folder.write("broken", "");
    let _b = Agent::start("b", &["--seed", &a.gossip]);
    folder.document("failed", |it| names(it, "added") == "b");
    let _c = Agent::start("c", &["--seed", &a.gossip]);
    folder.document("failed", |it| names(it, "added") == "bc");
    folder.wait_for("watch.log", "no way\n");
    folder.wait_for("watch.log", "sh failed with exit status 7");
    fs::remove_file(folder.path("broken")).expect("it exists");
    folder.document("runs", |it| names(it, "added") == "bc");
}

#[test]
fn a_command_is_killed_with_its_children_at_its_time_limit_and_when_the_watcher_stops() {
    let folder = Folder::new();
    let _a = folder.agent(&[]);
    let has_ended = |process: &str| !runs(process.parse().expect("a process id"));
    let script = "sleep 600 & echo $! >>children; wait";
    let mut watcher = folder.watch("--command-timeout 300ms", script);
    eventually("it runs again", || folder.read("children").lines().count() >= 2);
    folder.wait_for("watch.log", "was killed after 300ms");
    assert!(signal("TERM", watcher.id()) && watcher.wait() == Some(0));

    let mut watcher = folder.watch("--command-timeout 1h", "sleep 600 & echo $! >last; wait");
    folder.wait_for("last", "\n");
    assert!(signal("TERM", watcher.id()) && watcher.wait() == Some(0));
    let children = folder.read("children") + &folder.read("last");
    eventually("all children have ended", || children.lines().all(has_ended));
}

#[test]
fn a_serf_handler_gets_its_variables_and_columns() {
    let folder = Folder::new();
    let a = folder.agent(&["--tag", "role=lb", "--tag", "data-center=east"]);
    let script =
        r#"sed "s/^/$SERF_SELF_NAME $SERF_SELF_ROLE $SERF_TAG_DATA_CENTER $SERF_EVENT /" >>runs"#;
    let _watcher = folder.watch("--format serf --coalesce 0s", script);
    let event = |text: &str| folder.wait_for("runs", &format!("a lb east member-{text}\n"));
    event("join a\t127.0.0.1\tlb\tdata-center=east,role=lb");
    let b = Agent::start("b", &["--seed", &a.gossip, "--tag", "role=web"]);
    let c = Agent::start("c", &["--seed", &a.gossip]);
    event("join b\t127.0.0.1\tweb\trole=web");
    event("join c\t127.0.0.1\t\t");
    set_tags(&b, &json!({"v": "2"}));
    event("update b\t127.0.0.1\tweb\trole=web,v=2");
    c.signal("TERM");
    event("leave c\t127.0.0.1\t\t");
    b.kill();
    event("failed b\t127.0.0.1\tweb\trole=web,v=2");
}

#[test]
fn a_script_without_a_shebang_runs_and_its_arguments_stay_text() {
    let folder = Folder::new();
    let _a = folder.agent(&[]);
    folder.write("source", r#"read -r name rest; echo "$SERF_EVENT $name $# $1" >>runs"#);
    // A file that this process has written may still be open in the child of another test, and
    // could not run.
    let mut install = Command::new("sh");
    install.args(["-ec", "mkdir bin; cp source bin/handler; chmod +x bin/handler"]);
    assert_eq!(folder.spawn("install", &mut install).expect("a shell").wait(), Some(0));
    for handler in ["bin/handler", "handler"] {
        let mut watch = program_command();
        watch.args(["watch", "--agent=unix:agent.sock", "--once", "--format=serf", "--"]);
        watch.args([handler, "$(exit); *"]).env("PATH", folder.path("bin"));
        assert_eq!(folder.spawn("watch", &mut watch).expect("it is built").wait(), Some(0));
    }
    assert_eq!(folder.read("runs"), "member-join a 1 $(exit); *\n".repeat(2));
}

#[test]
fn a_serf_handler_that_fails_gets_each_event_once() {
    let folder = Folder::new();
    let a = folder.agent(&["--tag", "v=1"]);
    let _watcher = folder.watch("--format serf --coalesce 0s", "echo $SERF_EVENT >>runs; exit 1");
    folder.wait_for("watch.log", "sh failed with exit status 1");
    set_tags(&a, &json!({"v": "2"}));
    folder.wait_for("runs", "member-update");
    assert_eq!(folder.read("runs"), "member-join\nmember-update\n");
}

#[test]
fn flags_that_cannot_work_are_refused_at_the_start() {
    let folder = Folder::new();
    folder.write("bad.j2", "one\n{% for %}");
    for (flags, hint) in [
        ("--template nginx", "--write"),
        ("--write HERE/f", "--template"),
        ("--template nginx --write HERE/f", "--address-tag"),
        ("--template ngnix --write HERE/f", "nginx, haproxy and prometheus"),
        ("--template HERE/bad.j2 --write HERE/f", "bad.j2:2"),
        ("--address-tag t --template nginx --write HERE", "not a regular file"),
        ("--address-tag t --template nginx --write HERE/no/f", "directory"),
        ("--template HERE/bad.j2 --write HERE/bad.j2", "the template itself"),
        ("--address-tag t --template haproxy --write HERE/a+b.cfg", "letters, digits"),
        ("--fail-open --serving", "--write"),
        ("--fail-open --template hosts --write HERE/f", "--serving"),
        (
            "--fail-open --unreachable-as-failed --serving --template hosts --write HERE/f",
            "--unreachable-as-failed",
        ),
        ("--validate true", "--write"),
        ("--timeout 1s", "--once"),
        ("--format serf", "COMMAND"),
        ("--format serf --status down -- true", "SERF_EVENT"),
        ("--command-timeout 0s", "30s"),
        ("--coalesce 1000years", "24h"),
        ("-- HERE/bad.j2", "executable"),
        ("-- no-such-program", "PATH"),
    ] {
        let flags = flags.replace("HERE", &folder.0.path().display().to_string());
        let args = ["watch", "--agent", "unix:none"].into_iter().chain(flags.split(' '));
        assert_refused(&args.collect::<Vec<_>>(), &[hint]);
    }
}
