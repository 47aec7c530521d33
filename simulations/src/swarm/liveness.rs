//! The liveness phase: network faults last, a member crashes, and the faults end only when its
//! detection is judged.

use std::time::Duration;

use super::generator::Generator;
use super::{END_S, SETTLING_S};
use crate::checkers::completeness::NOT_SERVING_AFTER;
use crate::scenario::{ExtraFaultKind, Fault, FreezeFault, Scenario, Targets};

/// Whether the scenario of this seed has the phase. A third of them do.
pub(super) fn is_drawn_by(seed: u64) -> bool {
    seed.is_multiple_of(3)
}

pub(super) fn add(scenario: &mut Scenario, generator: &mut Generator) {
    // Survivors must agree only if all of them are connected, which few random networks allow.
    if generator.below(2) == 0 {
        scenario.network.loss = 0.0;
        scenario.faults.retain(|fault| !affects_both_protocols(fault));
    }
    scenario.faults.iter_mut().filter_map(end_of_network_fault).for_each(|until| *until = None);
    for fault in &mut scenario.faults {
        let Fault::Extra(fault) = fault else { continue };
        // If all firewalls rejected everything permanently, the checkers could not tell which
        // members should fail.
        let isolates_all = fault.kind == ExtraFaultKind::Reject && fault.protocol.is_none();
        if !(isolates_all && fault.affects_all()) {
            fault.until = None;
        }
    }
    // The other faults have had some time to settle, or almost none.
    let at =
        Duration::from_secs(END_S as u64) + Duration::from_millis(generator.below(40_000) as u64);
    let silent = generator.below(5) > 0;
    scenario.faults.push(Fault::Crash { at, nodes: Vec::new(), random: 1, silent });
    scenario.duration = at + scenario.engine.config().detection_time * (NOT_SERVING_AFTER + 2);
    if generator.below(3) == 0 {
        add_stalls(scenario, generator, at);
    }
}

/// Ends the lasting faults at the end of the phase, and gives the views time to converge.
pub(super) fn heal(scenario: &mut Scenario) {
    for until in scenario.faults.iter_mut().filter_map(end_of_lasting_fault) {
        until.get_or_insert(scenario.duration);
    }
    scenario.duration += Duration::from_secs(SETTLING_S as u64);
}

/// From shortly before the crash to the end of the phase, some or all members stall briefly, again
/// and again.
fn add_stalls(scenario: &mut Scenario, generator: &mut Generator, crash: Duration) {
    let config = scenario.engine.config();
    let frozen = (config.detection_time - config.period) * (1 + generator.below(100) as u32) / 100;
    let open = frozen.max(config.period * 2) + config.period * generator.below(100) as u32 / 100;
    let count = (1 + generator.below(scenario.nodes * 2)).min(scenario.nodes);
    let at = crash - Duration::from_millis(1 + generator.below(30_000) as u64);
    let freeze = FreezeFault::new(at, scenario.duration, Targets::random(count));
    scenario.faults.push(Fault::Freeze(FreezeFault { frozen: Some(frozen), open, ..freeze }));
}

fn affects_both_protocols(fault: &Fault) -> bool {
    if let Fault::Extra(it) = fault {
        // A reload of all firewalls is over before the crash.
        return it.kind.is_firewall() && it.protocol.is_none() && !it.affects_all();
    }
    matches!(
        fault,
        Fault::Partition(_)
            | Fault::Cut { .. }
            | Fault::Loss(_)
            | Fault::Gilbert(_)
            | Fault::Corrupt(_)
            | Fault::Delay(_)
            | Fault::Latency(_)
    )
}

fn end_of_lasting_fault(fault: &mut Fault) -> Option<&mut Option<Duration>> {
    match fault {
        Fault::Extra(it) => it.kind.is_firewall().then_some(&mut it.until),
        _ => end_of_network_fault(fault),
    }
}

fn end_of_network_fault(fault: &mut Fault) -> Option<&mut Option<Duration>> {
    Some(match fault {
        Fault::Partition(it) => &mut it.until,
        Fault::Cut { until, .. } => until,
        Fault::Loss(it) | Fault::Duplicate(it) | Fault::Corrupt(it) => &mut it.until,
        Fault::Gilbert(it) => &mut it.until,
        Fault::Mtu(it) => &mut it.until,
        Fault::Block(it) => &mut it.until,
        Fault::Delay(it) => &mut it.until,
        Fault::Latency(it) => &mut it.until,
        Fault::Reorder(it) => &mut it.until,
        Fault::Streams(it) => &mut it.until,
        _ => return None,
    })
}
