//! When the file is written, and when it is kept.

use std::process::Command;

use serde_json::json;

use super::{Folder, set_tags};
use crate::support::{Agent, eventually};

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
    let processes = others.each_ref().map(|agent| agent.process.id().to_string());
    assert!(Command::new("kill").arg("-STOP").args(processes).status().expect("kill").success());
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
