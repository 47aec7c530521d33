//! Actions of operators: new tags, another serving state, other seeds.

use std::net::SocketAddr;
use std::time::Duration;

use headcount_state::{OwnAttributes, Time};

use super::{Candidates, OngoingFault, Simulation, named};
use crate::checkers::{NodeId, text};
use crate::scenario::{SeedsFault, UpdateFault, WriteFault};
use crate::simulation::stores;

impl Simulation {
    /// Applies the `number`th change of an update fault. Returns whether any of the nodes runs.
    pub(super) fn update(
        &mut self,
        fault: usize,
        update: &UpdateFault,
        nodes: Vec<usize>,
        number: u64,
    ) -> bool {
        let took_effect =
            self.apply_to(fault, &nodes, |sim, node| sim.change_attributes(node, update, number));
        self.repeat(fault, nodes, number, update.interval, update.until);
        took_effect
    }

    /// Applies the `number`th write of a write fault. Returns whether any of the nodes runs.
    pub(super) fn write(
        &mut self,
        fault: usize,
        write: &WriteFault,
        nodes: Vec<usize>,
        number: u64,
    ) -> bool {
        let took_effect =
            self.apply_to(fault, &nodes, |sim, node| sim.write_keys(node, write, number));
        self.repeat(fault, nodes, number, write.interval, write.until);
        took_effect
    }

    /// A node writes keys, for the `number`th time. Returns whether it runs.
    pub(crate) fn write_keys(&mut self, node: usize, write: &WriteFault, number: u64) -> bool {
        let Some(written) = stores::write_keys(&mut self.world, node, write, number) else {
            return false;
        };
        if let Err(problem) = written {
            self.fault_log.had_no_effect(problem);
        }
        self.drain_engine(node);
        true
    }

    /// Queues the next change after change `number`.
    fn repeat(
        &mut self,
        fault: usize,
        nodes: Vec<usize>,
        number: u64,
        interval: Option<Duration>,
        until: Option<Duration>,
    ) {
        let next = interval.map(|interval| self.world.now + interval);
        let in_time = |next: &Time| until.is_none_or(|until| *next <= Time::ZERO + until);
        if let Some(next) = next.filter(in_time) {
            let step = OngoingFault::Updates { nodes, number: number + 1 };
            self.continue_at(next, fault, step);
        }
    }

    /// A node changes its own attributes, for the `number`th time. Returns whether it runs.
    pub(crate) fn change_attributes(
        &mut self,
        index: usize,
        update: &UpdateFault,
        number: u64,
    ) -> bool {
        let Some(running) = self.world.nodes[index].running.as_mut() else { return false };
        let now = running.clock.local(self.world.now);
        let tags_before = running.engine.table().own_attributes().tags.clone();

        let mut changes: Vec<OwnAttributes> = Vec::new();
        if !update.tags.is_empty() {
            let mut tags = tags_before.clone();
            let numbered = |value: &String| value.replace("{n}", &number.to_string());
            tags.extend(update.tags.iter().map(|(key, value)| (key.clone(), numbered(value))));
            changes.push(OwnAttributes::Tags(tags));
        }
        changes.extend(update.serving.map(OwnAttributes::Serving));
        let changed =
            changes.into_iter().try_for_each(|change| running.engine.set_own(now, change));

        let own = running.engine.table();
        self.world.recorder.changed(self.world.now, own.own_id(), own.own_attributes().version);
        if own.own_attributes().tags != tags_before {
            let truth = &self.world.ground_truth;
            let version = own.own_attributes().version;
            self.world.recorder.tags_changed(truth, self.world.now, running.process, version);
        }

        if let Err(error) = changed {
            self.fault_log.had_no_effect(text!(NodeId(index), " cannot change: {error}"));
        }
        self.world.ground_truth.changed(self.world.now);
        self.drain_engine(index);
        true
    }

    /// Sets the seeds of running and of later processes.
    pub(super) fn set_seeds(&mut self, fault: usize, change: &SeedsFault) -> bool {
        let labels = self.labels();
        let addresses = |seed: &String| match seed.parse::<SocketAddr>() {
            Ok(address) => vec![address],
            Err(_) => {
                let nodes = named(std::slice::from_ref(seed), &labels);
                nodes.into_iter().map(|node| self.world.nodes[node].address).collect()
            }
        };
        let seeds: Vec<SocketAddr> = change.seeds.iter().flat_map(addresses).collect();
        let mut chosen = self.choose(&change.nodes, change.random, Candidates::All);
        if change.nodes.is_empty() && change.random == 0 {
            self.seeds.clone_from(&seeds);
            chosen = (0..self.world.nodes.len()).collect();
        }
        self.apply_to(fault, &chosen, |sim, node| {
            sim.world.nodes[node].set_seeds(seeds.clone());
            true
        })
    }
}
