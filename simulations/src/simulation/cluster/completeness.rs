//! Feeds the checkers of completeness, readmission and reconnection: with what nodes show, and with the state of hosts and network.

use std::net::SocketAddr;

use headcount_state::{Standing, Status, Table};
use headcount_wire::Target;

use super::Simulation;
use crate::checkers::completeness::{Listed, Survivor};
use crate::scenario::Fault;

impl Simulation {
    /// A step of this fault has happened. The guarantees count from the last step that changes processes or the
    /// network, except for the steps of a partition that flaps: that is one lasting fault.
    pub(super) fn note_fault_step(&mut self, number: usize, repeated: bool) {
        let Some(checker) = &mut self.world.checkers.completeness else { return };
        match self.world.scenario.faults.get(number) {
            Some(Fault::Update(_) | Fault::Write(_)) => {}
            Some(Fault::Partition(_)) if repeated => {}
            _ => checker.disturbed(self.world.now),
        }
    }

    /// Samples all nodes. Also called whenever the network changes, so that no brief fault is missed.
    pub(super) fn sample_completeness(&mut self) {
        let world = &mut self.world;
        let Some(checker) = &mut world.checkers.completeness else { return };
        let survivors = world.nodes.iter().enumerate().filter_map(|(index, node)| {
            let running = node.running.as_ref().filter(|running| !running.leaving)?;
            let engine = &running.engine;
            let standing = engine.standing();
            if !matches!(standing, Standing::Member | Standing::BackingOff) {
                return None;
            }
            let peers = engine.members().filter(|it| it.is_live() && it.id() != node.name.id());
            let listed = peers.map(|member| Listed {
                target: Target::of(member.id(), member.life()),
                process: world.ground_truth.only_process(member.life().instance),
                failed_at: member
                    .accusations()
                    .iter()
                    .rfind(|it| !it.status.is_live())
                    .map(|it| it.at),
                address: member.address(),
                generation: member.life().generation,
                is_alive: member.status() == Status::Alive,
                state: member.serving(),
                serving: member.is_serving(),
                unreachable: member.is_unreachable(),
            });
            Some(Survivor {
                node: index,
                process: running.process,
                cluster: node.config.cluster,
                impaired: node.is_impaired() || node.fast_ppm != 0 || world.now < node.closed_until,
                backs_off: standing == Standing::BackingOff,
                health: engine.cluster_health(),
                listed: listed.collect(),
            })
        });
        let survivors: Vec<Survivor> = survivors.collect();
        let (bytes, delay) = (world.scenario.engine.config().datagram_budget, checker.delay_max());
        let path = |a, b| world.network.path(a, b, bytes, delay);
        checker.sampled(world.now, &world.ground_truth, &survivors, path);
        let Some((readmission, reconnection)) = &mut world.checkers.rejoining else { return };
        let times = (world.now, checker.disturbed);
        readmission.sampled(times, &world.ground_truth, &survivors, path);
        reconnection.sampled(times, &survivors, path, |index| {
            let node = &world.nodes[index];
            let lost = node.running.iter().flat_map(|it| lost_addresses(it.engine.table()));
            let addresses = node.seeds(&self.seeds).into_iter().chain(lost);
            addresses.filter_map(|to| world.nodes.iter().position(|it| it.address == to)).collect()
        });
    }
}

/// The addresses for which reconnection is promised.
fn lost_addresses(table: &Table) -> impl Iterator<Item = SocketAddr> {
    let promised = table.silent_losses().take(100).chain(table.refused_losses().take(4));
    promised.filter_map(|(id, _)| Some(table.random_lost_member(id.as_u64())?.1))
}
