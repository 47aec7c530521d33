//! Counts what each fault has done. A fault without effect tests nothing.

use std::collections::{BTreeMap, BTreeSet};

use headcount_state::Time;

use crate::checkers::wording::{moment, plural};
use crate::checkers::{Finding, Text, text};
use crate::report::Met;
use crate::scenario::{ExtraFaultKind, Fault};
use crate::simulation::world::World;

#[derive(Debug, Default)]
pub(crate) struct FaultLog {
    faulted: BTreeSet<usize>,
    /// The number of each fault, with each node that it has struck.
    strikes: BTreeSet<(usize, usize)>,
    /// Why faults had no effect.
    ineffective: Vec<Text>,
    fired: u64,
    /// The restarted processes that no seed has let in, with the labels of their nodes.
    without_seed: BTreeMap<usize, String>,
    /// The nodes that each rolling deploy has skipped, by its number.
    skipped: BTreeMap<usize, Vec<usize>>,
    /// How often each fault affected a node, by its number.
    nodes_hit: BTreeMap<usize, u64>,
    met: Met,
    /// Messages and timers that each slow-process fault delayed, by its number.
    messages_slowed: BTreeMap<usize, u64>,
}

impl FaultLog {
    /// Nodes that any fault has affected.
    pub(crate) fn faulted(&self) -> &BTreeSet<usize> {
        &self.faulted
    }

    /// The nodes that the matching faults have affected.
    pub(crate) fn struck_by(&self, matches: impl Fn(usize) -> bool) -> BTreeSet<usize> {
        self.strikes.iter().filter(|(fault, _)| matches(*fault)).map(|(_, node)| *node).collect()
    }

    /// The states that nodes were in when faults affected them.
    pub(crate) fn met(&self) -> &Met {
        &self.met
    }

    pub(crate) fn awaits_seed(&mut self, process: usize, label: &str) {
        self.without_seed.insert(process, label.to_owned());
    }

    pub(crate) fn joined_through_seed(&mut self, process: usize) {
        self.without_seed.remove(&process);
    }

    pub(crate) fn deploy_skipped(&mut self, fault: usize, node: usize) {
        self.skipped.entry(fault).or_default().push(node);
    }

    pub(crate) fn took_effect(&mut self) {
        self.fired += 1;
    }

    pub(crate) fn had_no_effect(&mut self, why: impl Into<Text>) {
        self.ineffective.push(why.into());
    }

    /// A step of a fault struck this node, or none.
    pub(crate) fn struck(&mut self, fault: usize, node: Option<usize>) {
        self.faulted.extend(node);
        self.strikes.extend(node.map(|node| (fault, node)));
        self.count_hits(fault, u64::from(node.is_some()));
    }

    pub(crate) fn count_hits(&mut self, fault: usize, nodes: u64) {
        *self.nodes_hit.entry(fault).or_default() += nodes;
    }

    pub(crate) fn count_states(&mut self, kind: &'static str, states: &[&'static str]) {
        let met = self.met.entry(kind).or_default();
        states.iter().for_each(|state| *met.entry(state).or_default() += 1);
    }

    pub(crate) fn slowed(&mut self, fault: usize, messages: u64) {
        *self.messages_slowed.entry(fault).or_default() += messages;
    }

    /// Checks that every fault had an effect.
    pub(crate) fn check(&self, world: &World) -> Finding {
        let idle = self.idle_faults(world).into_iter().map(Text::from);
        let ineffective: Vec<Text> = self.ineffective.iter().cloned().chain(idle).collect();
        let pass = ineffective.is_empty();
        let mut detail = match pass {
            true => Text::from(format!("{} took effect", plural(self.fired, "fault"))),
            false => {
                text!("expected every fault to take effect, but ", Text::join(ineffective, "\n"))
            }
        };
        if let Some(first) = self.without_seed.values().next() {
            let more = BTreeSet::from_iter(self.without_seed.values()).len() - 1;
            let more = if more > 0 { format!(" and {more} more") } else { String::new() };
            detail += format!(
                "\n{first}{more} restarted without a working seed; raise start.seeds, or give the fault `memory = true`"
            );
        }
        for (number, nodes) in &self.skipped {
            let nodes = nodes.iter().filter_map(|node| world.nodes.get(*node));
            let labels = Vec::from_iter(nodes.map(|node| node.label.as_str())).join(", ");
            detail += format!(
                "\nfaults[{number}], a deploy, skipped nodes that were not running: {labels}"
            );
        }
        Finding::new("faults_struck", pass, detail)
    }

    /// Faults that are over and affected no message. An MTU is exempt: small datagrams are meant to
    /// stay below it.
    fn idle_faults(&self, world: &World) -> Vec<String> {
        let over = |fault: &Fault| {
            let end = fault.until().unwrap_or(world.scenario.duration);
            world.now >= Time::ZERO + end
        };
        let idle = |(number, fault): &(usize, &Fault)| {
            let judged = fault.affects_messages() && !matches!(fault, Fault::Mtu(_));
            judged && over(fault) && self.messages_hit(world, *number) == 0
        };
        let describe = |(number, fault): (usize, &Fault)| {
            let kind = fault.kind();
            let at = moment(Time::ZERO + fault.at());
            format!("faults[{number}], a {kind} from {at} on, did nothing to any message")
        };
        world.scenario.faults.iter().enumerate().filter(idle).map(describe).collect()
    }

    /// Adds how many nodes and messages every fault affected.
    pub(crate) fn add_metrics(&self, world: &World, metrics: &mut BTreeMap<String, f64>) {
        metrics.insert("faults_fired".to_owned(), self.fired as f64);
        for (number, fault) in world.scenario.faults.iter().enumerate() {
            let name = format!("fault_{number}_{}", fault.kind());
            if let Some(nodes) = self.nodes_hit.get(&number) {
                metrics.insert(format!("{name}_nodes"), *nodes as f64);
            }
            if fault.affects_messages() {
                metrics.insert(format!("{name}_messages"), self.messages_hit(world, number) as f64);
            }
            if fault.as_extra().is_some_and(|it| it.kind == ExtraFaultKind::Bandwidth) {
                let offered = world.network.bottlenecks.offered_to(number);
                metrics.insert(format!("{name}_bytes"), offered.bytes as f64);
            }
        }
    }

    fn messages_hit(&self, world: &World, fault: usize) -> u64 {
        world.network.affected_by(fault)
            + world.translations.translated_by(fault)
            + self.messages_slowed.get(&fault).copied().unwrap_or(0)
    }
}
