//! The calm last phase: all faults have settled, and then a host dies.

use std::time::Duration;

use super::generator::Generator;
use crate::checkers::completeness::FAILED_AFTER;
use crate::scenario::{Fault, Scenario};

/// A verdict needs two survivors.
const MEMBERS_MIN: usize = 3;

/// Adds the phase, if the guarantees of `docs/detection.md` apply to it.
pub(super) fn add(scenario: &mut Scenario, generator: &mut Generator) {
    let has_settled = scenario.expect.converge_within.is_some();
    // `leader_found` is judged only after the last fault, so a late crash would weaken that check.
    let fits = has_settled && scenario.engine.detector.is_none() && scenario.lease.is_none();
    if !fits || scenario.nodes < MEMBERS_MIN + most_lost(&scenario.faults) {
        return;
    }
    let config = scenario.engine.config();
    let at = scenario.duration + config.period * generator.below(100) as u32 / 100;
    scenario.calm_from = Some(scenario.duration);
    scenario.faults.push(Fault::Crash { at, nodes: Vec::new(), random: 1, silent: true });
    // Keys are compared after five seconds of equal views.
    scenario.duration = at + config.detection_time * FAILED_AFTER + Duration::from_secs(5);
    if scenario.network.loss == 0.0 {
        // Without loss, the manual gives 1.2 D. From round trips of D/25, nodes verify a failure
        // for up to 3 T.
        let verifies = scenario.network.latency.usual_max() * 2 >= config.detection_time / 25;
        let verification = if verifies { config.period * 3 } else { Duration::ZERO };
        scenario.expect.detect_within = Some(config.detection_time * 6 / 5 + verification);
    }
}

/// The most members that these faults leave stopped.
fn most_lost(faults: &[Fault]) -> usize {
    let is_undone = |fault: &Fault| {
        let mut restarts = faults.iter().filter(|it| matches!(it, Fault::Restart(_)));
        restarts.any(|restart| restart.at() > fault.at() && restart.targets() == fault.targets())
    };
    let lost = |fault: &Fault| match fault {
        Fault::Crash { nodes, random, .. } | Fault::Leave { nodes, random, .. }
            if !is_undone(fault) =>
        {
            nodes.len() + random
        }
        Fault::Churn(churn) => churn.most_down,
        _ => 0,
    };
    faults.iter().map(lost).sum()
}
