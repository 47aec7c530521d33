//! Finds the fault that best explains a report about a running member.

use std::collections::BTreeSet;
use std::time::Duration;

use headcount_state::Time;

use super::{Episode, Why};

/// A fault that can make a running member look dead.
#[derive(Debug)]
pub(super) struct Disturbance {
    /// The episode in which it begins.
    pub(super) episode: usize,
    /// When it ends; [`Time::MAX`] if it lasts.
    pub(super) until: Time,
    /// Whether the failure detector is meant to tolerate it.
    pub(super) is_negligible: bool,
}

/// The episode of the best explanation among the disturbances that last, or have ended at most
/// `memory` before `at`. The later of two equally good explanations wins.
pub(super) fn explain(
    disturbances: &[Disturbance],
    episodes: &[Episode],
    (observer, member): (usize, usize),
    at: Time,
    memory: Duration,
) -> Option<(usize, Why)> {
    let recent = disturbances.iter().filter(|disturbance| at <= disturbance.until + memory);
    let ranked = recent.map(|disturbance| {
        let episode = &episodes[disturbance.episode];
        let why = relation(episode, observer, member);
        // Accusations from the other side of a partition reach all nodes when it heals.
        let rank = if episode.sides.is_empty() { why } else { why.max(Why::AllNodes) };
        (rank > Why::OtherNodes && !disturbance.is_negligible, rank, disturbance.episode, why)
    });
    ranked.max().map(|(_, _, episode, why)| (episode, why))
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
