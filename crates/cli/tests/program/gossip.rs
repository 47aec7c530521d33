//! The settings of the protocol, and the commands that show what it spreads: versions, load and
//! uptime.

use headcount_tests::{Agent, assert_refused, cluster_name, eventually, headcount};
use serde_json::json;

use crate::doctor::problem;
use crate::inspect::Embedded;

#[test]
fn agents_with_different_gossip_modes_reach_equal_version_vectors() {
    let a = Agent::start("a", &["--gossip", "tables", "--fanout", "1"]);
    let b = Agent::start("b", &["--seed", &a.gossip]);
    let groups = json!([{"nodes": ["a", "b"], "order": "equal", "versions": {}}]);
    for source in [["--agent", &a.http], ["--node", &b.gossip]] {
        let view = |flags: &[&str]| headcount(&[&["view", "--versions"], flags, &source].concat());
        eventually("equal vectors", || {
            view(&["--census", "--json"]).json()["vectors"]["groups"] == groups
        });
        let generation = view(&["--json"]).json()["versions"]["b"]["generation"].to_string();
        let text = view(&[]).stdout;
        assert!(text.contains(&format!("\nb       {generation}  ")), "{text}");
    }
    let has_no_rounds =
        |agent: &Agent| agent.request("GET", "/metrics", "").1.contains("table_rounds_total 0\n");
    eventually("a gossips tables", || !has_no_rounds(&a));
    assert!(has_no_rounds(&b));
}

#[test]
fn a_fanout_out_of_range_is_refused() {
    assert_refused(&["local", "--fanout", "0"], &["error: --fanout: ", "1 to 64"]);
    let agent = ["agent", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0", "--fanout", "65"];
    assert_refused(&agent, &["error: --fanout: ", "1 to 64"]);
}

#[test]
fn load_and_uptime_are_shown_for_the_node_and_its_peers() {
    let cluster = Embedded::start(&["a", "b"], |node| node.load(37));
    for name in ["a", "b"] {
        eventually("an uptime", || {
            cluster.run(&["explain", name, "--json"]).json()["uptime_s"].is_u64()
        });
        let text = cluster.run(&["explain", name]).stdout;
        assert!(text.contains("\n  uptime ") && text.contains(", load 37 %\n"), "{text}");
    }
    let table = cluster.run(&["members", "--wide"]).stdout;
    assert!(table.contains("uptime  load") && table.matches("37 %").count() == 2, "{table}");
}

#[test]
fn an_agent_warns_while_its_detector_ignores_period_max() {
    let agent = Agent::start("a", &["--period-max", "1s", "--detection-time", "1s"]);
    assert!(problem(&agent, "setting_ignored").contains("--period-max has no effect"));
    let set = ["set", "--detector", "lifeguard", "--detection-time", "1s", "--agent", &agent.http];
    assert_eq!(headcount(&set).code, Some(0));
    eventually("it is solved", || {
        !agent.view()["problems"].to_string().contains("setting_ignored")
    });
}

#[test]
fn a_period_that_has_grown_shows_in_the_health_and_the_metrics() {
    let flags = ["--detector", "lifeguard", "--period-max", "300ms"];
    let a = Agent::start("a", &flags);
    let _b = Agent::start("b", &[&flags[..], &["--seed", &a.gossip]].concat());
    let cluster = cluster_name();
    let node = ["health", "--json", "--node", &a.gossip, "--cluster", &cluster];
    eventually("the period has grown", || {
        a.get("/v1/health")["period_s"] == 0.3
            && headcount(&node).json()["period_s"] == 0.3
            && a.request("GET", "/metrics", "").1.contains("\nheadcount_period_seconds 0.3")
            && headcount(&["health", "--agent", &a.http])
                .stdout
                .contains("\ncurrent period: 300 ms\n")
    });
}

#[test]
fn an_overridden_period_and_fast_crash_detection_without_its_detector_are_reported() {
    let a = Agent::start("a", &["--detector", "swim", "--will", "on"]);
    assert!(
        problem(&a, "setting_ignored").contains("--will on has no effect with the detector swim")
    );
    let b = Agent::start("b", &["--period", "200ms", "--seed", &a.gossip]);
    assert!(
        problem(&b, "setting_ignored")
            .contains("with --period 200ms, but its cluster uses --period 100ms")
    );
}

#[test]
fn a_local_cluster_takes_a_longest_period_if_its_detector_has_one() {
    let local = ["local", "--nodes", "2", "--steps", "converge", "--period-max"];
    assert_refused(&[&local[..], &["1s"]].concat(), &["--detector lifeguard"]);
    assert_refused(
        &[&local[..], &["1h", "--detector", "swim", "--period", "1s"]].concat(),
        &["--period-max: ", "out of range", "or change --period (1s)"],
    );
    assert_eq!(headcount(&[&local[..], &["1s", "--detector", "swim"]].concat()).code, Some(0));
}

#[test]
fn a_range_error_names_a_typed_detection_time_as_a_flag() {
    assert_refused(
        &[
            "agent",
            "--bind=127.0.0.1:0",
            "--detector=swim",
            "--detection-time=10s",
            "--period-max=1s",
        ],
        &["or change period (2s) or --detection-time (10s)"],
    );
}

#[test]
fn a_scenario_that_ignores_period_max_runs_with_a_warning() {
    for (detector, warns) in [("engine.detector=observers", true), ("engine.detector=swim", false)]
    {
        let ended = headcount(&[
            "sim",
            "run",
            "cluster",
            "--set",
            "engine.period_max=3s",
            "--set",
            detector,
        ]);
        assert_eq!(
            (ended.code, ended.stderr.contains("period_max has no effect")),
            (Some(0), warns)
        );
    }
}
