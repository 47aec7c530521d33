//! Rates single faults, so that the timeline can tell which of them explains a failure.

use super::{Harm, Harms};
use crate::ground_truth::GroundTruth;
use crate::scenario::{ExtraFaultKind, Fault, Scenario};

/// Whether one fault can get a running member declared failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Severity {
    /// It cannot.
    Harmless,
    /// Only by chance, or together with other faults.
    Tolerated,
    /// It can by itself.
    Harmful,
}

impl Harms {
    /// The severity of the fault with this number, by what it has done so far.
    pub(crate) fn severity(
        &self,
        scenario: &Scenario,
        truth: &GroundTruth,
        number: usize,
    ) -> Severity {
        let Some((fault, harm)) = scenario.faults.get(number).zip(self.of_faults.get(number))
        else {
            return Severity::Harmless;
        };
        let is_harmful = |harm: &Harm| harm.is_absent || self.exceeds_guarantees(harm, None, false);
        let slows_too_much = |node| is_harmful(&Harm::of_slowdown(truth.slowdown(number, node)));
        let is_short = harm.round_trip <= self.mild.round_trip;
        match (fault, fault.as_extra().map(|extra| extra.kind)) {
            (Fault::Slow(_), _) if truth.troubled_by(number).into_iter().any(slows_too_much) => {
                Severity::Harmful
            }
            // A delay counts only once it has occurred, which can be after the failure.
            (Fault::Slow(_), _) => Severity::Tolerated,
            _ if self.is_negligible_fault(scenario, truth, number) => Severity::Harmless,
            // Timeouts use the monotonic clock, which does not jump.
            (Fault::Clock(clock), _) if clock.drift == 0.0 => Severity::Harmless,
            (Fault::Delay(_) | Fault::Latency(_) | Fault::Reorder(_), _)
            | (_, Some(ExtraFaultKind::LinkLatency))
                if is_short =>
            {
                Severity::Harmless
            }
            // A late datagram is at worst a lost datagram.
            (Fault::Reorder(it), _) if !is_harmful(&Harm::lossy(it.rate, 2)) => Severity::Tolerated,
            (Fault::Partition(_), _)
            | (_, Some(ExtraFaultKind::AddressChange | ExtraFaultKind::Bandwidth)) => {
                Severity::Harmful
            }
            _ if is_harmful(harm) => Severity::Harmful,
            _ => Severity::Tolerated,
        }
    }
}
