//! What handlers are told while their agent is isolated.

use headcount_tests::{Agent, eventually, signal_all};

use super::Folder;

#[test]
fn an_isolated_watcher_reports_unreachable_members_only_on_request() {
    let folder = Folder::new();
    let a = folder.agent(&[]);
    let peers = ["b", "c"].map(|name| Agent::start(name, &["--seed", &a.gossip]));
    let handler = |file: &str| format!(r#"cut -f 1 | sed "s/^/$SERF_EVENT /" >>{file}"#);
    let _default = folder.watch("--format serf --coalesce 0s", &handler("default"));
    let _serf =
        folder.watch("--unreachable-as-failed --format serf --coalesce 0s", &handler("runs"));
    let _alert = folder.watch("--unreachable-as-failed --status down", "");
    for file in ["default", "runs"] {
        folder.wait_for(file, "member-join b");
        folder.wait_for(file, "member-join c");
    }

    let processes = peers.each_ref().map(|agent| agent.process.id());
    assert!(signal_all("STOP", &processes));
    folder.wait_for("runs", "member-failed b");
    folder.wait_for("runs", "member-failed c");
    folder.document("watch.out", |it| it["members"][1]["status"] == "failed");
    folder.wait_for("watch.log", "has no contact with any other member");
    assert!(!folder.read("default").contains("member-failed"));

    folder.write("runs", "");
    peers[0].signal("CONT");
    folder.wait_for("runs", "member-join b");
    eventually("c has failed", || a.members().iter().any(|it| it.0 == "c" && it.1 == "failed"));
    assert!(!folder.read("runs").contains(" c\n"), "{}", folder.read("runs"));
    peers[1].signal("CONT");
    folder.wait_for("runs", "member-join c");
}
