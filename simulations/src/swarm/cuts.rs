//! A partial partition: the nodes form groups, and a random set of the links between the groups is
//! cut.

use std::time::Duration;

use super::generator::Generator;
use super::{END_S, QUIET_S};
use crate::scenario::{Fault, Scenario};

/// Up to this many nodes, each node is a group of its own.
const GROUPS_MAX: usize = 8;

/// Whether the scenario of this seed has such cuts. These seeds have no other special phase.
pub(super) fn is_drawn_by(seed: u64) -> bool {
    seed % 12 == 8 || seed % 12 == 11
}

/// The cuts last for at least 40 s, which is enough for a link test. In a third of the scenarios
/// they are one-way.
pub(super) fn add(scenario: &mut Scenario, generator: &mut Generator) {
    let nodes = scenario.nodes;
    let groups = scenario.nodes.min(GROUPS_MAX);
    let members = |group: usize| (group..nodes).step_by(groups).map(|node| format!("n{node}"));
    let at = Duration::from_millis((QUIET_S * 1_000 + generator.below(20_000)) as u64);
    let until = Some(Duration::from_secs(END_S as u64));
    let is_one_way = generator.below(3) == 0;
    let mut cut_to: Vec<Vec<String>> = vec![Vec::new(); groups];
    for (a, b) in (0..groups).flat_map(|a| (0..a).map(move |b| (a, b))) {
        let drawn = generator.below(4);
        if drawn == 0 || (drawn == 1 && !is_one_way) {
            cut_to[a].extend(members(b));
        }
        if drawn == 1 || (drawn == 0 && !is_one_way) {
            cut_to[b].extend(members(a));
        }
    }
    for (group, to) in cut_to.into_iter().enumerate().filter(|(_, to)| !to.is_empty()) {
        let from = Some(members(group).collect());
        scenario.faults.push(Fault::Cut { at, until, from, to: Some(to) });
    }
}
