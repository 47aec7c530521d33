//! Clusters behind queues.

use headcount_sim::{EventKind, Scenario, Simulation};
use headcount_state::Serving;

use crate::common::{SEC, events, live, simulate};

fn read(text: &str) -> Scenario {
    Scenario::from_toml(&format!("name = 'x'\nduration = '300s'\n{text}")).expect("a scenario")
}

#[test]
fn a_member_behind_a_long_queue_is_damped_from_its_fourth_outage() {
    let mut simulation = simulate(&read(
        "nodes = 3\n[[faults]]\nkind = 'latency'\nat = '15s'\nnodes = ['n2']\n\
         direction = 'out'\nlatency.constant = '8s'",
    ));
    let is_damped = (0..200).any(|_| {
        simulation.run_for(SEC);
        simulation.engine(2).unwrap().table().own_attributes().serving == Serving::Starting
    });
    assert_eq!((is_damped, events(&simulation, 0, EventKind::Failed).len()), (true, 4));
}

/// Two sites of ten members. Their link has six times the idle rate, and is down from 20 s to 40 s.
fn two_sites(other_faults: &str) -> Simulation {
    simulate(&read(&format!(
        "nodes = 20\nwills.enabled = true\n\
         faults = [{{ kind = 'partition', at = '20s', until = '40s', sides = [['n0-n9']] }}, {other_faults}]\n\
         extra_faults = [{{ kind = 'bandwidth', at = '10s', nodes = ['n0-n9'], kbit_per_s = 56, queue = '2s' }}]"
    )))
}

/// By how much these metrics rise per second, during the next `secs`.
fn rates<const N: usize>(simulation: &mut Simulation, secs: u32, names: [&str; N]) -> [f64; N] {
    let before = simulation.report().metrics;
    simulation.run_for(secs * SEC);
    let after = simulation.report().metrics;
    names.map(|name| (after[name] - before[name]) / f64::from(secs))
}

#[test]
fn a_slow_link_is_calm_in_the_second_minute_after_an_outage() {
    let (mut simulation, offered) = (two_sites(""), "fault_1_bandwidth_bytes");
    simulation.run_for(10 * SEC);
    let [idle] = rates(&mut simulation, 10, [offered]);
    let [withheld] = rates(&mut simulation, 80, ["congestion_withheld"]);
    let [later, failures] = rates(&mut simulation, 60, [offered, "failed_events"]);
    assert!(withheld > 0.0 && later < 2.0 * idle, "{idle} B/s idle, {later} B/s later");
    assert_eq!(failures, 0.0);
    assert!((0..20).all(|node| live(&simulation, node) == 20));
}

#[test]
fn a_host_that_dies_during_congestion_is_detected() {
    let mut simulation = two_sites("{ kind = 'power-off', at = '55s', nodes = ['n3'] }");
    simulation.run_for(54 * SEC);
    let dead = simulation.engine(3).unwrap().table().own_id();
    // Two detection times at its own site, and twelve everywhere.
    for (secs, nodes) in [(11, 0..10), (50, 0..20)] {
        simulation.run_for(secs * SEC);
        let mut engines = nodes.filter_map(|node| simulation.engine(node));
        assert!(engines.all(|it| !it.table().is_peer(dead)), "at {}", simulation.now());
    }
}

#[test]
fn running_members_stay_reachable_over_a_slow_lossy_link() {
    let mut simulation = simulate(&read(
        "nodes = 12\nwills.enabled = true\n\
         faults = [{ kind = 'delay', at = '20s', by = '250ms', nodes = ['n0-n5'] }, \
         { kind = 'loss', at = '20s', rate = 0.25, nodes = ['n0-n5'] }]",
    ));
    simulation.run_for(200 * SEC);
    let count: usize =
        (0..12).map(|node| events(&simulation, node, EventKind::Unreachable).len()).sum();
    assert!(simulation.report().metrics["congestion_withheld"] > 0.0);
    assert!(count <= 12, "members became unreachable {count} times, more than once per node");
}

#[test]
fn distance_stalls_and_loss_alone_are_not_congestion() {
    for fault in [
        "kind = 'delay', by = '400ms'",
        "kind = 'freeze', frozen = '3s', open = '3s'",
        "kind = 'reorder', rate = 0.6, by = '2s'",
        "kind = 'loss', rate = 0.3",
        "kind = 'block', protocol = 'udp'",
    ] {
        let mut simulation = simulate(&read(&format!(
            "nodes = 8\nfaults = [{{ {fault}, at = '10s', until = '60s', nodes = ['n0-n2'] }}, \
             {{ kind = 'power-off', at = '30s', nodes = ['n7'] }}]"
        )));
        simulation.run_for(70 * SEC);
        assert_eq!(simulation.report().metrics["congestion_withheld"], 0.0, "{fault}");
    }
}
