//! Faults of the network: partitions, cuts, and links that lose, delay or refuse.

use headcount_state::Time;

use super::{Candidates, OngoingFault, Simulation, named};
use crate::ground_truth::Cause;
use crate::network::{Bursts, Effect, Latency, Rule, Scope, Sides};
use crate::scenario::{Direction, Fault, PartitionFault, Protocol, StreamTrouble};

impl Simulation {
    /// Returns whether the fault took effect.
    pub(super) fn begin_link_fault(&mut self, number: usize, fault: &Fault) -> bool {
        let (direction, effect) = match fault {
            Fault::Partition(partition) => return self.begin_partition(number, partition),
            Fault::Cut { from, to, .. } => return self.cut(number, from.as_deref(), to.as_deref()),
            Fault::Loss(f) => (f.direction, Effect::Loss(f.rate)),
            Fault::Gilbert(f) => {
                let bursts = Bursts::new(f.enter, f.leave, f.loss_good, f.loss_bad);
                (f.direction, Effect::Bursts(bursts))
            }
            Fault::Duplicate(f) => (f.direction, Effect::Duplicate(f.rate)),
            Fault::Corrupt(f) => (f.direction, Effect::Corrupt(f.rate)),
            Fault::Mtu(f) => (f.direction, Effect::Mtu(f.bytes)),
            Fault::Block(f) => {
                let effect = match f.protocol {
                    Protocol::Udp => Effect::BlockDatagrams,
                    Protocol::Tcp => Effect::BlockStreams,
                };
                (f.direction, effect)
            }
            Fault::Delay(delay) => {
                let chosen = self.choose_for(fault, Candidates::Running);
                let scope = Scope::Around(chosen.clone());
                let effect = Effect::Latency(Latency::Constant(delay.by));
                return self.add_rules(number, &chosen, vec![Rule { scope, effect }]);
            }
            Fault::Latency(f) => (f.direction, Effect::Latency(f.latency)),
            Fault::Reorder(f) => {
                let effect = Effect::Reorder { rate: f.rate, by: f.by };
                (f.direction, effect)
            }
            Fault::Streams(f) => {
                let effect = match f.how {
                    StreamTrouble::Stall => Effect::StallStreams,
                    StreamTrouble::Cut => Effect::CutStreams,
                    StreamTrouble::Refuse => Effect::RefuseStreams,
                };
                (f.direction, effect)
            }
            _ => return false,
        };
        self.impair_nodes(number, fault, direction, effect)
    }

    /// The nodes that `from` and `to` name, and the links between them.
    pub(super) fn links_between(
        &self,
        from: Option<&[String]>,
        to: Option<&[String]>,
    ) -> (Vec<usize>, Scope) {
        let labels = self.labels();
        let nodes = |side: Option<&[String]>| side.map(|s| named(s, &labels));
        let (from, to) = (nodes(from), nodes(to));
        let chosen: Vec<usize> = [&from, &to].into_iter().flatten().flatten().copied().collect();
        let scope = match (from, to) {
            (Some(from), Some(to)) => Scope::Between(from, to),
            (Some(from), None) => Scope::OutOf(from),
            (None, Some(to)) => Scope::Into(to),
            (None, None) => Scope::All,
        };
        (chosen, scope)
    }

    fn cut(&mut self, number: usize, from: Option<&[String]>, to: Option<&[String]>) -> bool {
        let (chosen, scope) = self.links_between(from, to);
        self.world.ground_truth.cut_begins(self.world.now, number, scope.clone());
        self.add_rules(number, &chosen, vec![Rule { scope, effect: Effect::Cut }])
    }

    fn begin_partition(&mut self, fault: usize, partition: &PartitionFault) -> bool {
        let labels = self.labels();
        let mut sides: Vec<Vec<usize>> =
            partition.sides.iter().map(|side| named(side, &labels)).collect();
        if partition.random > 0 {
            sides.push(self.choose(&[], partition.random, Candidates::Running));
        }
        let separates = sides.iter().any(|side| !side.is_empty());
        let named: Vec<usize> = sides.iter().flatten().copied().collect();
        let states = self.states_of(&named);
        states.iter().for_each(|states| self.count_states(fault, states));
        let sides = Sides::new(&sides);
        self.set_sides(Some(sides.clone()), Some(fault));
        if let Some(cut) = partition.cut {
            let next = OngoingFault::Partition { sides, parted: true };
            self.continue_at(self.world.now + cut, fault, next);
        }
        separates
    }

    /// A partition that flaps heals or returns.
    pub(super) fn toggle_partition(
        &mut self,
        fault: usize,
        partition: &PartitionFault,
        sides: Sides,
        parted: bool,
    ) {
        let Some(cut) = partition.cut else { return };
        let next = self.world.now + if parted { partition.open } else { cut };
        self.set_sides((!parted).then(|| sides.clone()), Some(fault));
        if partition.until.is_none_or(|until| next < Time::ZERO + until) {
            let step = OngoingFault::Partition { sides, parted: !parted };
            self.continue_at(next, fault, step);
        }
    }

    /// Applies `effect` to the links of nodes; to all links if no node is named or picked.
    fn impair_nodes(
        &mut self,
        number: usize,
        fault: &Fault,
        direction: Direction,
        effect: Effect,
    ) -> bool {
        let chosen = self.choose_for(fault, Candidates::Running);
        let all = fault.targets() == (&[], 0);
        let (into, out_of) = (Scope::Into(chosen.clone()), Scope::OutOf(chosen.clone()));
        let scopes = match direction {
            _ if all => vec![Scope::All],
            Direction::In => vec![into],
            Direction::Out => vec![out_of],
            Direction::Both => vec![into, out_of],
        };
        let rule = |scope| Rule { scope, effect: effect.clone() };
        self.add_rules(number, &chosen, scopes.into_iter().map(rule).collect()) || all
    }

    /// Adds network rules that single out `nodes`, until the fault ends.
    pub(super) fn add_rules(&mut self, fault: usize, nodes: &[usize], rules: Vec<Rule>) -> bool {
        let took_effect = self.apply_to(fault, nodes, |_, _| true);
        self.world.ground_truth.trouble_begins(self.world.now, Cause::Fault(fault), nodes);
        (0..).zip(rules).for_each(|(key, rule)| self.world.network.add((fault, key), rule));
        took_effect
    }
}
