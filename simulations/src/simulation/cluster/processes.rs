//! Starts and ends processes on hosts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use headcount_state::{Name, Update};

use super::Simulation;
use super::faults::live_addresses;
use crate::checkers::{NodeId, text};
use crate::ground_truth::Ending;
use crate::simulation::action::Action;
use crate::simulation::clock::ProcessClock;
use crate::simulation::node::{Node, Running};
use crate::simulation::stores;

impl Simulation {
    /// Adds a host at a fresh address, without a process.
    pub(super) fn add_node(&mut self, label: String, name: &str) -> usize {
        let index = self.world.nodes.len();
        let address = self.world.addresses.fresh(index);
        // Always valid: this crate builds names from a letter and a number.
        if let Ok(name) = Name::new(name) {
            self.world.recorder.node_added(&label, name.as_str());
            self.world.nodes.push(Node::new(label, name, address, Arc::clone(&self.world.config)));
        }
        index
    }

    /// Starts a process on a node without one, and joins through the seeds.
    pub(crate) fn start(&mut self, index: usize) {
        let is_restart = self.fault_log.faulted().contains(&index);
        let must_join = is_restart && self.world.nodes.iter().any(Node::is_member);
        if !self.boot(index) {
            return;
        }
        let node = &mut self.world.nodes[index];
        let seeds = node.seeds(&self.seeds);
        if let Some(running) = node.running.as_mut() {
            if must_join {
                self.fault_log.awaits_seed(running.process, &node.label);
            }
            seeds.into_iter().for_each(|seed| running.engine.join(self.world.now, seed));
        }
        self.drain_engine(index);
    }

    /// Starts a process on every node. Each knows all others.
    pub(super) fn start_known(&mut self) {
        let now = self.world.now;
        for index in 0..self.world.nodes.len() {
            self.boot(index);
        }
        let running = self.world.nodes.iter().filter_map(|node| node.running.as_ref());
        let own = running.map(|running| running.engine.table().records());
        let all: Vec<Update> = own.flatten().map(|record| record.update(now)).collect();
        let running = self.world.nodes.iter_mut().filter_map(|node| node.running.as_mut());
        let mut engines = running.map(|running| &mut running.engine);
        if let Some(first) = engines.next() {
            first.bootstrap_with(now, &all);
            engines.for_each(|engine| engine.bootstrap_from(now, first));
        }
        (0..self.world.nodes.len())
            .for_each(|index| stores::follow_all_members(&mut self.world, index));
        (0..self.world.nodes.len()).for_each(|index| self.drain_engine(index));
    }

    /// Starts a process on a node without one, but sends nothing yet. Returns whether it did.
    pub(super) fn boot(&mut self, index: usize) -> bool {
        let now = self.world.now;
        let probe_phase = self.world.probe_phase();
        let Some(node) = self.world.nodes.get_mut(index).filter(|node| node.running.is_none())
        else {
            return false;
        };

        node.silent = false;
        let (mut engine, instance) =
            match node.boot(index, self.world.seed, now, self.world.scenario.wills.enabled) {
                Ok(booted) => booted,
                Err(error) => {
                    self.fault_log.had_no_effect(text!(NodeId(index), " cannot start: {error}"));
                    return false;
                }
            };

        #[cfg(feature = "planted-bugs")]
        engine.set_rules(self.rules);
        engine.share_attributes(self.attributes.clone());
        engine.set_seeds(node.seeds(&self.seeds));
        engine.advance_probe_schedule(now, probe_phase);

        let process = self.world.ground_truth.started(now, index, node.name.id(), instance);
        let clock = ProcessClock::new(now, node.fast_ppm);
        let running = node.running.insert(Running::new(engine, process, clock, now));
        if self.world.scenario.sealed {
            running.seal();
        }

        self.world.trace.add(b's', now, index as u64, process as u64, &[]);
        self.world.recorder.started(now, index, node.name.id());
        if let Some(collector) = &mut self.history {
            collector.process_started(index, process);
        }
        if self.uses_keys {
            self.stores.start(&mut self.world, index);
        }
        if let Some(seats) = &mut self.seats {
            seats.start(&self.world, index);
        }
        true
    }

    /// Crashes the process of a node, and with `silent` its host too.
    pub(crate) fn kill(&mut self, index: usize, silent: bool) -> bool {
        let running = self.world.nodes.get(index).and_then(|node| node.running.as_ref());
        let Some(process) = running.map(|running| running.process) else { return false };
        self.world.ground_truth.ended(self.world.now, process, Ending::Crashed);
        if let Some(collector) = &mut self.history {
            collector.process_ended(index, process, Ending::Crashed);
        }
        self.hooks.crashed(self.world.now, index);
        let crashed = self.world.ground_truth.process(process).copied();
        if let Some(crashed) =
            crashed.filter(|p| p.ended == Some((self.world.now, Ending::Crashed)))
        {
            // Equal views hold the same processes, so each view is searched only once.
            let mut by_view = BTreeMap::new();
            let holders = self.world.nodes.iter().enumerate().filter_map(|(other, node)| {
                let running = node.running.as_ref().filter(|_| other != index)?;
                let table = running.engine.table();
                let held = by_view.entry(table.summary().view_id).or_insert_with(|| {
                    let record = table.get(crashed.member).filter(|record| record.is_live());
                    record.is_some_and(|r| r.claim.life().instance == crashed.instance)
                });
                held.then_some(running.process)
            });
            self.world.checkers.detection.crashed(self.world.now, &crashed, holders);
        }
        self.world.nodes[index].silent = silent;
        self.stop(index);
        true
    }

    pub(super) fn begin_leave(&mut self, index: usize, deadline: Duration) -> bool {
        let running = self.world.nodes.get_mut(index).and_then(|node| node.running.as_mut());
        let Some(running) = running.filter(|running| !running.leaving) else { return false };
        running.leaving = true;
        running.engine.leave(running.clock.local(self.world.now));
        let process = running.process;
        self.world.ground_truth.ended(self.world.now, process, Ending::Left);
        if let Some(collector) = &mut self.history {
            collector.process_ended(index, process, Ending::Left);
        }
        self.world
            .queue
            .push(self.world.now + deadline, Action::LeaveDeadline { node: index, process });
        self.drain_engine(index);
        true
    }

    /// Ends a process and its streams.
    pub(super) fn stop(&mut self, index: usize) {
        let node = &mut self.world.nodes[index];
        if let Some(running) = node.running.take() {
            if self.keeps_addresses {
                node.kept = live_addresses(&running.engine);
            }
            if let Some(mirrors) = &mut self.world.checkers.mirrors {
                mirrors.process_ends(self.world.now, index, &running.engine);
            }
            self.counters.add(running.engine.stats());
            self.world.trace.add(b'x', self.world.now, index as u64, running.process as u64, &[]);
            let ending =
                self.world.ground_truth.process(running.process).and_then(|process| process.ended);
            let how = ending.map_or(Ending::Left, |(_, how)| how);
            self.world.recorder.stopped(
                self.world.now,
                index,
                self.world.nodes[index].name.id(),
                how,
            );
        }
        let node = &mut self.world.nodes[index];
        node.freeze = None;
        if let Some(slowness) = &mut node.slowness {
            slowness.clear_queue();
        }
        self.streams.reset_all(&mut self.world, index);
        self.wills.process_ended(&mut self.world, index);
    }
}
