//! What the experiments of feature `lab` may read and change besides the public steps.

use std::collections::BTreeSet;

use headcount_state::Update;

use super::Simulation;
use crate::ground_truth::GroundTruth;
use crate::simulation::hooks::Hooks;
use crate::simulation::world::World;

impl Simulation {
    pub(crate) fn world(&self) -> &World {
        &self.world
    }

    pub(crate) fn ground_truth_mut(&mut self) -> &mut GroundTruth {
        &mut self.world.ground_truth
    }

    pub(crate) fn hooks(&self) -> &Hooks {
        &self.hooks
    }

    pub(crate) fn hooks_mut(&mut self) -> &mut Hooks {
        &mut self.hooks
    }

    /// Nodes that any fault has affected.
    pub(crate) fn faulted(&self) -> &BTreeSet<usize> {
        self.fault_log.faulted()
    }

    /// Gives later processes a store, although the scenario writes no keys.
    #[cfg(test)]
    pub(crate) fn use_keys(&mut self) {
        self.uses_keys = true;
    }

    /// Lets all nodes know the keys of all others, as in a cluster that formed long ago.
    #[cfg(test)]
    pub(crate) fn share_keys(&mut self) {
        let running = self.world.nodes.iter_mut().filter_map(|node| node.running.as_mut());
        let mut stores = running.filter_map(|running| running.store.as_mut());
        let Some(first) = stores.next() else { return };
        let mut others: Vec<_> = stores.collect();
        others.iter().for_each(|other| first.bootstrap_from(other));
        others.iter_mut().for_each(|other| other.bootstrap_from(first));
    }

    pub(crate) fn add_phantoms(&mut self, node: usize, phantoms: &[Update]) {
        self.hooks.phantoms = true;
        // No event reports a phantom.
        self.world.checkers.mirrors = None;
        if let Some(running) = self.world.nodes[node].running.as_mut() {
            running.engine.bootstrap_with(running.clock.local(self.world.now), phantoms);
        }
        self.drain_engine(node);
    }
}
