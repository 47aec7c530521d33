//! Warns of settings in a scenario that have no effect.

use headcount::config::Detector;
use headcount_sim::Scenario;

use crate::output;

/// Prints a warning for each setting of the engine that needs another setting to take effect.
pub(super) fn warn(scenario: &Scenario) {
    let name = &scenario.name;
    let engine = &scenario.engine;
    let detector = engine.detector.unwrap_or_default();
    let adaptive = (detector != Detector::Observers, "detector is lifeguard or swim");
    let lifeguard = (detector == Detector::Lifeguard, "detector is lifeguard");
    let memberlist = (engine.spreads_as_memberlist == Some(true), "spreads_as_memberlist is true");
    for (key, is_set, (applies, condition)) in [
        ("period_max", engine.period_max.is_some(), adaptive),
        ("probe_timeout", engine.probe_timeout.is_some(), adaptive),
        ("indirect_probes", engine.indirect_probes.is_some(), adaptive),
        ("suspicion_alpha", engine.suspicion_alpha.is_some(), adaptive),
        ("suspicion_beta", engine.suspicion_beta.is_some(), lifeguard),
        ("suspicion_confirmations", engine.suspicion_confirmations.is_some(), lifeguard),
        ("retransmit", engine.retransmit.is_some(), memberlist),
    ] {
        if is_set && !applies {
            output::note(&format!(
                "warning: {name}: engine.{key} has no effect unless engine.{condition}"
            ));
        }
    }
}
