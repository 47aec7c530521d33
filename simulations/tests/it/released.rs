//! The stored scenario of release 0.1.12, which has every extra fault and every alias.

use std::path::Path;

use headcount_sim::{Outcome, Scenario};
use toml::{Table, Value};

use crate::common::simulate;

/// What the file means, without aliases and short forms.
const MEANING: &str = "
nodes = 8
duration = '70s'
expected_to_fail = 'a running member is declared failed, and no node reports `will_used`'
completeness = true
probe_phase = '250ms'
calm_from = '65s'
engine = { gossip = 'tables', period_max = '1s', expected_size = 8 }
network = { latency.uniform = { from = '1ms', to = '2ms' }, loss = 0.0 }
start = { known = true, seeds = 2 }
wills = { enabled = true, hang_ups = [{ at = '11s', nodes = ['n1'], down = '200ms' }] }
regression = { seeds = [1, 2], found = 'what failed', mended = 'what was changed' }
faults = [
  { kind = 'crash', at = '10s', nodes = ['n7'] },
  { kind = 'crash', at = '11s', nodes = ['n6'], silent = true },
  { kind = 'restart', at = '20s', nodes = ['n6-n7'], swap = true },
  { kind = 'freeze', at = '21s', until = '22s', random = 1 },
  { kind = 'join', at = '22s', count = 1 },
  { kind = 'update', at = '23s', nodes = ['n2'], tags.role = 'db', serving = 'not_serving' },
  { kind = 'update', at = '24s', nodes = ['n3'], serving = 'draining' },
  { kind = 'update', at = '25s', nodes = ['n3'], serving = 'serving' },
  { kind = 'partition', at = '26s', until = '27s', sides = [['n4']], random = 1 },
  { kind = 'loss', at = '27s', until = '29s', rate = 0.2, direction = 'out' },
  { kind = 'write', at = '28s', nodes = ['n0'], delete = true },
  { kind = 'restart', at = '29s', nodes = ['n8'], cluster = 'other' },
  { kind = 'rolling_deploy', at = '41s', nodes = ['n4-n5'], down = '2s', wait = '1s', memory = true },
  { kind = 'link_latency', at = '0s', latency.constant = '5ms', from = ['n0-n3'], to = ['n4-n7'] },
  { kind = 'port_mapping', at = '30s', until = '33s', nodes = ['n1'] },
  { kind = 'second_address', at = '30s', until = '33s', random = 1 },
  { kind = 'sidecar', at = '31s', until = '33s', nodes = ['n2'] },
  { kind = 'address_change', at = '34s', nodes = ['n3'] },
  { kind = 'reject', at = '35s', until = '37s', nodes = ['n4'], protocol = 'udp' },
  { kind = 'reject_new_flows', at = '36s', until = '40s', nodes = ['n5'] },
  { kind = 'load_balancer', at = '19s', nodes = ['n0-n1'] },
  { kind = 'bandwidth', at = '37s', until = '40s', nodes = ['n0-n1'], kbit_per_s = 64, queue = '500ms' },
  { kind = 'link_loss', at = '38s', until = '40s', rate = 0.5, from = ['n0-n3'] },
  { kind = 'link_loss', at = '39s', until = '42s', rate = 0.5, to = ['n0-n3'] },
  { kind = 'link_latency', at = '39s', until = '42s', latency.constant = '10ms', to = ['n2'] },
]
[expect]
no_alarms = true
no_running_member_fails = true
count_all_processes = true
idle_within = '20s'
events = [
  { kind = 'suspected', at_most = 100, share = 0.5 }, { kind = 'failed', about = ['faulted'] },
  { kind = 'seed_joined' }, { kind = 'other' }, { kind = 'name_taken' }, { kind = 'cut_off' },
  { kind = 'name_wanted' }, { kind = 'still_heard' }, { kind = 'clock_differs' },
  { kind = 'will_used', at_least = 1 }, { kind = 'backing_off' }, { kind = 'parameters_changed' },
  { kind = 'seed' },
]
statuses = [{ shown = 'alive' }, { shown = 'failed' }, { shown = 'absent' }, { shown = 'partial' }]
metrics = [{ name = 'extra_fault_7_bandwidth_bytes', at_least = 1.0 }]
";

fn stored() -> Scenario {
    let file = "../tests/released/files/0.1.12/scenario.toml";
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join(file);
    Scenario::load(&file).unwrap_or_else(|error| panic!("{error}"))
}

/// A table may have further keys, because some defaults are written too.
fn assert_contains(found: &Value, expected: &Value) {
    match (found, expected) {
        (Value::Table(found), Value::Table(expected)) => {
            for (key, expected) in expected {
                let found = found.get(key).unwrap_or_else(|| panic!("no {key} in {found}"));
                assert_contains(found, expected);
            }
        }
        (Value::Array(found), Value::Array(expected)) if found.len() == expected.len() => {
            found.iter().zip(expected).for_each(|(found, it)| assert_contains(found, it));
        }
        _ => assert_eq!(found, expected),
    }
}

#[test]
fn the_stored_scenario_opens_whole() {
    let read = |text: &str| Value::from(text.parse::<Table>().unwrap());
    assert_contains(&read(&stored().to_toml().unwrap()), &read(MEANING));
}

#[test]
fn the_rules_of_the_stored_scenario_keep_their_names_and_results() {
    let report = simulate(&stored()).run();
    let failed = report.checks.iter().filter(|check| !check.pass).map(|check| &check.name);
    // This is no rule of the file. Whether a short fault meets a message is a matter of chance.
    let failed = failed.filter(|name| *name != "faults_struck");
    assert_eq!(Vec::from_iter(failed), ["no_running_member_fails", "event_will_used"], "{report}");
    assert_eq!(report.outcome(), Outcome::FailedAsExpected);

    let events = report.checks.iter().filter_map(|check| check.name.strip_prefix("event_"));
    assert_eq!(
        Vec::from_iter(events).join(" "),
        "suspected failed seedjoined other name_taken cut_off name_wanted still_heard \
         clock_differs will_used backing_off parameters_changed seed"
    );
    assert!(report.check("metric_extra_fault_7_bandwidth_bytes").is_some(), "{report}");
}
