//! The timeline and the checks name the true cause.

use headcount_sim::Scenario;

use crate::common::simulate;

fn scenario(settings: &str) -> Scenario {
    Scenario::from_toml(&format!("name = 'x'\nnodes = 5\nduration = '30s'\n{settings}")).unwrap()
}

#[test]
fn a_failed_convergence_check_says_why_a_view_must_not_hold_a_member() {
    for (fault, why) in [
        ("kind = 'partition', sides = [['n0-n1'], ['n2-n4']]", "which runs behind the partition"),
        ("kind = 'partition', nodes = ['n2']", "which runs behind the partition"),
        ("kind = 'power-off', nodes = ['n2']", "which is not running"),
    ] {
        let settings =
            format!("faults = [{{ at = '28s', {fault} }}]\nexpect.converge_within = '1s'");
        let report = simulate(&scenario(&settings)).run();
        let check = report.checks.iter().find(|check| check.name == "convergence").unwrap();
        assert!(check.detail.contains(why), "{}", check.detail);
    }
}
