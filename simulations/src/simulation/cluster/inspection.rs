//! Inspects engines: after each change, once per period, and at moments that the scenario names.

use std::collections::BTreeSet;

use headcount_state::{MemberId, Standing, Time};
use headcount_swim::Electorate;

use super::Simulation;
use crate::checkers::Checkers;
use crate::checkers::harm::OVERLOAD_PERIODS;
use crate::checkers::quorum::VoterSample;
use crate::checkers::status_rules::ShownMember;
use crate::ground_truth::Cause;
use crate::scenario::{members_of, nodes_of};
use crate::simulation::action::Action;
use crate::simulation::view_sampler::{judged_views, view_disagreement};

/// Views are sampled this many times per protocol period.
const SAMPLES_PER_PERIOD: u32 = 20;

/// Clocks that drift by more than 1 % count as faulty.
const DRIFT_MAX_PPM: i64 = 10_000;

impl Simulation {
    /// Inspects the engine of a node after it has done something: its occupancy once per period,
    /// and its own record whenever its table has changed.
    pub(super) fn inspect(&mut self, index: usize) {
        let Some(running) = self.world.nodes.get_mut(index).and_then(|node| node.running.as_mut())
        else {
            return;
        };

        let Checkers { occupancy, incarnations, mirrors, .. } = &mut self.world.checkers;
        if let Some(mirrors) = mirrors {
            mirrors.inspect(self.world.now, index, &running.engine);
        }
        if self.world.now >= running.inspection {
            running.inspection = self.world.now + self.world.config.period;
            occupancy.sampled(self.world.now, index, &running.engine.occupancy());
        }

        let table = running.engine.table();
        let sync = table.summary().sync;
        if running.sync != sync {
            running.sync = sync;

            let backs_off = running.engine.standing() == Standing::BackingOff;
            if running.backs_off != backs_off && self.world.scenario.expect.allows_back_off {
                let cause = Cause::BackOff(index);
                match backs_off {
                    true => self.world.ground_truth.trouble_begins(self.world.now, cause, &[index]),
                    false => drop(self.world.ground_truth.trouble_ends(self.world.now, cause)),
                }
                self.world.ground_truth.changed(self.world.now);
            }
            running.backs_off = backs_off;

            let instance = table.own_life().instance;
            if self
                .world
                .ground_truth
                .process(running.process)
                .is_some_and(|it| it.instance != instance)
            {
                self.world.ground_truth.instance_changed(running.process, instance);
            }

            if let Some(record) = table.get(table.own_id()) {
                let process = (running.process, index);
                incarnations.own_claim(self.world.now, process, table.own_life(), &record.claim);
            }
        }
    }

    /// Inspects the whole table of one node. Nodes take turns.
    pub(super) fn inspect_table(&mut self) {
        let now = self.world.now;
        let index = self.inspections % self.world.nodes.len().max(1);
        self.inspections += 1;
        let Some(running) = self.world.nodes.get(index).and_then(|node| node.running.as_ref())
        else {
            return;
        };
        for record in running.engine.table().live() {
            let number = self.world.ground_truth.only_process(record.claim.life().instance);
            let process =
                number.and_then(|number| Some((number, self.world.ground_truth.process(number)?)));
            if let Some((number, _)) = process.filter(|(_, process)| process.ended.is_none()) {
                self.world.checkers.incarnations.held_claim(now, index, number, &record.claim);
            }
        }
    }

    pub(super) fn links_changed(&mut self) {
        self.world
            .ground_truth
            .set_overloaded(self.world.now, self.world.network.bottlenecks.is_overloaded());
        self.sample_completeness();
        let Some(quorums) = &mut self.world.checkers.quorums else { return };
        let network = &self.world.network;
        quorums.links_changed(self.world.now, self.world.nodes.len(), |from, to| {
            network.link(from, to, self.world.checkers.harms.negligible)
        });
    }

    /// Samples views, keys and majorities for their checkers, and queues the next sample.
    pub(super) fn sample(&mut self) {
        let now = self.world.now;
        let period = self.world.config.period;
        let next = now + period / SAMPLES_PER_PERIOD;
        let delay_max = self.world.checkers.harms.negligible.round_trip;
        if self.world.network.bottlenecks.sample(now, delay_max, period * OVERLOAD_PERIODS) {
            self.links_changed();
        }

        let equal = self.sample_views();
        self.members_agree = equal;
        let converged = equal && self.view_sampler.attributes_agree(&self.world);
        self.world.checkers.convergence.sampled(self.world.now, converged);
        self.note_views(converged);

        if self
            .world
            .scenario
            .calm_from
            .map(|at| Time::ZERO + at)
            .is_some_and(|at| now < at && at <= next)
        {
            let problem = view_disagreement(&self.world);
            let views = judged_views(&self.world);
            self.world.checkers.convergence.calm_begins(
                &self.world.ground_truth,
                now,
                problem,
                views,
            );
        }

        if self.uses_keys {
            let differ = self.view_sampler.nodes_with_different_keys(&self.world).is_some();
            self.world.checkers.keys.sampled(self.world.now, equal, differ);
        }

        self.sample_quorums();
        self.world.checkers.false_failures.sampled(self.world.now, &self.world.ground_truth);
        if self.world.checkers.completeness.as_ref().is_some_and(|it| it.is_due(self.world.now)) {
            self.sample_completeness();
        }

        self.world.queue.push(next, Action::SampleViews);
    }

    /// Samples the views. Returns whether they are equal and right.
    pub(crate) fn sample_views(&mut self) -> bool {
        self.view_sampler.sample(&self.world)
    }

    /// Samples whether each node has a majority.
    pub(super) fn sample_quorums(&mut self) {
        let Some(mut quorums) = self.world.checkers.quorums.take() else { return };
        let now = self.world.now;
        let electorate = &self.world.config.electorate;
        let samples = self.world.nodes.iter().enumerate().filter_map(|(index, node)| {
            let running = node.running.as_ref()?;
            let local = running.clock.local(now);
            let started = self.world.ground_truth.process(running.process)?.started;
            Some(VoterSample {
                node: index,
                votes: match electorate {
                    Electorate::Voters(names) => names.contains(&node.name),
                    _ => true,
                },
                started,
                impaired: self.has_harmed_process(index) || node.fast_ppm.abs() > DRIFT_MAX_PPM,
                member: running.engine.standing() == Standing::Member && !running.leaving,
                majority: running.engine.quorum(local).is_majority(local),
            })
        });
        quorums.sampled(now, &samples.collect::<Vec<VoterSample>>());
        self.world.checkers.quorums = Some(quorums);
    }

    /// Whether the process of a node is frozen or slow, by a fault that is not negligible.
    fn has_harmed_process(&self, index: usize) -> bool {
        let world = &self.world;
        // A thawed process may still read its backlog.
        let (from, to) = (world.now - world.config.period, world.now);
        world.nodes[index].is_impaired()
            && !world.checkers.harms.has_negligible_faults(&world.ground_truth, index, (from, to))
    }

    pub(super) fn is_negligible_fault(&self, number: usize) -> bool {
        let world = &self.world;
        world.checkers.harms.is_negligible_fault(&world.scenario, &world.ground_truth, number)
    }

    /// Checks status rule `number` of the scenario: how observers show members.
    pub(super) fn check_statuses(&mut self, number: usize) {
        let Some(rule) = self.world.scenario.expect.statuses.get(number) else { return };
        let labels: Vec<String> = self.world.nodes.iter().map(|node| node.label.clone()).collect();

        let mut about: BTreeSet<MemberId> = BTreeSet::new();
        for label in &rule.about {
            match label.as_str() {
                "faulted" => about.extend(
                    self.fault_log.faulted().iter().map(|n| self.world.nodes[*n].name.id()),
                ),
                label => about.extend(members_of(label)),
            }
        }

        let named = |by: &Vec<String>| by.iter().flat_map(|l| nodes_of(l, &labels)).collect();
        let observers: BTreeSet<usize> = match &rule.by {
            Some(by) => named(by),
            None => {
                let harmed = self.fault_log.struck_by(|fault| !self.is_negligible_fault(fault));
                (0..self.world.nodes.len()).filter(|node| !harmed.contains(node)).collect()
            }
        };

        for observer in observers {
            let node = &self.world.nodes[observer];
            let Some(running) = node.running.as_ref().filter(|r| !r.leaving) else { continue };
            let own = node.name.id();
            let others: BTreeSet<MemberId> = about.iter().copied().filter(|m| *m != own).collect();
            let shown = |member| running.engine.member(member).map(|m| ShownMember::of(&m));
            self.world.checkers.statuses.sampled(
                self.world.now,
                (number, rule),
                observer,
                shown,
                &others,
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::Simulation;
    use crate::scenario::{Fault, FreezeFault, Scenario, Targets};
    use crate::simulation::view_sampler::{ViewSampler, view_disagreement};

    /// Compares incremental samples with full ones ten times a second. Counts samples with
    /// different and with equal views.
    fn compare(scenario: &Scenario) -> [u64; 2] {
        let mut simulation = Simulation::new(scenario, 3).unwrap();
        let mut seen = [0; 2];
        while simulation.world.now.since(headcount_state::Time::ZERO) < scenario.duration {
            simulation.run_for(Duration::from_millis(100));
            let (brief, mut fresh) = (simulation.sample_views(), ViewSampler::default());
            fresh.invalidate();
            let incremental = std::mem::replace(&mut simulation.view_sampler, fresh);
            assert_eq!(brief, simulation.sample_views(), "{}", simulation.world.now);
            simulation.view_sampler = incremental;
            // Version vectors may differ for a moment while views are equal.
            assert!(
                brief || view_disagreement(&simulation.world).is_some(),
                "{}",
                simulation.world.now
            );
            seen[usize::from(brief)] += 1;
        }
        seen
    }

    #[test]
    fn incremental_samples_equal_full_ones() {
        let secs = Duration::from_secs;
        let nodes = |nodes: &[&str]| Targets::nodes(nodes);
        let targets = Targets { nodes: vec!["n2".to_owned()], random: 2 };
        let freeze = FreezeFault {
            drain: Duration::from_millis(1),
            frozen: Some(secs(12)),
            open: secs(3),
            ..FreezeFault::new(secs(100), secs(130), targets)
        };
        let scenario = Scenario::new("much", 12, secs(200))
            .fault(Fault::crash(secs(20), nodes(&["n3"])))
            .fault(Fault::partition(secs(40), secs(80), &[&["n0-n5"], &["n6", "n7"]]))
            .fault(Fault::Freeze(freeze))
            .fault(Fault::restart(secs(150), nodes(&["n3", "n4"])))
            .fault(Fault::leave(secs(170), nodes(&["n5"])));
        let [apart, one] = compare(&scenario);
        assert!(apart > 100 && one > 400, "{apart} and {one}");
    }

    #[test]
    fn equal_but_wrong_views_are_noticed() {
        let scenario = Scenario::new("calm", 4, Duration::from_secs(10));
        let mut simulation = Simulation::new(&scenario, 1).unwrap();
        simulation.run_for(Duration::from_secs(10));
        assert!(simulation.sample_views());
        // Dead by the ground truth, but still live in all other tables.
        let process = simulation.world.nodes[3].running.as_ref().unwrap().process;
        let ended = crate::ground_truth::Ending::Crashed;
        simulation.world.ground_truth.ended(simulation.world.now, process, ended);
        simulation.world.nodes[3].running = None;
        assert!(!simulation.sample_views());
    }
}
