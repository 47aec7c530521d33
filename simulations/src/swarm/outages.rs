//! Late faults that test rejoining: repeated outages, and partitions that heal for one protocol
//! only.

use std::time::Duration;

use super::generator::Generator;
use crate::checkers::reconnection::BY_STREAMS;
use crate::scenario::{
    BlockFault, Direction, Fault, FreezeFault, PartitionFault, Protocol, Scenario, Targets,
};

/// Only up to this many nodes get a partition that heals for streams alone, because the run then
/// lasts long.
const TUNNELED_NODES_MAX: usize = 20;

/// After the other faults, one node has two to five outages. In a third of the scenarios several
/// nodes have them together. The run gets longer by their time.
pub(super) fn repeat(scenario: &mut Scenario, generator: &mut Generator, after: Duration) {
    let tenth = scenario.engine.config().detection_time / 10;
    let first = generator.below(scenario.nodes);
    let last = if generator.below(3) == 0 { scenario.nodes - 1 } else { first };
    let nodes: Vec<String> = (first..=last).map(|node| format!("n{node}")).collect();
    let kind = generator.below(4);
    let mut at = after + tenth * 40;
    for _ in 0..2 + generator.below(4) {
        let end = at + tenth * (8 + generator.below(30) as u32);
        let until = Some(end);
        let nodes = nodes.clone();
        scenario.faults.push(match kind {
            0 => Fault::Cut { at, until, from: Some(nodes), to: None },
            1 => Fault::Cut { at, until, from: None, to: Some(nodes) },
            2 => Fault::Freeze(FreezeFault::new(at, end, Targets { nodes, random: 0 })),
            _ => {
                let sides = nodes.into_iter().map(|node| vec![node]).collect();
                Fault::Partition(PartitionFault { at, until, sides, ..Default::default() })
            }
        });
        at = end + tenth * (21 + generator.below(20) as u32);
    }
    scenario.duration += at - after;
}

/// At the end of the run the cluster is partitioned, and then only one protocol returns.
pub(super) fn heal_one_protocol(scenario: &mut Scenario, generator: &mut Generator) {
    let detection_time = scenario.engine.config().detection_time;
    let at = scenario.duration;
    let healed = at + detection_time * (2 + generator.below(10) as u32);
    let sides =
        vec![(0..=generator.below(scenario.nodes / 2)).map(|it| format!("n{it}")).collect()];
    let blocks_udp = generator.below(3) > 0 && scenario.nodes <= TUNNELED_NODES_MAX;
    scenario.faults.extend([
        Fault::Partition(PartitionFault { at, until: Some(healed), sides, ..Default::default() }),
        Fault::Block(BlockFault {
            at: at + detection_time,
            until: None,
            nodes: Vec::new(),
            random: 0,
            protocol: if blocks_udp { Protocol::Udp } else { Protocol::Tcp },
            direction: Direction::Both,
        }),
    ]);
    // The checker of reconnection has the bounds.
    scenario.expect.converge_within = None;
    scenario.duration = healed + detection_time * if blocks_udp { BY_STREAMS + 1 } else { 14 };
}
