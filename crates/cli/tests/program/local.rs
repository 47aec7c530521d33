use std::process::Command;

use headcount_tests::{headcount, headcount_without_reader};
use serde_json::Value;

use crate::fields::{VIEW_FIELDS, keys};

const FIELDS: [&str; 19] = [
    "all_failed_ms",
    "all_left_ms",
    "converged",
    "converged_ms",
    "detector",
    "exchange",
    "false_failures",
    "fanout",
    "fast_crash_detection",
    "first_failed_ms",
    "first_suspect_ms",
    "gossip",
    "killed",
    "left",
    "left_acknowledged",
    "nodes",
    "period_ms",
    "returned_ms",
    "views",
];

fn list(value: &Value) -> &[Value] {
    value.as_array().expect("a list")
}

/// Asserts that all views are equal and contain exactly `alive` alive members, and that all peers
/// agree.
fn assert_views_agree(outcome: &Value, alive: usize) {
    let views = list(&outcome["views"]);
    assert_eq!(views.len(), alive);
    for view in views {
        assert_eq!(view["view_id"], views[0]["view_id"], "{view}");
        assert_eq!(view["agree"], view["of"], "{view}");
        let seen = list(&view["members"]).iter().filter(|m| m["status"] == "alive").count();
        assert_eq!(seen, alive, "{view}");
    }
}

#[test]
fn five_nodes_converge_and_a_killed_one_returns() {
    let ended = headcount(&["local", "--nodes", "5", "--json"]);
    assert_eq!(ended.code, Some(0), "{}", ended.stderr);
    let outcome = ended.json();
    assert_eq!(keys(&outcome), FIELDS);
    assert_eq!(outcome["nodes"], 5);
    assert_eq!(outcome["converged"], true);
    assert_eq!(outcome["false_failures"], 0);
    assert_eq!(outcome["killed"], "n5");
    assert_eq!(outcome["left"], Value::Null);
    let ms = |field: &str| outcome[field].as_u64().unwrap_or_else(|| panic!("{field}: {outcome}"));
    assert!(ms("first_failed_ms") <= ms("all_failed_ms"), "{outcome}");
    assert!(ms("converged_ms") < 120_000 && ms("returned_ms") < 120_000, "{outcome}");
    assert_views_agree(&outcome, 5);
    let view = &list(&outcome["views"])[0];
    assert_eq!(keys(view), VIEW_FIELDS);
    let member = &list(&view["members"])[0];
    let fields = [
        "accusation",
        "address",
        "datagrams_lost",
        "generation",
        "incarnation",
        "name",
        "recovering",
        "serving",
        "since_s",
        "status",
        "tags",
        "unreachable",
        "unreachable_from",
        "zone",
    ];
    assert_eq!(keys(member), fields);
}

#[cfg(feature = "system-tests")]
#[test]
fn the_demo_waits_for_fast_crash_detection_and_says_what_found_the_kill() {
    let demo = |more: &[&str]| {
        headcount(&[&["local", "--nodes", "3", "--steps", "converge,kill"], more].concat()).stdout
    };
    // On a busy machine, a node may doubt its own health and leave the verdict to the timeouts.
    let is_fast = || demo(&[]).contains("detected by     its closed ports");
    assert!((0..5).any(|_| is_fast()));
    let text = demo(&["--detector", "swim"]);
    assert!(
        text.contains("fast crash detection is off: it needs the detector observers"),
        "{text}"
    );
    assert!(text.contains("detected by     unanswered pings"), "{text}");
}

#[test]
fn fields_of_omitted_steps_are_null() {
    let ended = headcount(&["local", "--nodes", "3", "--steps", "converge", "--json"]);
    assert_eq!(ended.code, Some(0), "{}", ended.stderr);
    let outcome = ended.json();
    for field in ["killed", "first_suspect_ms", "first_failed_ms", "all_failed_ms", "returned_ms"] {
        assert_eq!(outcome[field], Value::Null, "{field}");
    }
    assert_views_agree(&outcome, 3);
}

#[test]
fn a_killed_node_is_failed_and_a_leaving_node_is_left() {
    let steps = ["--steps", "converge,kill,leave", "--detector", "swim"];
    let ended = headcount(&[&["local", "--nodes", "4", "--json"], &steps[..]].concat());
    assert_eq!(ended.code, Some(0), "{}", ended.stderr);
    let outcome = ended.json();
    assert_views_agree(&outcome, 2);
    assert_eq!(outcome["left"], "n3");
    assert!(outcome["left_acknowledged"].as_u64().is_some_and(|acks| acks > 0), "{outcome}");
    for view in list(&outcome["views"]) {
        let members = list(&view["members"]);
        let status =
            |name: &str| &members.iter().find(|m| m["name"] == name).expect(name)["status"];
        assert_eq!((status("n3"), status("n4")), (&"left".into(), &"failed".into()));
    }
}

#[cfg(feature = "system-tests")]
#[test]
fn fifty_nodes_converge_without_a_false_failure() {
    let ended =
        headcount(&["local", "--nodes", "50", "--period", "1s", "--steps", "converge", "--json"]);
    assert_eq!(ended.code, Some(0), "{}", ended.stderr);
    let outcome = ended.json();
    assert_eq!(outcome["false_failures"], 0);
    assert_views_agree(&outcome, 50);
}

#[test]
fn a_timeout_is_reported_as_not_converged() {
    let ended = headcount(&["local", "--nodes", "3", "--timeout", "1ms", "--json"]);
    assert_eq!(ended.code, Some(1));
    assert_eq!(ended.json()["converged"], false);
    assert!(ended.stderr.contains("--timeout"), "{}", ended.stderr);
}

#[test]
fn without_a_terminal_the_output_is_plain_lines() {
    let ended = headcount(&["local", "--nodes", "3"]);
    assert_eq!(ended.code, Some(0), "{}", ended.stderr);
    assert!(!ended.stdout.contains('\x1b'), "{}", ended.stdout);
    let at =
        |text: &str| ended.stdout.find(text).unwrap_or_else(|| panic!("{text}: {}", ended.stdout));
    let steps = ["converge: 3 nodes", "kill: n3", ": n3 failed", "restart: n3", "summary"].map(at);
    assert!(steps.is_sorted(), "{}", ended.stdout);
    assert!(ended.stdout.contains("period 200 ms"), "{}", ended.stdout);
}

#[test]
fn a_closed_standard_output_is_no_error() {
    let ended = headcount_without_reader(&["local", "--nodes", "2", "--steps", "converge"]);
    assert_eq!(ended.code, Some(0));
    assert_eq!(ended.stderr, "");
}

#[test]
fn a_closed_standard_output_does_not_hide_a_failure() {
    for more in [&[][..], &["--json"]] {
        let ended = headcount_without_reader(
            &[&["local", "--nodes", "3", "--timeout", "1ms"], more].concat(),
        );
        assert_eq!(ended.code, Some(1), "{}", ended.stderr);
        assert!(ended.stderr.contains("--timeout"), "{}", ended.stderr);
    }
}

#[cfg(feature = "system-tests")]
#[test]
fn on_a_terminal_the_demo_is_slower_and_redraws_its_table() {
    let command = format!("{} local --nodes 2 --steps converge", env!("CARGO_BIN_EXE_headcount"));
    // util-linux has the program, which runs a command on a terminal of its own.
    let mut script = Command::new("script");
    let Ok(ended) = script.args(["-qec", &command, "/dev/null"]).env("TERM", "xterm").output()
    else {
        return headcount_tests::skip("script (apt install bsdutils)");
    };
    let text = String::from_utf8_lossy(&ended.stdout);
    assert!(ended.status.success(), "{text}");
    // The table is redrawn in place, and the cluster is as slow as one of agents.
    assert!(text.contains("\x1b[J") && text.contains("protocol period 1000 ms"), "{text}");
}

#[test]
fn nodes_that_exchange_full_tables_converge() {
    let ended = headcount(&["local", "--exchange", "full", "--steps", "converge", "--json"]);
    assert_eq!(ended.code, Some(0), "{}", ended.stderr);
    assert_eq!(ended.json()["exchange"], "full");
    assert_views_agree(&ended.json(), 5);
}

#[test]
fn nodes_that_gossip_tables_converge_after_a_kill_and_a_restart() {
    let ended = headcount(&["local", "--gossip", "tables", "--fanout", "2", "--json"]);
    assert_eq!(ended.code, Some(0), "{}", ended.stderr);
    assert_eq!((&ended.json()["gossip"], &ended.json()["fanout"]), (&"tables".into(), &2.into()));
    assert_views_agree(&ended.json(), 5);
}
