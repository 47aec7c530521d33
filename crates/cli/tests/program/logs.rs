//! What an operator reads in the log of an agent.

use headcount_tests::{Agent, cluster_name, eventually};
use serde_json::Value;

/// The lines of a log in JSON.
fn lines(agent: &Agent) -> Vec<Value> {
    let log = agent.log();
    // The last line may be incomplete.
    let complete = log.rsplit_once('\n').map_or("", |(complete, _)| complete);
    let parse = |line| serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}"));
    complete.lines().map(parse).collect()
}

/// The first line about this event.
fn event(agent: &Agent, kind: &str, member: &str) -> Option<Value> {
    lines(agent).into_iter().find(|line| line["event"] == kind && line["member"] == member)
}

#[test]
fn a_line_about_the_history_file_names_the_node() {
    let folder = tempfile::tempdir().expect("a folder");
    let history = folder.path().join("history");
    let a = Agent::start("a", &["--log-format", "json", "--history", &history.to_string_lossy()]);
    let read = || lines(&a).into_iter().find(|line| line["message"] == "history file read");
    eventually("the file is read", || read().is_some());
    assert_eq!(read().expect("logged")["span"]["node"], "a");
}

#[test]
fn a_log_has_sentences_with_stable_fields() {
    let json = ["--log-format", "json"];
    let a = Agent::start("a", &json);
    let b = Agent::start("b", &["--seed", &a.gossip]);
    let mut c = Agent::start("c", &["--seed", &a.gossip]);
    eventually("all join", || [&a, &b, &c].iter().all(|agent| agent.members().len() == 3));
    b.kill();
    eventually("a failure is logged", || event(&a, "failed", "b").is_some());
    c.signal("TERM");
    assert_eq!(c.process.wait(), Some(0));
    eventually("a goodbye is logged", || event(&a, "left", "c").is_some());

    let joined = event(&a, "joined", "c").expect("it joined");
    assert_eq!((&joined["level"], &joined["address"]), (&"INFO".into(), &c.gossip.as_str().into()));
    assert_eq!(joined["message"], format!("c joined at {}", c.gossip));
    assert_eq!(
        (&joined["span"]["node"], &joined["span"]["cluster"]),
        (&"a".into(), &cluster_name().into())
    );
    let failed = event(&a, "failed", "b").expect("it failed");
    assert_eq!(failed["level"], "WARN");
    assert!(failed["reason"] == "refused" || failed["reason"] == "silent", "{failed}");

    // Wrong seeds: nothing listens, a name that does not resolve, another protocol, another
    // cluster.
    let other = Agent::start("other", &["--cluster", "other"]);
    let wrong = ["127.0.0.1:9", "no-such-host.invalid:1", &a.http, &other.gossip];
    let seeds = wrong.iter().flat_map(|seed| ["--seed", seed]);
    let lost =
        Agent::start("lost", &json.into_iter().chain(["--plain"]).chain(seeds).collect::<Vec<_>>());
    let mentions = |text: &str| {
        let is_warning =
            |line: &Value| line["level"] == "WARN" && line["message"].to_string().contains(text);
        lines(&lost).iter().any(is_warning)
    };
    for text in [
        "nothing listens there",
        "no-such-host.invalid",
        "not its HTTP port",
        "the cluster \\\"other",
    ] {
        eventually(text, || mentions(text));
    }
    let all = [lines(&a), lines(&lost)].concat();
    for line in all.iter().flat_map(|line| line.as_object().expect("an object").values()) {
        let text = line.as_str().unwrap_or_default();
        // `Some(1)`, `Config { .. }`, `["a"]`
        let is_structure =
            |mark| text.split(mark).rev().skip(1).any(|t| t.ends_with(char::is_alphanumeric));
        assert!(!is_structure('(') && !text.contains(" {") && !text.contains("[\""), "{text}");
    }
}

/// The newcomer waits. It does not log again and again that it joins.
#[test]
fn a_process_with_a_taken_name_says_so_once() {
    let a = Agent::start("a", &[]);
    let b = Agent::start("b", &["--seed", &a.gossip]);
    eventually("both are members", || a.members().len() == 2 && b.members().len() == 2);
    let again = Agent::start("b", &["--seed", &a.gossip, "--log-format", "json"]);
    eventually("it waits", || event(&again, "displaced", "b").is_some());
    let probes = || {
        let metrics = b.request("GET", "/metrics", "").1;
        let line = metrics
            .lines()
            .find(|line| line.starts_with("headcount_probes_total "))
            .map(str::to_owned);
        line.and_then(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).expect("a number")
    };
    // The newcomer calls the others about every three periods.
    let begun = probes();
    eventually("30 periods pass", || probes() >= begun + 30.0);
    let repeated = lines(&again);
    let count = |kind: &str| repeated.iter().filter(|line| line["event"] == kind).count();
    assert_eq!((count("displaced"), count("joined")), (1, 1), "{repeated:?}");
}
