//! The effect of each extra fault on packets, and the validation of scenario files with such
//! faults.

use headcount_sim::{Limits, Scenario, Selection, Simulation, shrink};

use crate::common::{SEC, live, simulate};

fn read(faults: &str) -> Result<Scenario, String> {
    let text = format!("name = 'x'\nnodes = 4\nduration = '300s'\nextra_faults = [\n{faults}\n]");
    Scenario::from_toml(&text).map_err(|error| error.to_string())
}

/// The trace of `n0` for ten seconds after `secs`.
fn trace(simulation: &mut Simulation, secs: u32) -> Vec<String> {
    simulation.run_for(secs * SEC);
    simulation
        .record(Selection { node: Some("n0".to_owned()), ..Selection::default() })
        .expect("a node");
    simulation.run_for(10 * SEC);
    simulation.recorded().iter().map(ToString::to_string).collect()
}

fn has(lines: &[String], parts: &[&str]) -> bool {
    lines.iter().any(|line| parts.iter().all(|part| line.contains(part)))
}

#[test]
fn errors_name_the_line_and_the_field() {
    for (fault, expected) in [
        ("{ kind = 'sidecar', at = '301s' }", "line 5: extra_faults[0].at: 301s is after the end"),
        ("{ kind = 'reject', at = '2s', until = '1s' }", "extra_faults[0].until: must be later"),
        ("{ kind = 'reject', at = '2s', nodes = ['n4'] }", "extra_faults[0].nodes: there is no n4"),
        (
            "{ kind = 'sidecar', at = '0s', protocol = 'udp' }",
            "protocol: does not apply to `sidecar`",
        ),
        ("{ kind = 'address_change', at = '1s', until = '2s' }", "until: does not apply"),
        ("{ kind = 'reject', at = '0s', queue = '1s' }", "queue: does not apply to `reject`"),
        ("{ kind = 'bandwidth', at = '0s', random = 1, queue = '1s' }", "needs a rate"),
        ("{ kind = 'bandwidth', at = '0s', random = 1, kbit_per_s = 9 }", "length of its queue"),
        ("{ kind = 'bandwidth', at = '0s', kbit_per_s = 9, queue = '1s' }", "needs the hosts"),
        (
            "{ kind = 'bandwidth', at = '0s', random = 1, kbit_per_s = 0, queue = '1s' }",
            "extra_faults[0].kbit_per_s: ",
        ),
        ("{ kind = 'loss', at = '0s', to = ['n1'], direction = 'in' }", "[0].direction: unknown"),
        ("{ kind = 'nat', at = '0s' }", "`port_mapping`"),
    ] {
        let error = read(fault).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn replies_to_a_mapped_port_or_a_second_address_arrive() {
    for kind in ["port_mapping", "second_address"] {
        let mut simulation = simulate(&read(&format!("{{ kind = '{kind}', at = '0s' }}")).unwrap());
        let lines = trace(&mut simulation, 10);
        assert!(has(&lines, &["<- n1", "ack"]) && !has(&lines, &["dropped"]), "{lines:#?}");
        assert!(simulation.report().metrics[&format!("fault_0_{kind}_messages")] > 100.0);
    }
}

#[test]
fn a_firewall_rejects_its_protocol_for_its_hosts_until_it_ends() {
    let fault = "{ kind = 'reject', at = '10s', until = '20s', nodes = ['n1'], protocol = 'udp' }";
    let mut simulation = simulate(&read(fault).unwrap());
    let during = trace(&mut simulation, 10);
    assert!(has(&during, &["-> n1", "dropped: blocked"]), "{during:#?}");
    assert!(!has(&during, &["-> n2", "dropped"]), "{during:#?}");
    assert!(has(&during, &["<= n1", "ack"]), "streams pass: {during:#?}");
    assert!(!has(&trace(&mut simulation, 0), &["dropped"]));
}

#[test]
fn a_firewall_for_both_protocols_refuses_streams() {
    let mut simulation =
        simulate(&read("{ kind = 'reject', at = '10s', nodes = ['n1'] }").unwrap());
    let lines = trace(&mut simulation, 10);
    assert!(has(&lines, &["stream", "refused"]), "{lines:#?}");
}

#[test]
fn a_stateful_firewall_lets_established_flows_pass_and_keeps_a_newcomer_out() {
    let mut scenario = read("{ kind = 'reject_new_flows', at = '10s' }").unwrap();
    scenario.faults.push(headcount_sim::Fault::Join { at: 20 * SEC, count: 1 });
    let mut simulation = simulate(&scenario);
    simulation.run_for(200 * SEC);
    assert_eq!([0, 1, 2, 3, 4].map(|node| live(&simulation, node)), [4, 4, 4, 4, 1]);
}

#[test]
fn a_load_balancer_is_the_only_seed_and_forwards_to_its_backends() {
    let fault = "{ kind = 'load_balancer', at = '0s', nodes = ['n2'] }";
    let mut scenario = read(fault).unwrap();
    scenario.start.interval = SEC;
    let mut simulation = simulate(&scenario);
    simulation.run_for(SEC * 3 / 2);
    assert_eq!(live(&simulation, 1), 1, "the only backend has not started yet");
    simulation.run_for(30 * SEC);
    assert_eq!([0, 1, 2, 3].map(|node| live(&simulation, node)), [4; 4]);
}

#[test]
fn a_process_moves_to_the_new_address_of_its_host() {
    let mut simulation =
        simulate(&read("{ kind = 'address_change', at = '10s', nodes = ['n1'] }").unwrap());
    simulation.run_for(5 * SEC);
    let id = simulation.engine(1).unwrap().table().own_id();
    let shown = |simulation: &Simulation| simulation.engine(0).unwrap().member(id).unwrap();
    let before = shown(&simulation);
    simulation.run_for(30 * SEC);
    let after = shown(&simulation);
    assert_eq!(
        [&before, &after].map(|it| it.address().to_string()),
        ["10.0.0.2:7946", "10.0.0.5:7946"]
    );
    assert!(after.is_serving() && after.life().instance == before.life().instance);
}

const TWO_LISTS: &str = "name = 'x'\nnodes = 4\nduration = '30s'
    extra_faults = [{ kind = 'sidecar', at = '1s' }]
    faults = [{ kind = 'reject', at = '2s', nodes = ['n1'] }, { kind = 'add', at = '3s' }]";

#[test]
fn traces_and_metrics_number_the_faults_through_both_lists() {
    let mut simulation = simulate(&Scenario::from_toml(TWO_LISTS).unwrap());
    simulation.record(Selection::default()).unwrap();
    simulation.run_for(4 * SEC);
    let lines: Vec<String> = simulation.recorded().iter().map(ToString::to_string).collect();
    let metrics = simulation.report().metrics;
    for (line, metric) in [
        ("## faults[0], reject, begins", "fault_0_reject_messages"),
        ("## faults[1], join, begins", "fault_1_join_nodes"),
        ("## faults[2], sidecar, begins", "fault_2_sidecar_messages"),
    ] {
        assert!(has(&lines, &[line]), "{lines:#?}");
        assert!(metrics.contains_key(metric), "{metrics:#?}");
    }
}

#[test]
fn a_setting_finds_a_fault_of_the_second_list_by_either_path() {
    let scenario = Scenario::from_toml(TWO_LISTS).unwrap();
    for (settings, times) in [
        (&["faults[2].at=9s"][..], &[2, 3, 9][..]),
        (&["nodes=5", "extra_faults[0].at=9s"], &[2, 3, 9]),
        (&["faults=[]", "faults[0].at=9s"], &[9]),
        (&["extra_faults=[]"], &[2, 3]),
    ] {
        let settings = Vec::from_iter(settings.iter().map(ToString::to_string));
        let faults = scenario.with_settings(&settings).unwrap().faults;
        assert_eq!(Vec::from_iter(faults.iter().map(|it| it.at().as_secs())), times);
    }
}

#[test]
fn a_metric_rule_can_count_the_extra_faults_alone() {
    let rules = "expect.metrics = [{ name = 'extra_fault_0_sidecar_messages', at_least = 1 }, \
                 { name = 'extra_fault_1_reject_messages', at_least = 1 }]";
    let report = simulate(&Scenario::from_toml(&format!("{TWO_LISTS}\n{rules}")).unwrap()).run();
    let checks = report.checks.iter().filter(|check| check.name.starts_with("metric_"));
    assert_eq!(Vec::from_iter(checks.map(|check| check.pass)), [true; 2], "{report}");
}

#[test]
fn shrinking_removes_and_moves_extra_faults() {
    let faults =
        "{ kind = 'sidecar', at = '100s' }, { kind = 'reject', at = '200s', nodes = ['n3'] }";
    let fails =
        |scenario: &Scenario, _| scenario.faults.iter().any(|fault| fault.kind() == "reject");
    let small =
        shrink(&read(faults).unwrap(), 1, Limits::default(), fails, |_| {}).unwrap().scenario;
    assert_eq!((small.nodes, small.faults.len()), (1, 1), "{small:?}");
    assert!(small.duration <= 2 * SEC, "{small:?}");
}
