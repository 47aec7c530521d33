//! Counts the states that nodes are in when faults affect them.

use std::collections::BTreeMap;

use headcount_state::{Standing, Status, Table};

use super::Simulation;
use crate::ground_truth::Ending;
use crate::scenario::Fault;

/// The states of a node at the moment when a fault strikes it.
pub(super) type States = Vec<&'static str>;

impl Simulation {
    /// The current states of each of these nodes.
    pub(super) fn states_of(&self, nodes: &[usize]) -> Vec<States> {
        // Many nodes have equal tables, so each distinct table is searched only once.
        let running = self.world.nodes.iter().filter_map(|node| node.running.as_ref());
        let tables = running.map(|running| running.engine.table());
        let tables: BTreeMap<u64, &Table> = tables.map(|t| (t.summary().sync, t)).collect();
        nodes.iter().map(|node| self.states(*node, &tables)).collect()
    }

    fn states(&self, index: usize, tables: &BTreeMap<u64, &Table>) -> States {
        let node = &self.world.nodes[index];
        let Some(running) = &node.running else {
            let last = self.world.ground_truth.processes().iter().rfind(|p| p.node == index);
            let left = last.is_some_and(|p| p.ended.is_some_and(|(_, how)| how == Ending::Left));
            return vec![if left { "left" } else { "crashed" }];
        };

        let own = running.engine.table();
        let standing = running.engine.standing();
        let shown = |status| {
            let claims = tables.values().filter_map(|table| Some(table.get(own.own_id())?.claim));
            let mut of_it = claims.filter(|claim| claim.life() == own.own_life());
            of_it.any(|claim| claim.status() == status)
        };
        let young = |started| self.world.now < started + self.world.config.period * 2;
        let process = self.world.ground_truth.process(running.process);
        let apart =
            |other| self.world.network.sides().is_some_and(|sides| sides.separate(index, other));

        let states = [
            ("joining", process.is_some_and(|process| young(process.started))),
            ("alone", standing == Standing::Member && own.live_len() < 2),
            ("suspected", shown(Status::Suspect)),
            ("failed", shown(Status::Failed)),
            ("backing_off", standing == Standing::BackingOff),
            ("displaced", matches!(standing, Standing::Displaced { .. })),
            ("leaving", running.leaving),
            ("frozen", node.freeze.is_some()),
            ("slow", node.slowness.is_some()),
            ("drifting", node.fast_ppm != 0),
            ("partitioned", (0..self.world.nodes.len()).any(apart)),
            ("bad_links", self.world.network.singles_out(index)),
        ];

        let mut states: States =
            states.into_iter().filter_map(|(state, holds)| holds.then_some(state)).collect();
        if states.is_empty() {
            states.push("undisturbed");
        }
        states
    }

    pub(super) fn count_states(&mut self, fault: usize, states: &States) {
        let Some(kind) = self.world.scenario.faults.get(fault).map(Fault::kind) else { return };
        self.fault_log.count_states(kind, states);
    }
}
