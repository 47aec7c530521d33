//! What handlers are told while their agent is isolated.

use headcount_tests::{Agent, eventually, headcount, signal_all};
use serde_json::json;

use super::{Folder, set_tags};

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

/// Two backends of the agent, which stay silent after `STOP`.
fn backends(agent: &Agent) -> [Agent; 2] {
    [("b", "http=:81"), ("c", "http=:82")]
        .map(|(name, tag)| Agent::start(name, &["--seed", &agent.gossip, "--tag", tag]))
}

const PROXY: &str = "--serving --address-tag http --template nginx --coalesce 0s --write";

/// Changes the agent's own port, and waits for both files to follow. Returns how often they list a
/// backend.
fn backends_listed(folder: &Folder, agent: &Agent, port: &str) -> usize {
    set_tags(agent, &json!({"http": port}));
    let count = |file: &&str| {
        folder.wait_for(file, port);
        [":81", ":82"].iter().filter(|port| folder.read(file).contains(**port)).count()
    };
    ["open", "closed"].iter().map(count).sum()
}

fn failed(agent: &Agent) -> usize {
    agent.members().iter().filter(|(name, status, _)| status == "failed" && name != "job").count()
}

#[test]
fn silent_backends_stay_with_a_session_and_after_a_restart_and_killed_ones_go() {
    let folder = Folder::new();
    let state = folder.path("state").display().to_string();
    let flags = ["--state", &state, "--tag", "http=:70"];
    let mut a = folder.agent(&flags);
    let peers = backends(&a);
    a.put_session("job", &json!({"ttl": "10m", "tags": {"http": ":90"}}));
    let watch = |file: &str| folder.watch(&format!("{PROXY} {file}"), "");
    let _watchers = ["open", "closed --fail-open=false"].map(watch);
    let _by_status = folder.watch(&(PROXY.replace("--serving", "--status alive") + " alive"), "");
    eventually("all are listed", || backends_listed(&folder, &a, ":71") == 4);
    folder.wait_for("alive", ":81");

    let processes = peers.each_ref().map(|agent| agent.process.id());
    assert!(signal_all("STOP", &processes));
    eventually("the peers have failed", || failed(&a) == 2);
    assert_eq!(backends_listed(&folder, &a, ":72"), 4);
    folder.wait_for("alive", ":72");
    assert!(folder.read("alive").contains(":81"), "{}", folder.read("alive"));

    folder.write("late", "server 127.0.0.1:81;");
    let _late_watcher = watch("late");
    folder.wait_for("late", ":72");
    folder.wait_for("late", ":82");

    a.put_session("job", &json!({"ttl": "1s"}));
    eventually("the expired session is gone", || {
        !(folder.read("open") + &folder.read("closed")).contains(":90")
    });
    a.signal("TERM");
    a.wait();
    let a = folder.agent(&flags);
    eventually("the peers are missing", || failed(&a) == 2);
    assert_eq!(backends_listed(&folder, &a, ":73"), 4);

    folder.write("earlier", "server 127.0.0.1:81;");
    let _new_watchers = ["earlier", "new"].map(watch);
    folder.wait_for("new", ":73");
    folder.wait_for("watch.log", "so the file stays");
    assert_eq!(folder.read("earlier"), "server 127.0.0.1:81;");

    assert!(signal_all("CONT", &processes));
    folder.wait_for("earlier", ":82");
    folder.wait_for("earlier", ":81");
    peers.into_iter().for_each(Agent::kill);
    eventually("the killed peers go", || {
        ![":81", ":82"].iter().any(|port| folder.read("closed").contains(port))
    });
}

#[test]
fn the_only_peer_goes_when_it_falls_silent() {
    let folder = Folder::new();
    let a = folder.agent(&[]);
    let b = Agent::start("b", &["--seed", &a.gossip, "--tag", "http=:81"]);
    a.put_session("job", &json!({"ttl": "10m", "tags": {"http": ":90"}}));
    let _watcher = folder.watch(&format!("{PROXY} open"), "");
    folder.wait_for("open", ":81");
    b.signal("STOP");
    eventually("b goes", || !folder.read("open").contains(":81"));
}

#[test]
fn killed_backends_go_with_a_detector_that_proves_no_crash() {
    let (folder, swim) = (Folder::new(), ["--detector", "swim", "--tag"]);
    let a = folder.agent(&[&swim[..], &["http=:70"]].concat());
    let peers = [("b", "http=:81"), ("c", "http=:82")]
        .map(|(name, tag)| Agent::start(name, &[&swim[..], &[tag, "--seed", &a.gossip]].concat()));
    let _watcher = folder.watch(&format!("{PROXY} closed --fail-open=false"), "");
    let listed = || [":81", ":82"].map(|port| folder.read("closed").contains(port));
    eventually("both are listed", || listed() == [true; 2]);
    peers.into_iter().for_each(Agent::kill);
    eventually("both go", || listed() == [false; 2]);
}

#[test]
fn a_kept_backend_goes_when_an_operator_forgets_it() {
    let folder = Folder::new();
    let state = folder.path("state").display().to_string();
    let flags = ["--state", &state, "--tag", "http=:70"];
    let mut a = folder.agent(&flags);
    let [b, c] = backends(&a);
    let d = Agent::start("d", &["--seed", &a.gossip, "--tag", "http=:83"]);
    let _watcher = folder.watch(&format!("{PROXY} closed --fail-open=false"), "");
    let listed = || [":81", ":82", ":83"].map(|port| folder.read("closed").contains(port));
    eventually("all are listed", || listed() == [true; 3]);
    assert!(signal_all("STOP", &[&b, &c, &d].map(|agent| agent.process.id())));
    a.signal("TERM");
    a.wait();
    let a = folder.agent(&flags);
    eventually("the peers are missing", || failed(&a) == 3);
    folder.wait_for("watch.log", "keeping 3 members");
    assert_eq!(headcount(&["forget", "d", "--yes", "--agent", &a.http]).code, Some(0));
    eventually("only d goes", || listed() == [true, true, false]);
}

#[test]
fn an_evicted_backend_goes_while_the_agent_is_isolated() {
    let folder = Folder::new();
    let a = folder.agent(&["--tag", "http=:70"]);
    let peers = backends(&a);
    let _watcher = folder.watch(&format!("{PROXY} open"), "");
    let listed = || [":81", ":82"].map(|port| folder.read("open").contains(port));
    eventually("both are listed", || listed() == [true; 2]);
    assert!(signal_all("STOP", &peers.each_ref().map(|agent| agent.process.id())));
    folder.wait_for("watch.log", "has no contact with any other member");
    eventually("doctor suggests an eviction through this agent", || {
        let command = format!("`headcount evict --for 1s c --agent {}`", a.http);
        headcount(&["doctor", "--agent", &a.http]).stdout.contains(&command)
    });
    let eviction = headcount(&["evict", "--for", "1s", "c", "--yes", "--agent", &a.http]);
    assert_eq!(eviction.code, Some(0));
    eventually("only c goes", || listed() == [true, false]);
}

#[test]
fn backends_that_refuse_a_restarted_agent_stay_until_they_are_forgotten() {
    let folder = Folder::new();
    let state = folder.path("state").display().to_string();
    let flags = ["--state", &state, "--tag", "http=:70"];
    let mut a = folder.agent(&flags);
    let peers = backends(&a);
    let _watcher = folder.watch(&format!("{PROXY} open"), "");
    let listed = || [":81", ":82"].map(|port| folder.read("open").contains(port));
    eventually("both are listed", || listed() == [true; 2]);
    a.signal("TERM");
    a.wait();
    peers.into_iter().for_each(Agent::kill);

    let a = folder.agent(&flags);
    let refused = json!({"b": "refused", "c": "refused"});
    eventually("both refuse", || a.get("/v1/view")["absent_peers"] == refused);
    for (name, expected) in [("c", [true, false]), ("b", [false; 2])] {
        assert_eq!(headcount(&["forget", name, "--yes", "--agent", &a.http]).code, Some(0));
        eventually(&format!("{name} goes"), || listed() == expected);
    }
}
