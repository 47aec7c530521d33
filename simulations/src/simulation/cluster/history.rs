//! Tells the collector of the run's history about faults and views, if there is a collector.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::Simulation;
use crate::history::timeline::{Item, Setting, TimelineLine, item, lines};
use crate::history::{Agreement, Collector, Evidence, Phase};
use crate::record::ObservedEvent;
use crate::scenario::{Fault, nodes_of};
use crate::simulation::view_sampler::judged_views;
use crate::simulation::world::World;

impl Simulation {
    /// Collects a timeline. To be called at the start. For `headcount sim run`; not part of the API.
    #[doc(hidden)]
    pub fn collect_timeline(&mut self) {
        let collector = Collector::new(&self.world.scenario, self.world.config.detection_time);
        self.history = Some(Box::new(collector));
    }

    /// The timeline so far, as lines and as items for JSON; empty without
    /// [`Simulation::collect_timeline`]. `ranges` shortens a list of labels.
    #[doc(hidden)]
    pub fn timeline(
        &self,
        ranges: fn(&[&str]) -> String,
    ) -> (Vec<TimelineLine>, impl Serialize + use<>) {
        let Some(collector) = &self.history else { return (Vec::new(), Vec::<Item>::new()) };
        let history = collector.history(agreement(&self.world));
        let labels: Vec<String> = self.world.nodes.iter().map(|node| node.label.clone()).collect();
        let setting = Setting { scenario: &self.world.scenario, labels: &labels, ranges };
        let items: Vec<Item> =
            history.episodes.iter().map(|episode| item(setting, episode)).collect();
        (lines(setting, &history, self.world.now), items)
    }

    /// Carries out a step of a fault, and notes it in the history.
    pub(super) fn run_fault(&mut self, number: usize, phase: Phase) {
        // The end of a fault cancels its next step.
        let is_due = phase != Phase::Continues || self.ongoing.contains_key(&number);
        if let Some(collector) = self.history.as_mut().filter(|_| is_due) {
            collector.step(self.world.now, &self.world.scenario, number, phase);
        }

        match phase {
            Phase::Begins => self.step_fault(number, Simulation::apply_fault, false),
            Phase::Continues => self.step_fault(number, Simulation::continue_fault, true),
            Phase::Ends => self.step_fault(number, Simulation::end_fault, false),
        }

        let Some(mut collector) = self.history.take() else { return };
        let scenario = &self.world.scenario;
        let fault = scenario.faults.get(number);
        // How much a slow process suffers shows only later.
        let is_negligible =
            self.is_negligible_fault(number) && !matches!(fault, Some(Fault::Slow(_)));
        if phase == Phase::Begins {
            let mut nodes = self.fault_log.struck_by(|struck| struck == number);
            nodes.extend(self.world.ground_truth.troubled_by(number));
            let is_partition = matches!(fault, Some(Fault::Partition(_)));
            let sides = if is_partition { self.nodes_by_side() } else { Vec::new() };
            collector.fault_begun(scenario, number, nodes, sides);
        }
        collector.step_done(scenario, number, is_negligible);
        self.history = Some(collector);
    }

    pub(super) fn note_hang_up(&mut self, number: usize) {
        let Some(collector) = &mut self.history else { return };
        let Some(hang_up) = self.world.scenario.wills.hang_ups.get(number) else { return };
        let labels: Vec<String> = self.world.nodes.iter().map(|node| node.label.clone()).collect();
        let nodes = hang_up.nodes.iter().flat_map(|label| nodes_of(label, &labels)).collect();
        collector.hang_up(self.world.now, number, nodes, hang_up.down);
    }

    pub(super) fn note_event(&mut self, event: &ObservedEvent) {
        let Some(collector) = &mut self.history else { return };
        let World { scenario, ground_truth: truth, checkers, .. } = &self.world;
        collector.observe(Evidence { scenario, truth, harms: &checkers.harms }, event);
    }

    pub(super) fn note_views(&mut self, are_equal: bool) {
        if let Some(collector) = &mut self.history {
            collector.sampled(self.world.now, are_equal, || agreement(&self.world));
        }
    }

    fn nodes_by_side(&self) -> Vec<BTreeSet<usize>> {
        let mut sides: BTreeMap<usize, BTreeSet<usize>> = BTreeMap::new();
        for node in 0..self.len() {
            sides.entry(self.side(node)).or_default().insert(node);
        }
        sides.into_values().collect()
    }
}

/// Which views a sample compares now.
fn agreement(world: &World) -> Agreement {
    if world.ground_truth.is_partitioned() {
        return Agreement::EachSide;
    }
    let views = judged_views(world);
    if views.judged < views.all { Agreement::Healthy } else { Agreement::All }
}
