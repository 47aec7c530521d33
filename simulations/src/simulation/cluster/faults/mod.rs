//! Applies the faults of a scenario to the cluster.

mod churn;
mod deploy;
mod extra;
mod links;
mod node_states;
mod operator;
mod overlaps;
mod restart;

use std::collections::{BTreeSet, VecDeque};

use headcount_state::Time;

use super::Simulation;
use crate::checkers::wording::moment;
use crate::ground_truth::Cause;
use crate::network::Sides;
use crate::scenario::{Fault, FreezeFault, nodes_of};
use crate::simulation::action::Action;
use churn::ChurnState;

pub(crate) use restart::{live_addresses, uses_kept_addresses};

/// A fault that has several steps, and what the next one needs.
#[derive(Debug)]
pub(crate) enum OngoingFault {
    /// A partition that flaps.
    Partition {
        sides: Sides,
        parted: bool,
    },
    /// Repeated freezes.
    Freezes {
        nodes: Vec<usize>,
        frozen: bool,
    },
    /// A rolling restart: the nodes that are left.
    RollingRestart(VecDeque<usize>),
    /// A rolling deploy: the node that is down, and the nodes that are left.
    Deploy {
        down: Option<usize>,
        left: VecDeque<usize>,
    },
    Churn(ChurnState),
    /// Repeated changes of attributes or keys, and the number of the next one.
    Updates {
        nodes: Vec<usize>,
        number: u64,
    },
    /// Nodes whose clocks drift.
    Drift(Vec<usize>),
}

/// The nodes that may be picked at random.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Candidates {
    Running,
    All,
}

impl Simulation {
    pub(super) fn apply_fault(&mut self, number: usize) {
        let Some(fault) = self.world.scenario.faults.get(number).cloned() else { return };
        let took_effect = if let Fault::Extra(fault) = &fault {
            self.begin_extra_fault(number, fault)
        } else {
            let took_effect = self.begin_fault(number, &fault);
            let impaired = self.world.ground_truth.troubled_by(number);
            self.world.recorder.fault_begins(self.world.now, number, fault.kind(), &impaired);
            took_effect
        };
        if took_effect {
            self.fault_log.took_effect();
        } else {
            let kind = fault.kind();
            let at = moment(self.world.now);
            self.fault_log
                .had_no_effect(format!("faults[{number}], a {kind} at {at}, affected no node"));
        }
    }

    /// Returns whether the fault took effect.
    fn begin_fault(&mut self, number: usize, fault: &Fault) -> bool {
        match fault {
            Fault::Crash { silent, .. } => {
                let chosen = self.choose_for(fault, Candidates::Running);
                self.apply_to(number, &chosen, |sim, node| sim.kill(node, *silent))
            }
            Fault::Restart(restart) => {
                let chosen = self.choose_for(fault, Candidates::All);
                self.restart_nodes(number, chosen, restart)
            }
            Fault::Leave { deadline, .. } => {
                let chosen = self.choose_for(fault, Candidates::Running);
                self.apply_to(number, &chosen, |sim, node| sim.begin_leave(node, *deadline))
            }
            Fault::Join { count, .. } => {
                for _ in 0..*count {
                    self.add_and_start();
                }
                self.fault_log.count_hits(number, *count as u64);
                true
            }
            Fault::Namesake { snapshot, .. } => {
                let chosen = self.choose_for(fault, Candidates::All);
                self.apply_to(number, &chosen, |sim, node| {
                    sim.start_namesake(number, node, *snapshot)
                })
            }
            Fault::Freeze(freeze) => {
                let chosen = self.choose_for(fault, Candidates::Running);
                self.begin_freeze(number, freeze, chosen)
            }
            Fault::Slow(slow) => {
                let chosen = self.choose_for(fault, Candidates::Running);
                self.world.ground_truth.trouble_begins(
                    self.world.now,
                    Cause::Fault(number),
                    &chosen,
                );
                self.apply_to(number, &chosen, |sim, node| {
                    sim.slow_down(number, node, slow);
                    true
                })
            }
            Fault::Clock(clock) => {
                let chosen = self.choose_for(fault, Candidates::Running);
                let took_effect = self.apply_to(number, &chosen, |_, _| true);
                self.ongoing.insert(number, OngoingFault::Drift(chosen.clone()));
                self.set_clocks(&chosen, clock.jump_us);
                took_effect
            }
            Fault::Churn(churn) => self.begin_churn(number, churn),
            Fault::Update(update) => {
                let chosen = self.choose_for(fault, Candidates::Running);
                self.update(number, update, chosen, 1)
            }
            Fault::Write(write) => {
                let chosen = self.choose_for(fault, Candidates::Running);
                self.write(number, write, chosen, 1)
            }
            Fault::Seeds(seeds) => self.set_seeds(number, seeds),
            _ => self.begin_link_fault(number, fault),
        }
    }

    pub(super) fn continue_fault(&mut self, number: usize) {
        let Some(ongoing) = self.ongoing.remove(&number) else { return };
        if let OngoingFault::Deploy { down, left } = ongoing {
            return self.continue_deploy(number, down, left);
        }
        let Some(fault) = self.world.scenario.faults.get(number).cloned() else { return };
        match (ongoing, &fault) {
            (OngoingFault::Partition { sides, parted }, Fault::Partition(partition)) => {
                self.toggle_partition(number, partition, sides, parted);
            }
            (OngoingFault::Freezes { nodes, frozen }, Fault::Freeze(freeze)) => {
                self.toggle_freeze(number, freeze, nodes, frozen);
            }
            (OngoingFault::RollingRestart(left), Fault::Restart(restart)) => {
                self.restart_next(number, left, restart);
            }
            (OngoingFault::Churn(state), Fault::Churn(churn)) => {
                self.churn(number, churn, state);
            }
            (OngoingFault::Updates { nodes, number: change }, Fault::Update(update)) => {
                self.update(number, update, nodes, change);
            }
            (OngoingFault::Updates { nodes, number: change }, Fault::Write(write)) => {
                self.write(number, write, nodes, change);
            }
            _ => {}
        }
    }

    fn continue_at(&mut self, at: Time, fault: usize, next: OngoingFault) {
        self.ongoing.insert(fault, next);
        self.world.queue.push(at, Action::ContinueFault(fault));
    }

    pub(super) fn end_fault(&mut self, number: usize) {
        let Some(fault) = self.world.scenario.faults.get(number) else { return };
        let cause = Cause::Fault(number);
        let impaired = self.world.ground_truth.troubled_by(number);
        self.world.recorder.fault_ends(self.world.now, number, fault.kind(), &impaired);

        match fault {
            Fault::Partition(_) => {
                self.ongoing.remove(&number);
                self.set_sides(None, Some(number));
            }
            // The last of several freezes keeps its full length.
            Fault::Freeze(FreezeFault { frozen: Some(_), .. }) => {}
            Fault::Freeze(_) => {
                for node in self.world.ground_truth.trouble_ends(self.world.now, cause) {
                    self.thaw_for(number, node);
                }
            }
            Fault::Slow(_) => {
                for node in self.world.ground_truth.trouble_ends(self.world.now, cause) {
                    self.speed_up(number, node);
                }
            }
            Fault::Clock(_) => {
                if let Some(OngoingFault::Drift(nodes)) = self.ongoing.remove(&number) {
                    self.set_clocks(&nodes, 0);
                }
            }
            Fault::Churn(_) | Fault::Update(_) | Fault::Write(_) => {}
            _ => {
                self.world.network.remove(number);
                self.world.network.firewalls.remove(number);
                self.world.network.bottlenecks.remove(number);
                self.world.translations.remove(number);
                self.world.ground_truth.trouble_ends(self.world.now, cause);
            }
        }
    }

    fn begin_freeze(&mut self, fault: usize, freeze: &FreezeFault, nodes: Vec<usize>) -> bool {
        self.world.ground_truth.trouble_begins(self.world.now, Cause::Fault(fault), &nodes);
        let took_effect =
            self.apply_to(fault, &nodes, |sim, node| sim.freeze_for(fault, node, freeze));
        if let Some(frozen) = freeze.frozen {
            let next = OngoingFault::Freezes { nodes, frozen: true };
            self.continue_at(self.world.now + frozen, fault, next);
        }
        took_effect
    }

    /// The nodes of a repeated freeze continue, or freeze again.
    fn toggle_freeze(
        &mut self,
        fault: usize,
        freeze: &FreezeFault,
        nodes: Vec<usize>,
        frozen: bool,
    ) {
        if frozen {
            nodes.iter().for_each(|node| self.thaw_for(fault, *node));
            if self.world.now + freeze.open >= Time::ZERO + freeze.until {
                self.world.ground_truth.trouble_ends(self.world.now, Cause::Fault(fault));
                return;
            }
        } else {
            for node in &nodes {
                self.freeze_for(fault, *node, freeze);
            }
        }
        let lasts = if frozen { freeze.open } else { freeze.frozen.unwrap_or_default() };
        let next = OngoingFault::Freezes { nodes, frozen: !frozen };
        self.continue_at(self.world.now + lasts, fault, next);
    }

    /// Applies `act` to every chosen node. Returns whether it took effect on at least one.
    fn apply_to(
        &mut self,
        fault: usize,
        chosen: &[usize],
        mut act: impl FnMut(&mut Simulation, usize) -> bool,
    ) -> bool {
        let mut took_effect = false;
        let states = self.states_of(chosen);
        for (node, states) in chosen.iter().zip(&states) {
            if act(self, *node) {
                self.fault_log.struck(fault, Some(*node));
                self.count_states(fault, states);
                took_effect = true;
            }
        }
        took_effect
    }

    /// Adds a node, which joins through the seeds.
    pub(crate) fn add_and_start(&mut self) -> usize {
        let number = self.world.nodes.iter().filter(|node| !node.label.contains('#')).count();
        let label = format!("n{number}");
        let node = self.add_node(label.clone(), &label);
        self.start(node);
        node
    }

    /// Starts another process under the name of `node`, on a host of its own.
    fn start_namesake(&mut self, fault: usize, node: usize, snapshot: bool) -> bool {
        let name = self.world.nodes[node].name.to_string();
        let copies = self.world.nodes.iter().filter(|other| other.name.as_str() == name).count();
        let other = self.add_node(format!("{name}#{}", copies + 1), &name);
        if snapshot {
            self.world.nodes[other].resumes = self.world.nodes[node].life;
        }
        // One of the two is displaced, so a failure of either is not false.
        self.world.ground_truth.trouble_begins(self.world.now, Cause::Fault(fault), &[node, other]);
        self.start(other);
        true
    }

    /// The nodes that a fault names, and those that it picks at random.
    fn choose_for(&mut self, fault: &Fault, candidates: Candidates) -> Vec<usize> {
        let (labels, random) = fault.targets();
        self.choose(labels, random, candidates)
    }

    /// The nodes of these labels, and `random` more. The draws do not depend on which nodes run.
    fn choose(&mut self, labels: &[String], random: usize, candidates: Candidates) -> Vec<usize> {
        let mut chosen = named(labels, &self.labels());
        let mut order: Vec<usize> = (0..self.world.nodes.len()).collect();
        self.fault_rng.shuffle(&mut order);
        let named: BTreeSet<usize> = chosen.iter().copied().collect();
        let eligible = |node: &usize| {
            !named.contains(node)
                && (candidates == Candidates::All || self.world.nodes[*node].is_member())
        };
        chosen.extend(order.into_iter().filter(eligible).take(random));
        chosen
    }

    fn labels(&self) -> Vec<String> {
        self.world.nodes.iter().map(|node| node.label.clone()).collect()
    }
}

fn named(labels: &[String], all: &[String]) -> Vec<usize> {
    labels.iter().flat_map(|label| nodes_of(label, all)).collect()
}
