//! Finds the faults that best explain a report about a running member.
//!
//! Where faults overlap:
//!
//! - A fault that can cause a failure by itself ranks above a fault that the detector tolerates,
//!   such as 5 % packet loss.
//! - A fault that still lasts ranks above a fault that has ended.
//! - Faults that explain the failure equally well are all named: "not dead, but behind a cut link
//!   and paused". The line of the timeline stands under only one of them.
//! - These never explain a failure: a hang-up that closes no port, a jump of the wall clock, and a
//!   latency that adds at most a tenth of the detection time to a round trip.

use std::collections::BTreeSet;

use headcount_state::Time;

use super::{Change, Episode, Origin, Why};
use crate::checkers::harm::{Harms, Severity};
use crate::ground_truth::GroundTruth;
use crate::scenario::Scenario;

/// A fault that acts on running members.
#[derive(Debug)]
pub(super) struct Disturbance {
    /// The episode in which it begins.
    pub(super) episode: usize,
    /// The kind of the fault.
    pub(super) kind: &'static str,
    /// When it ends; [`Time::MAX`] if it lasts.
    pub(super) until: Time,
}

/// What the faults of a run have done so far.
#[derive(Clone, Copy)]
pub(crate) struct Evidence<'a> {
    pub(crate) scenario: &'a Scenario,
    pub(crate) truth: &'a GroundTruth,
    pub(crate) harms: &'a Harms,
}

/// A report about a running member.
#[derive(Clone, Copy)]
pub(super) struct Report {
    pub(super) at: Time,
    pub(super) observer: usize,
    pub(super) member: usize,
    pub(super) change: Change,
}

/// The best explanation of a report.
pub(super) struct Explanation {
    pub(super) episode: usize,
    pub(super) why: Why,
    /// The kinds of all faults that explain the report equally well.
    pub(super) kinds: BTreeSet<&'static str>,
}

/// How well a fault explains a report. Earlier fields count more.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Fit {
    /// The fault is not harmless, and affects the member or the reporting node.
    is_relevant: bool,
    /// The fault still lasts, and is enough for a failure, alone or with the member's other faults.
    suffices_now: bool,
    severity: Severity,
    lasts: bool,
    closeness: Why,
    /// `None` if the fault has not ended.
    ended_at: Option<Time>,
}

/// The best explanation among these disturbances. Of several that are equally good, the episode is
/// that of a partition, or else the latest.
pub(super) fn explain<'a>(
    disturbances: impl Iterator<Item = &'a Disturbance>,
    episodes: &[Episode],
    report: Report,
    evidence: Evidence<'_>,
) -> Option<Explanation> {
    let ranked = Vec::from_iter(disturbances.map(|disturbance| {
        let episode = &episodes[disturbance.episode];
        let why = relation(episode, report.observer, report.member);
        let fit = fit(disturbance, episode, why, report, evidence);
        (fit, why, disturbance.episode, disturbance.kind)
    }));
    let &(best, why, episode, _) = ranked.iter().max()?;
    let why = if best.severity == Severity::Harmless { Why::NoFault } else { why };
    let kinds = ranked.iter().filter(|(fit, ..)| *fit == best).map(|(.., kind)| *kind).collect();
    Some(Explanation { episode, why, kinds })
}

fn fit(
    disturbance: &Disturbance,
    episode: &Episode,
    why: Why,
    Report { at, member, change, .. }: Report,
    Evidence { scenario, truth, harms }: Evidence<'_>,
) -> Fit {
    let severity = match episode.origin {
        Origin::Fault(number) => harms.severity(scenario, truth, number),
        // A hang-up does harm only if it closes the ports for some time.
        _ if disturbance.until > episode.at => Severity::Harmful,
        _ => Severity::Harmless,
    };
    let ended_at = Some(disturbance.until).filter(|until| *until < at);
    let has_healed = ended_at.is_some() || episode.last_step_at > episode.at;
    let closeness = match why {
        // A partition and a fault of the member explain the member's silence equally well.
        Why::Partition => Why::Member,
        // Accusations from the other side of a partition reach all nodes when it heals.
        Why::OtherNodes if !episode.sides.is_empty() && has_healed => Why::AllNodes,
        _ => why,
    };
    let is_relevant = closeness > Why::OtherNodes && severity > Severity::Harmless;
    // A member returns because a fault has ended, and not because another fault lasts.
    let lasts = is_relevant && why > Why::OtherNodes && ended_at.is_none() && !change.is_return();
    let suffices_now = lasts
        && (severity == Severity::Harmful
            || (why != Why::Observer && harms.is_impaired(truth, member, (at, at))));
    Fit { is_relevant, suffices_now, severity, lasts, closeness, ended_at }
}

/// The side of a partition that a node is on. Nodes that were added later are on the last side.
pub(super) fn side_of(sides: &[BTreeSet<usize>], node: usize) -> usize {
    sides.iter().position(|side| side.contains(&node)).unwrap_or(sides.len().saturating_sub(1))
}

fn relation(episode: &Episode, observer: usize, member: usize) -> Why {
    let Episode { sides, nodes, .. } = episode;
    if side_of(sides, observer) != side_of(sides, member) {
        Why::Partition
    } else if !sides.is_empty() {
        Why::OtherNodes
    } else if nodes.contains(&member) {
        Why::Member
    } else if nodes.contains(&observer) {
        Why::Observer
    } else if nodes.is_empty() {
        Why::AllNodes
    } else {
        Why::OtherNodes
    }
}
