//! The example `balanced_service` with `--short`: its replicas are killed, drained and paused.

mod guide;

use std::process::Command;

use headcount_tests::example;
use serde_json::Value;

#[cfg(feature = "system-tests")]
#[test]
fn fewer_requests_fail_than_with_a_static_list() {
    let run = Command::new(example("headcount-tower", "balanced_service"))
        .args(["--short", "--json", "--rate", "40"])
        .output()
        .expect("the example runs");
    let errors = String::from_utf8_lossy(&run.stderr);
    let report: Value =
        serde_json::from_slice(&run.stdout).unwrap_or_else(|e| panic!("{e}: {errors}"));
    assert!(run.status.success(), "{report:#}\n{errors}");
    assert_eq!(report["fewer_failed"], true, "{report:#}");
    let phases = report["phases"].as_array().expect("a list");
    let count = |phase: usize, balancer: &str, what: &str| {
        phases[phase][balancer][what]
            .as_u64()
            .unwrap_or_else(|| panic!("{balancer} {what} in {report:#}"))
    };
    let names: Vec<&str> = phases.iter().filter_map(|phase| phase["phase"].as_str()).collect();
    assert_eq!(names, ["calm", "killed", "drained", "paused"]);
    for phase in 0..phases.len() {
        for balancer in ["headcount", "round_robin", "static_p2c"] {
            assert!(count(phase, balancer, "requests") >= 40, "{report:#}");
        }
    }
    assert_eq!(
        count(2, "headcount", "errors"),
        0,
        "a draining replica gets no requests: {report:#}"
    );
    assert!(
        count(1, "round_robin", "errors") > 0,
        "the killed replica refuses connections: {report:#}"
    );
}

#[test]
fn an_invalid_rate_is_refused() {
    let run = Command::new(example("headcount-tower", "balanced_service"))
        .args(["--rate", "0"])
        .output()
        .expect("the example runs");
    assert_eq!(run.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&run.stderr).contains("--rate"));
}
