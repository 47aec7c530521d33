//! Restarts: all at once or rolling, with or without the addresses that the host kept.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;

use headcount_state::Name;
use headcount_swim::{Config, Engine};
use headcount_wire::ClusterId;

use super::OngoingFault;
use super::Simulation;
use crate::scenario::{Fault, RestartFault, Scenario};

impl Simulation {
    /// Without an interval, all nodes crash before the first one starts, so that no member is left
    /// that remembers the cluster.
    pub(super) fn restart_nodes(
        &mut self,
        fault: usize,
        chosen: Vec<usize>,
        restart: &RestartFault,
    ) -> bool {
        if !restart.interval.is_zero() {
            return self.restart_next(fault, chosen.into(), restart);
        }
        let took_effect = self.apply_to(fault, &chosen, |sim, node| {
            sim.shut_down(node, restart);
            true
        });
        if restart.swap {
            self.swap_addresses(&chosen);
        }
        chosen.iter().for_each(|node| self.start(*node));
        took_effect
    }

    pub(super) fn restart_next(
        &mut self,
        fault: usize,
        mut left: VecDeque<usize>,
        restart: &RestartFault,
    ) -> bool {
        let Some(node) = left.pop_front() else { return false };
        self.apply_to(fault, &[node], |sim, node| {
            sim.shut_down(node, restart);
            sim.start(node);
            true
        });
        if !left.is_empty() {
            let next = OngoingFault::RollingRestart(left);
            self.continue_at(self.world.now + restart.interval, fault, next);
        }
        true
    }

    /// The process of a host crashes, and the host is prepared for the next one.
    fn shut_down(&mut self, index: usize, restart: &RestartFault) {
        self.kill(index, false);
        if restart.new_address {
            self.world.nodes[index].address = self.world.addresses.fresh(index);
        }
        let node = &mut self.world.nodes[index];
        node.clock_behind = restart.clock_behind;
        node.uses_kept = restart.memory;
        if let Some(cluster) = &restart.cluster {
            self.move_to_cluster(index, cluster);
        }
    }

    /// Each node gets the address of the next one. Datagrams under way reach the new owner.
    fn swap_addresses(&mut self, chosen: &[usize]) {
        let mut addresses: Vec<_> =
            chosen.iter().map(|node| self.world.nodes[*node].address).collect();
        addresses.rotate_left(1);
        for (node, address) in chosen.iter().copied().zip(addresses) {
            self.world.nodes[node].address = address;
            self.world.addresses.reassign(address, node);
        }
    }

    /// From now on, processes of this host are members of another cluster.
    fn move_to_cluster(&mut self, index: usize, cluster: &str) {
        let label = &self.world.nodes[index].label;
        let Ok(name) = Name::new(&format!("{cluster}-{label}")) else { return };
        let config =
            Config { cluster: ClusterId::of(cluster), ..Config::clone(&self.world.config) };
        self.world.recorder.node_added(label, name.as_str());
        let node = &mut self.world.nodes[index];
        node.name = name;
        node.config = Arc::new(config);
    }
}

/// Whether a restart of the scenario uses the addresses that its host kept.
pub(crate) fn uses_kept_addresses(scenario: &Scenario) -> bool {
    scenario.faults.iter().any(|fault| match fault {
        Fault::Restart(restart) => restart.memory,
        Fault::Extra(deploy) => deploy.memory,
        _ => false,
    })
}

/// The addresses of the other live members that a process knew: its host keeps them.
pub(crate) fn live_addresses(engine: &Engine) -> Vec<SocketAddr> {
    let table = engine.table();
    let own = table.own_attributes().address;
    let addresses = table.live().map(|record| record.attributes.address);
    addresses.filter(|address| *address != own).collect()
}
