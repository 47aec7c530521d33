//! When the file is written, and when it is kept.

use headcount_tests::{Agent, eventually, headcount, signal, signal_all};
use serde_json::json;

use super::{Folder, set_tags};

const FLAGS: &str = "--template list.j2 --write list --coalesce 0s";
const PORTS: &str =
    "{% for member in members %}{{ member.name }}={{ member.tags.port }} {% endfor %}";

#[test]
fn the_command_runs_at_the_start_and_after_each_change_of_the_file() {
    let folder = Folder::new();
    folder.write("list.j2", PORTS);
    folder.write("list", "a=1 ");
    let a = folder.agent(&["--tag", "port=1", "--tag", "role=api"]);
    let _watcher = folder.watch(&format!("{FLAGS} --tag role"), "cat list >>runs");
    folder.wait_for("runs", "a=1 ");
    assert!(!folder.read("watch.log").contains("wrote"));

    // Neither an equal file, nor a template error, nor an empty selection is written.
    set_tags(&a, &json!({"unused": "1"}));
    set_tags(&a, &json!({"port": null}));
    folder.wait_for("watch.log", "the template failed: undefined value");
    set_tags(&a, &json!({"role": null}));
    folder.wait_for("watch.log", "no member is selected");
    assert_eq!(folder.read("list"), "a=1 ");

    set_tags(&a, &json!({"port": "2", "role": "api"}));
    folder.wait_for("runs", "a=2 ");
    assert_eq!(folder.read("runs"), "a=1 a=2 ");
}

#[test]
fn a_template_that_gives_no_text_leaves_the_file_alone() {
    let folder = Folder::new();
    folder.write(
        "list.j2",
        "{% for it in members if it.status == 'up' %}{{ it.name }}{% endfor %}\n",
    );
    folder.write("list", "a");
    let (_a, _watcher) = (folder.agent(&[]), folder.watch(FLAGS, ""));
    folder.wait_for("watch.log", "the template gives no text");
    assert_eq!(folder.read("list"), "a");
}

#[test]
fn the_file_stays_while_the_agent_is_isolated_absent_or_not_joined() {
    let folder = Folder::new();
    folder.write("list.j2", PORTS);
    let a = folder.agent(&["--tag", "port=1"]);
    let others =
        ["b", "c"].map(|name| Agent::start(name, &["--seed", &a.gossip, "--tag", "port=1"]));
    let _watcher = folder.watch(&format!("{FLAGS} --serving --allow-empty"), "");
    let all = "a=1 b=1 c=1 ";
    eventually("all are listed", || folder.read("list") == all);

    // Both at the same moment, so that neither can confirm a failure of the other.
    let processes = others.each_ref().map(|agent| agent.process.id());
    assert!(signal_all("STOP", &processes));
    let stays_while = |problem: &str| {
        let is_logged =
            || folder.read("watch.log").lines().last().is_some_and(|it| it.contains(problem));
        eventually(problem, is_logged);
        assert_eq!(folder.read("list"), all, "{problem}");
    };
    stays_while("has no contact with any other member");
    drop(a);
    stays_while("no agent answers");
    let _a = folder.agent(&["--tag", "port=3", "--seed", &others[0].gossip]);
    stays_while("is not part of the cluster");

    others.iter().for_each(|agent| agent.signal("CONT"));
    eventually("the agent has rejoined", || folder.read("list") == "a=3 b=1 c=1 ");
}

#[test]
fn once_leaves_a_placeholder_and_its_exit_code_tells_whether_members_were_written() {
    let folder = Folder::new();
    let once = |flags: &str, script| {
        let flags = format!("--once --address-tag http --template nginx --write list {flags}");
        folder.watch(&flags, script).wait()
    };
    assert_eq!(once("--timeout 0s", "touch ran"), Some(1));
    assert!(folder.read("list").ends_with(" down;\n") && !folder.path("ran").exists());
    let a = folder.agent(&[]);
    assert_eq!(once("--timeout 300ms", ""), Some(1));
    set_tags(&a, &json!({"http": ":80"}));
    assert_eq!((once("", "false"), once("", "true")), (Some(1), Some(0)));
    assert_eq!(once("--timeout 0s", ""), Some(1));
    assert!(folder.read("list").ends_with("server 127.0.0.1:80;\n"));
}

#[test]
fn the_old_file_returns_if_the_validation_fails_or_is_interrupted() {
    let folder = Folder::new();
    folder.write("list.j2", PORTS);
    folder.write(
        "check",
        "if grep -q slow list; then touch begun; sleep 600; fi; ! grep -q bad list",
    );
    let a = folder.agent(&["--tag", "port=bad"]);
    let flags = format!("{FLAGS} --validate sh<check");
    assert_eq!(folder.watch(&format!("{flags} --once"), "").wait(), Some(1));
    assert!(!folder.path("list").exists());

    set_tags(&a, &json!({"port": "1"}));
    let mut watcher = folder.watch(&flags, "cat list >>runs");
    folder.wait_for("runs", "a=1 ");
    folder.write("watch.log", "");
    set_tags(&a, &json!({"port": "bad"}));
    folder.wait_for("watch.log", "list is left as it is: --validate failed with exit status 1");
    folder.wait_for("list", "a=1 ");
    set_tags(&a, &json!({"port": "slow"}));
    eventually("the validation runs", || folder.path("begun").exists());
    assert!(signal("TERM", watcher.id()) && watcher.wait() == Some(0));
    assert_eq!([folder.read("list"), folder.read("runs")], ["a=1 ", "a=1 "]);
}

#[test]
fn a_file_that_something_else_changes_is_restored_even_without_an_agent() {
    let folder = Folder::new();
    folder.write("list.j2", PORTS);
    let a = folder.agent(&["--tag", "port=1"]);
    let _watcher = folder.watch(FLAGS, "cat list >>runs");
    folder.wait_for("runs", "a=1 ");
    drop(a);
    folder.write("list", "other");
    folder.wait_for("runs", "a=1 a=1 ");
}

#[test]
fn sighup_reads_the_template_again_and_keeps_the_old_one_after_an_error() {
    let folder = Folder::new();
    folder.write("list.j2", PORTS);
    let a = folder.agent(&["--tag", "port=1"]);
    let watcher = folder.watch(FLAGS, "");
    folder.wait_for("list", "a=1 ");
    folder.write("list.j2", &format!("new {PORTS}"));
    assert!(signal("HUP", watcher.id()));
    folder.wait_for("list", "new a=1 ");
    folder.write("list.j2", "{% for %}");
    assert!(signal("HUP", watcher.id()));
    folder.wait_for("watch.log", "the old template stays: syntax error");
    set_tags(&a, &json!({"port": "2"}));
    folder.wait_for("list", "new a=2 ");
}

#[test]
fn the_last_member_leaves_the_file_when_it_is_drained_or_evicted_and_stays_when_it_leaves() {
    let folder = Folder::new();
    folder.write("list.j2", "[{% for member in members %}{{ member.name }}{% endfor %}]");
    let a = folder.agent(&[]);
    let flags = format!("{FLAGS} --serving --tag role");
    let _watcher = folder.watch(&flags, "");
    let becomes = |text: &str| eventually(text, || folder.read("list") == text);
    let run = |agent: &Agent, arguments: &[&str]| {
        let ended = headcount(&[arguments, &["--agent", &agent.http]].concat());
        assert_eq!(ended.code, Some(0), "{}", ended.stderr);
    };
    let start = |name: &str| Agent::start(name, &["--seed", &a.gossip, "--tag", "role=api"]);

    let b = start("b");
    becomes("[b]");
    run(&b, &["drain"]);
    becomes("[]");
    // A watcher that starts now does not know which members the file had.
    folder.write("other", "[b]");
    let mut once = folder.watch(&(flags.replace("--write list", "--write other") + " --once"), "");
    assert_eq!((once.wait(), folder.read("other").as_str()), (Some(0), "[]"));
    run(&b, &["undrain"]);
    becomes("[b]");
    run(&a, &["evict", "b", "--yes"]);
    becomes("[]");

    let c = start("c");
    becomes("[c]");
    let reports = || folder.read("watch.log").matches("no member is selected").count();
    let before = reports();
    run(&c, &["leave", "--yes"]);
    eventually("the file is kept", || reports() > before);
    assert_eq!(folder.read("list"), "[c]");

    // A new watcher keeps it too, although the view also has a member that is evicted.
    folder.write("other", "[c]");
    let flags = flags.replace("--write list", "--write other") + " --once --timeout 2s";
    folder.watch(&flags, "").wait();
    assert_eq!(folder.read("other"), "[c]");
}
