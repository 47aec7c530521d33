//! Only a harmful fault exempts a node from a check, and each result counts the checked and the
//! exempt nodes.

use headcount_sim::{Report, Scenario};

use crate::common::simulate;

const HARMLESS: [&str; 14] = [
    "kind = 'delay', by = '1ms', until = '60s'",
    "kind = 'delay', by = '1ms'",
    "kind = 'latency', latency = { log_normal = { median = '1ms', sigma = 0.5 } }",
    "kind = 'reorder', rate = 0.5, by = '1ms'",
    "kind = 'duplicate', rate = 0.1",
    "kind = 'loss', rate = 0.005",
    "kind = 'corrupt', rate = 0.005",
    "kind = 'gilbert', enter = 0.5, leave = 0.5, loss_bad = 0.005",
    "kind = 'mtu', bytes = 1500",
    "kind = 'bandwidth', kbit_per_s = 1000000, queue = '10ms'",
    "kind = 'freeze', until = '60s', frozen = '1ms', open = '7s'",
    "kind = 'slow', per_message = '1us', until = '60s'",
    // A full queue would take 2.5 s, but the queue stays short.
    "kind = 'slow', per_message = '1ms', buffer = 2500, until = '60s'",
    "",
];

/// The host n7 dies at 30 s. All survivors have the fault from 10 s on, unless it is empty.
fn run(settings: &str, fault: &str) -> Report {
    let fault = match fault {
        "" => String::new(),
        fault => format!("{{ {fault}, at = '10s', nodes = ['n0-n6'] }}"),
    };
    run_faults(settings, &format!("{{ kind = 'power-off', at = '30s', nodes = ['n7'] }}, {fault}"))
}

fn run_faults(settings: &str, faults: &str) -> Report {
    let text = format!("name = 'x'\nnodes = 8\nduration = '100s'\nfaults = [{faults}]\n{settings}");
    simulate(&Scenario::from_toml(&text).unwrap_or_else(|error| panic!("{error}"))).run()
}

/// The line of a check in the printed report.
fn line(report: &Report, check: &str) -> String {
    let text = report.to_string();
    let line = text.lines().find(|line| line.contains(&format!(" {check}: ")));
    line.unwrap_or_else(|| panic!("{report}")).trim().to_owned()
}

fn detail<'a>(report: &'a Report, check: &str) -> &'a str {
    &report.check(check).unwrap_or_else(|| panic!("{report}")).detail
}

#[test]
fn every_impossible_expectation_fails_alone_and_beside_each_harmless_fault() {
    for (check, settings, seen) in [
        ("convergence", "expect.converge_within = '1ms'", "took"),
        ("convergence", "expect.converge_within = '1ms'\nengine.detector = 'swim'", "took"),
        ("detection", "expect.detect_within = '1ms'", "noticed"),
        ("detection", "expect.detect_within = '1ms'\nnetwork.loss = 0.3", "noticed"),
        ("patience", "expect.detect_after = '60s'", "declared failed after"),
        ("peak_rate", "expect.max_bytes_per_node_s = 1", "bound 1 B/s"),
        ("calm_rate", "expect.max_calm_bytes_per_node_s = 1", "bound 1 B/s"),
        ("idle", "expect.idle_within = '1ms'\nstart.known = true", "normal traffic within 1ms"),
        ("event_failed", "expect.events = [{ kind = 'failed', at_least = 2 }]", "reported 1"),
        (
            "status_alive",
            "expect.statuses = [{ at = '50s', about = ['n7'], shown = 'alive' }]",
            "as failed",
        ),
        ("metric_crashes", "expect.metrics = [{ name = 'crashes', at_most = 0 }]", "1, expected"),
        (
            "no_false_failures",
            "network.loss = 0.7\nstart.known = true\nengine.detector = 'swim'",
            "failed while it was running",
        ),
    ] {
        // The README's tests try only the last two entries: one fault, and none.
        for fault in
            &HARMLESS[if cfg!(feature = "system-tests") { 0 } else { HARMLESS.len() - 2 }..]
        {
            let line = line(&run(settings, fault), check);
            assert!(line.starts_with("FAIL") && line.contains(seen), "{settings}, {fault}: {line}");
            assert!(line.contains("expected") || line.contains("bound"), "{line}");
        }
    }
}

#[test]
fn no_harmless_fault_switches_a_guarantee_off() {
    let settings = "completeness = true\nengine.voters = ['n0-n4']";
    let alone = run(settings, "");
    for report in HARMLESS.map(|fault| run(settings, fault)) {
        for metric in [
            "survivors_agree_samples",
            "answering_is_reachable_samples",
            "dead_not_serving_samples",
            "groups_merge_samples",
            "quorum_majorities_owed",
        ] {
            assert!(report.metrics[metric] > alone.metrics[metric] * 0.9, "{metric}: {report}");
        }
    }
}

#[test]
fn a_result_counts_what_it_has_judged_and_excused() {
    let faults = "{ kind = 'power-off', at = '30s', nodes = ['n7'] }, { kind = 'freeze', at = '29s', until = '100s', nodes = ['n0-n1'] }";
    let report = run_faults("expect = { converge_within = '20s', detect_within = '20s' }", faults);
    assert!(detail(&report, "convergence").contains("\ncompared 5 of 7 views"), "{report}");
    assert!(detail(&report, "detection").contains("\nchecked 5 of 7 detections"), "{report}");
    assert!(
        line(&report, "no_false_failures").contains("15 failure reports; faults explain the 10 "),
        "{report}"
    );
    assert!(!report.to_string().contains("excuse"), "{report}");
    assert_eq!(["excused_failures", "views_excused"].map(|it| report.metrics[it]), [10.0, 2.0]);
}

#[test]
fn a_check_that_excuses_every_node_is_skipped() {
    let full_link =
        "{ kind = 'bandwidth', at = '10s', nodes = ['n0-n3'], kbit_per_s = 1, queue = '1s' }";
    for (check, report) in [
        ("convergence", run("expect.converge_within = '1ms'", "kind = 'loss', rate = 0.9")),
        ("detection", run("expect.detect_within = '1ms'", "kind = 'delay', by = '2s'")),
        ("no_false_failures", run_faults("", full_link)),
    ] {
        let expected = format!("skipped {check}: faults left nothing to check");
        assert!(report.passed() && line(&report, check).starts_with(&expected), "{report}");
    }
}

#[test]
fn a_calm_phase_hides_no_slow_convergence_and_times_only_its_own_crashes() {
    let faults = "{ kind = 'power-off', at = '30s', nodes = ['n7'] }, { kind = 'kill', at = '60s', nodes = ['n6'] }";
    for (calm, passes) in [("", [true, false]), ("calm_from = '60s'", [false, true])] {
        let settings =
            format!("{calm}\nexpect = {{ converge_within = '3s', detect_within = '3s' }}");
        let report = run_faults(&settings, faults);
        assert_eq!(
            ["convergence", "detection"].map(|it| line(&report, it).starts_with("ok")),
            passes,
            "{report}"
        );
    }
}

#[test]
fn a_slow_process_is_excused_once_it_is_late_or_drops_datagrams() {
    let settings = "expect.converge_within = '1ms'";
    for (slow, verdict) in [
        ("per_message = '1s'", "skipped"),
        ("late_by = '2s'", "skipped"),
        // The end of a harmful fault is the last change.
        ("per_message = '1ms', buffer = 1, until = '60s'", "ok"),
        ("per_message = '1ms', until = '60s'", "FAIL"),
    ] {
        let line = line(&run(settings, &format!("kind = 'slow', {slow}")), "convergence");
        assert!(line.starts_with(verdict), "{slow}: {line}");
    }
}

#[test]
fn a_member_that_ends_the_run_in_back_off_is_named_and_still_lists_itself() {
    let text = "name = 'x'\nnodes = 8\nduration = '8min'\n\
                expect = { converge_within = '60s', allows_back_off = true }\n\
                faults = [{ kind = 'loss', at = '20s', rate = 0.8, nodes = ['n7'], direction = 'out' }]";
    let report = simulate(&Scenario::from_toml(text).unwrap()).run();
    assert!(report.passed(), "{report}");
    assert!(
        detail(&report, "convergence").ends_with("\nrunning, but in rejoin back-off: n7"),
        "{report}"
    );
}
