//! Feeds the checkers of completeness, readmission and reconnection: with what nodes show, and with
//! the state of hosts and network.

use std::net::SocketAddr;

use headcount_state::{Serving, Standing, Status, Table};
use headcount_wire::Target;

use super::Simulation;
use crate::checkers::completeness::{Listed, Survivor};
use crate::checkers::harm::{is_brief_stall, needs_udp};
use crate::checkers::link_history::LinkState;
use crate::checkers::pools::PoolMember;
use crate::ground_truth::Slowdown;
use crate::network::Tolerance;
use crate::scenario::Fault;

/// The guarantees hold for a clock that is up to 5 % fast or slow.
const DRIFT_PPM_MAX: i64 = 50_000;

impl Simulation {
    /// Runs one step of a fault. A negligible fault does not restart the time of any guarantee.
    pub(super) fn step_fault(
        &mut self,
        number: usize,
        step: fn(&mut Simulation, usize),
        repeated: bool,
    ) {
        let before = self.world.ground_truth.last_change();
        step(self, number);
        if self.is_negligible_fault(number) {
            self.world.ground_truth.ignore_changes_after(before);
        } else {
            self.note_fault_step(number, repeated);
        }
        self.links_changed();
    }

    /// A step of this fault has happened. The guarantees count from the last step that changes
    /// processes or the network, except for the steps of a partition that flaps and of brief
    /// stalls: each is one lasting fault.
    pub(super) fn note_fault_step(&mut self, number: usize, repeated: bool) {
        let Some(checker) = &mut self.world.checkers.completeness else { return };
        match self.world.scenario.faults.get(number) {
            Some(Fault::Update(_) | Fault::Write(_)) => {}
            Some(Fault::Partition(_)) if repeated => {}
            Some(fault)
                if repeated && is_brief_stall(fault, Slowdown::default(), &self.world.config) => {}
            _ => checker.disturbed(self.world.now),
        }
    }

    /// Samples all nodes. Also called whenever the network changes, so that no brief fault is
    /// missed.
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

            let troubles =
                world.ground_truth.troubles(index, world.now - world.config.period, world.now);
            let mut stalls = troubles
                .filter_map(|(cause, ..)| {
                    let number = cause.fault()?;
                    let fault = world.scenario.faults.get(number)?;
                    Some((fault, world.ground_truth.slowdown(number, index)))
                })
                .filter(|(fault, _)| matches!(fault, Fault::Freeze(_) | Fault::Slow(_)));
            let stall = stalls.next();
            // Two brief stalls together may be a long one.
            let stalls_briefly = node.is_impaired()
                && stall.is_some_and(|(it, slowdown)| is_brief_stall(it, slowdown, &world.config))
                && stalls.next().is_none();

            Some(Survivor {
                node: index,
                process: running.process,
                cluster: node.config.cluster,
                impaired: (node.is_impaired() && !stalls_briefly)
                    || node.fast_ppm.abs() > DRIFT_PPM_MAX
                    || world.now < node.closed_until,
                needs_udp: stall.is_some_and(|(it, _)| needs_udp(it, &world.config)),
                is_frozen: node.freeze.is_some(),
                backs_off: standing == Standing::BackingOff,
                health: engine.cluster_health(),
                listed: listed.collect(),
            })
        });
        let survivors: Vec<Survivor> = survivors.collect();

        let (mild, negligible) = (world.checkers.harms.mild, world.checkers.harms.negligible);
        let path = |a, b| world.network.path(a, b, mild);
        checker.sampled(world.now, &world.ground_truth, &survivors, path);

        if let Some(pools) = &mut world.checkers.pools {
            let members = survivors.iter().filter(|it| !it.backs_off).filter_map(|it| {
                let engine = &world.nodes[it.node].running.as_ref()?.engine;
                let own = engine.table().own_attributes();
                Some(PoolMember {
                    node: it.node,
                    pool: (&own.tags, &own.zone),
                    is_serving: own.serving == Serving::Serving,
                    is_damped: engine.own_member()?.damped_until().is_some(),
                })
            });
            pools.sampled(world.now, &members.collect::<Vec<_>>(), |node| {
                let is_sound =
                    |it: &Survivor| it.node == node || path(node, it.node).udp == LinkState::Sound;
                survivors.iter().all(|it| !it.impaired && is_sound(it))
            });
        }

        let Some((readmission, reconnection)) = &mut world.checkers.rejoining else { return };
        // These guarantees do not tolerate mild loss.
        let path = |a, b| world.network.path(a, b, Tolerance { loss: negligible.loss, ..mild });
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
