use std::collections::BTreeSet;
use std::fs;

use headcount_tests::{Agent, eventually};

/// The series of a scrape, without their values.
fn series(text: &str) -> BTreeSet<&str> {
    let samples = text.lines().filter(|line| !line.starts_with('#'));
    samples.filter_map(|line| Some(line.rsplit_once(' ')?.0)).collect()
}

#[test]
fn every_series_is_documented_with_its_type() {
    let docs = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference.md");
    let docs = fs::read_to_string(docs).expect("the operators' page");
    let agent = Agent::start("a", &[]);
    let (status, text) = agent.request("GET", "/metrics", "");
    assert_eq!(status, 200);
    assert!(text.contains("headcount_members{status=\"alive\"} 1\n"), "{text}");
    let comments = |start: &str| -> BTreeSet<&str> {
        let comments = text.lines().filter_map(|line| line.strip_prefix(start));
        comments.filter_map(|line| line.split(' ').next()).collect()
    };
    let names = comments("# TYPE ");
    assert_eq!(names, comments("# HELP "));
    let missing: Vec<_> =
        names.iter().filter(|name| !docs.contains(&format!("`{name}`"))).collect();
    assert!(missing.is_empty(), "not in docs/reference.md: {missing:?}");
    for series in series(&text) {
        let name = series.split('{').next().expect("a name");
        let parts = ["_bucket", "_count", "_sum"];
        let histogram = parts.iter().find_map(|part| name.strip_suffix(part));
        assert!(names.contains(histogram.unwrap_or(name)), "{series} has no type");
    }
}

#[test]
fn openmetrics_is_for_clients_that_ask_for_it() {
    let agent = Agent::start("a", &[]);
    let (_, plain) = agent.request("GET", "/metrics", "Accept: text/plain;version=0.0.4\r\n");
    let accept = "Accept: application/openmetrics-text;version=1.0.0;q=0.6,text/plain;q=0.5\r\n";
    let (_, openmetrics) = agent.request("GET", "/metrics", accept);
    assert!(openmetrics.ends_with("\n# EOF\n") && !plain.contains("# EOF"));
    assert!(openmetrics.contains("\n# TYPE headcount_probes counter\n"), "{openmetrics}");
    assert!(plain.contains("\n# TYPE headcount_probes_total counter\n"), "{plain}");
    assert_eq!(series(&openmetrics), series(&plain));
}

#[test]
fn series_exist_before_they_count_anything() {
    let a = Agent::start("a", &[]);
    let text = || a.request("GET", "/metrics", "").1;
    let has = |line: &str| text().lines().any(|it| it == line);
    let at_start = text();
    assert!(has("headcount_events_total{event=\"failed\"} 0"), "{at_start}");
    assert!(has("headcount_detection_seconds_count 0"), "{at_start}");
    let b = Agent::start("b", &["--seed", &a.gossip]);
    let _c = Agent::start("c", &["--seed", &a.gossip]);
    eventually("three are members", || has("headcount_members{status=\"alive\"} 3"));
    eventually("a ping is answered", || !has("headcount_ping_round_trip_seconds_count 0"));
    b.kill();
    eventually("the failure is counted", || has("headcount_events_total{event=\"failed\"} 1"));
    eventually("its time is counted", || has("headcount_detection_seconds_count 1"));
    let new: Vec<String> =
        series(&text()).difference(&series(&at_start)).map(ToString::to_string).collect();
    assert!(new.is_empty(), "{new:?}");
}
