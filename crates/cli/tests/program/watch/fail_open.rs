//! What the file lists when members are silent or fail their checks. The timing rules have unit
//! tests.

use headcount_tests::{Agent, eventually, headcount, signal_all};

use super::Folder;

const FLAGS: &str = "--serving --address-tag http --template nginx --write servers --coalesce 0s";

fn backend(seed: &Agent, port: u16) -> Agent {
    Agent::start(&format!("w{port}"), &["--seed", &seed.gossip, "--tag", &format!("http=:{port}")])
}

/// The ports in the file, joined.
fn ports(folder: &Folder) -> String {
    let text = folder.read("servers");
    text.lines().filter_map(|line| line.split_once(':')?.1.strip_suffix(';')).collect()
}

fn lists(folder: &Folder, expected: &str) {
    eventually(&format!("the file lists {expected}"), || ports(folder) == expected);
}

fn set_serving(agent: &Agent, state: &str) {
    assert_eq!(agent.send("PUT", "/v1/serving", &format!(r#"{{"serving": "{state}"}}"#)).0, 200);
}

#[test]
fn members_with_a_failing_check_are_listed_while_none_serves() {
    let folder = Folder::new();
    let a = folder.agent(&[]);
    let backends = [1, 2, 3].map(|port| backend(&a, port));
    let _watcher = folder.watch(FLAGS, "");
    lists(&folder, "123");
    for (index, state, expected) in [
        (0, "not_serving", "23"),
        (1, "not_serving", "3"),
        (2, "not_serving", "123"),
        (0, "draining", "23"),
        (1, "serving", "2"),
    ] {
        set_serving(&backends[index], state);
        lists(&folder, expected);
    }
    folder.wait_for("watch.log", "listing 3 members (w1, w2, w3) with a failing check");
}

#[test]
fn a_silent_majority_is_held_across_a_restart_of_the_watcher_until_it_is_forgotten() {
    let folder = Folder::new();
    let a = folder.agent(&[]);
    let backends = [1, 2, 3, 4].map(|port| backend(&a, port));
    let watcher = folder.watch(FLAGS, "");
    lists(&folder, "1234");
    let processes = backends.each_ref().map(|agent| agent.process.id());
    assert!(signal_all("STOP", &processes[..3]));
    eventually("three have failed", || {
        a.members().iter().filter(|it| it.1 == "failed").count() == 3
    });
    folder.wait_for("watch.log", "holding 3 members (w1, w2, w3)");
    drop(watcher);

    for (flags, expected) in [("--fail-open=false", "4"), ("--allow-empty", "4"), ("", "1234")] {
        assert_eq!(folder.watch(&format!("{FLAGS} --once {flags}"), "").wait(), Some(0));
        assert_eq!(ports(&folder), expected, "{flags}");
    }
    let _watcher = folder.watch(FLAGS, "");
    let forgotten = headcount(&["forget", "--all-down", "--yes", "--agent", &a.http]);
    assert_eq!(forgotten.code, Some(0), "{}", forgotten.stderr);
    lists(&folder, "4");
}

#[test]
fn a_proven_crash_is_not_held() {
    let folder = Folder::new();
    // A watcher that has stalled for 0.6 periods gives no proof, so the periods are long.
    let a = folder.agent(&["--period", "3s"]);
    let only = backend(&a, 1);
    let _watcher = folder.watch(&format!("{FLAGS} --fail-open --allow-empty"), "");
    lists(&folder, "1");
    eventually("fast crash detection is active", || {
        a.request("GET", "/metrics", "").1.contains("\nheadcount_wills_taken_total 1\n")
    });
    only.kill();
    folder.wait_for("servers", " down;");
    assert_eq!(a.request("GET", "/v1/proven-dead", "").1, r#"["w1"]"#);
}

#[test]
fn a_crash_stays_proven_after_its_tombstone_has_expired() {
    let folder = Folder::new();
    let a = folder.agent(&["--period", "3s", "--tombstone-ttl", "3s"]);
    let only = backend(&a, 1);
    let has_metric = |line: &str| a.request("GET", "/metrics", "").1.lines().any(|it| it == line);
    eventually("fast crash detection is active", || has_metric("headcount_wills_taken_total 1"));
    only.kill();
    eventually("the tombstone expires", || {
        has_metric(r#"headcount_events_total{event="forgotten"} 1"#)
    });
    assert_eq!(a.request("GET", "/v1/proven-dead", "").1, r#"["w1"]"#);
    let mut watcher = folder.watch(&format!("{FLAGS} --fail-open --allow-empty --once"), "");
    assert_eq!(watcher.wait(), Some(0));
    assert!(folder.read("servers").contains(" down;"), "{}", folder.read("servers"));
}

#[test]
fn backends_stay_listed_while_most_agents_restart_but_not_when_they_stop() {
    let folder = Folder::new();
    let a = folder.agent(&[]);
    let mut backends = [1, 2, 3, 4].map(|port| backend(&a, port));
    let _watchers = [folder.watch(FLAGS, ""), folder.watch("--status left --coalesce 0s", "")];
    lists(&folder, "1234");
    for (index, signal, expected) in [(0, "QUIT", "234"), (1, "TERM", "34"), (2, "QUIT", "134")] {
        backends[index].signal(signal);
        assert!(backends[index].wait().success());
        lists(&folder, expected);
    }
    folder.wait_for("watch.log", "keeping 2 members (w1, w3)");
    folder.wait_for("watch.out", r#""name":"w3""#);
    assert!(!folder.read("watch.out").contains("restart"), "{}", folder.read("watch.out"));

    let _returned = backend(&a, 3);
    lists(&folder, "34");
}
