//! `engine.gossip` in scenarios.

use headcount_sim::{Limits, Scenario, Simulation, shrink, swarm};
use headcount_swim::GossipMode;

const TEXT: &str =
    "name = 'x'\nnodes = 4\nduration = '9s'\n[engine]\ngossip = 'tables'\ncopies = 2";

#[test]
fn the_mode_survives_settings_shrinking_and_writing() {
    let changed =
        Scenario::from_toml(TEXT).unwrap().with_settings(&["nodes=5".to_owned()]).unwrap();
    assert_eq!((changed.engine.gossip, changed.engine.copies), (Some(GossipMode::Tables), Some(2)));
    let shrunk = shrink(&changed, 1, Limits::default(), |_, _| true, |_| {}).unwrap().scenario;
    let read = Scenario::from_toml(&shrunk.to_toml().unwrap()).unwrap();
    assert_eq!((read.engine.gossip, read.engine.copies), (Some(GossipMode::Tables), None));
}

#[test]
fn an_error_in_the_engine_table_names_its_line_and_the_choices() {
    for (right, wrong, start, end) in [
        ("tables", "rumors", "line 5: engine.gossip: ", "`changes` or `tables`"),
        ("gossip", "gosip", "line 5: gosip: ", ", `gossip`"),
        ("= 2", "= 0", "line 6: engine.copies: ", "1 to 64"),
    ] {
        let error = Scenario::from_toml(&TEXT.replace(right, wrong)).unwrap_err().to_string();
        assert!(error.starts_with(start) && error.ends_with(end), "{error}");
    }
}

#[cfg(feature = "system-tests")]
#[test]
fn random_scenarios_pass_with_tables() {
    for seed in headcount_tiers::seeds(1..4, 301) {
        let scenario =
            swarm::draw(seed).unwrap().with_settings(&["engine.gossip=tables".to_owned()]);
        let report = Simulation::new(&scenario.unwrap(), seed).unwrap().run();
        assert!(report.metrics["table_rounds"] > 0.0, "{report}");
        assert_eq!(swarm::failed_checks(&report).count(), 0, "{report}");
    }
}

#[test]
fn a_small_cluster_reports_the_mtu_exactly_if_its_tables_exceed_it() {
    let run = |mtu: f64, reports: u32| {
        let text = format!(
            "name = 'x'\nnodes = 5\nduration = '90s'\nengine.gossip = 'tables'\n\
             faults = [{{ kind = 'mtu', at = '0s', bytes = {mtu} }}, \
             {{ kind = 'tag', at = '10s', nodes = ['n0-n4'], tags = {{ a = '{half}' }} }}, \
             {{ kind = 'tag', at = '30s', nodes = ['n0-n4'], tags = {{ a = '{half}{half}' }} }}]\n\
             expect.events = [{{ kind = 'large_datagrams_lost', at_least = {reports}, at_most = {reports} }}]",
            half = "x".repeat(70)
        );
        let report = Simulation::new(&Scenario::from_toml(&text).unwrap(), 1).unwrap().run();
        assert!(report.passed(), "{report}");
        report.metrics["largest_datagram_bytes"]
    };
    // The headers of IP and UDP make the largest packet exceed the second MTU.
    let largest = run(1_280.0, 0);
    run(largest, 1);
}

#[test]
fn a_round_trip_longer_than_a_period_is_not_mistaken_for_a_small_mtu() {
    let text = "name = 'x'\nnodes = 12\nduration = '90s'\nengine.gossip = 'tables'\nnetwork.latency = '550ms'\n\
                expect.events = [{ kind = 'large_datagrams_lost', at_most = 0 }]";
    let report = Simulation::new(&Scenario::from_toml(text).unwrap(), 1).unwrap().run();
    assert!(report.passed() && report.metrics["largest_datagram_bytes"] > 512.0, "{report}");
}
