//! Switches recordings on, and hands out what they hold.

use std::collections::BTreeMap;

use headcount_state::MemberId;
use serde::Serialize;

use super::Simulation;
use crate::record::run_summary::{changes, statuses};
use crate::record::{
    AttributeChange, Entry, Names, ObservedEvent, Recording, RunSummary, Selection, Timeline,
    Traffic,
};
use crate::scenario::ScenarioError;

impl Simulation {
    /// Starts recording the entries that match `selection`. Drops earlier entries.
    pub fn record(&mut self, selection: Selection) -> Result<(), ScenarioError> {
        self.recording().select(selection)
    }

    /// Takes the entries since the last call, oldest first.
    pub fn recorded(&mut self) -> Vec<Entry> {
        self.world.recorder.take_entries()
    }

    /// Measures what every node sends from now on. To be called at the start.
    pub fn measure_traffic(&mut self) {
        let nodes = self.len();
        self.recording().measure_traffic(nodes);
    }

    /// Traffic since [`Simulation::measure_traffic`]; empty without it.
    pub fn traffic(&self) -> Traffic {
        self.world.recorder.traffic(self.world.now)
    }

    /// Tracks how attribute changes spread from now on.
    pub fn watch_changes(&mut self) {
        self.recording().watch_changes();
    }

    /// Changes since [`Simulation::watch_changes`], oldest first.
    pub fn watched_changes(&self) -> &[AttributeChange] {
        self.world.recorder.watched_changes()
    }

    /// Searches all tables for watched changes. Most are noticed earlier, by the events of engines.
    pub fn search_for_changes(&mut self) {
        let engines = self.world.nodes.iter().map(|node| node.running.as_ref().map(|r| &r.engine));
        self.world.recorder.search_tables(self.world.now, &engines.collect::<Vec<_>>());
    }

    /// Follows joins, failures and leaves from node to node. For `headcount sim plot`; not part of
    /// the API.
    #[doc(hidden)]
    pub fn follow_updates(&mut self) {
        let initial_nodes = self.world.scenario.nodes;
        self.recording().follow_updates(initial_nodes);
    }

    /// Up to eight of the followed updates, in the form that the page of `headcount sim plot`
    /// reads.
    #[doc(hidden)]
    pub fn followed_updates(&self) -> impl Serialize + use<> {
        self.world.recorder.followed_updates(&self.world.ground_truth)
    }

    pub(super) fn names(&self) -> Names {
        Names::of(self.world.nodes.iter().map(|node| (node.label.as_str(), node.name.as_str())))
    }

    fn recording(&mut self) -> &mut Recording {
        let nodes = self.world.nodes.iter().map(|node| (node.label.as_str(), node.name.as_str()));
        self.world.recorder.start(self.world.config.cluster, nodes)
    }

    /// Summarises the run so far. Timelines show what all nodes saw, or only `observer`. Covers the
    /// events that [`Simulation::events`] still has.
    pub fn run_summary(&self, observer: Option<usize>) -> RunSummary {
        let mut names = BTreeMap::new();
        let mut order: Vec<MemberId> = Vec::new();
        for node in &self.world.nodes {
            let id = node.name.id();
            if names.insert(id, node.name.to_string()).is_none() {
                order.push(id);
            }
        }

        let start = &self.world.scenario.start;
        let acquainted = if start.known { self.world.scenario.nodes } else { 0 };
        let events: Vec<&ObservedEvent> = self.events().collect();
        let watched = events.iter().copied().filter(|s| observer.is_none_or(|o| s.observer == o));
        let watching = |process: &usize| {
            let node = self.world.ground_truth.process(*process).map(|process| process.node);
            observer.is_none_or(|observer| node == Some(observer))
        };
        let mut statuses = statuses(&self.world.ground_truth, acquainted, watching, watched);
        let timeline = |id: MemberId| {
            let member = names.get(&id)?.clone();
            Some(Timeline { member, steps: statuses.remove(&id)? })
        };

        RunSummary {
            seed: self.world.seed,
            virtual_s: self.world.now.as_secs_f64(),
            timelines: order.into_iter().filter_map(timeline).collect(),
            changes: changes(&self.world.ground_truth, acquainted, events.into_iter(), &names),
            traffic: self.traffic(),
        }
    }
}
