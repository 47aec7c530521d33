//! The ground truth: which processes ran when, and which faults affected them. Checkers compare
//! events with it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use headcount_state::{Instance, MemberId, Time};

use crate::network::{Scope, Sides};
use crate::util::id_map::IdMap;

/// One process. Every start of a node makes a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Process {
    pub(crate) node: usize,
    pub(crate) member: MemberId,
    pub(crate) instance: Instance,
    pub(crate) started: Time,
    /// When it stopped being a member: at its crash, or when it began to leave.
    pub(crate) ended: Option<(Time, Ending)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    Crashed,
    Left,
}

/// Why a node is in trouble.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cause {
    /// The fault of the scenario with this number.
    Fault(usize),
    /// A proxy refuses all traffic to the node.
    ClosedPorts,
    /// The process advertises an address that its host has lost.
    AddressChange,
    /// This node is in rejoin back-off. Each node is a cause of its own, because
    /// [`GroundTruth::trouble_ends`] applies to all nodes of a cause.
    BackOff(usize),
    /// An experiment has frozen the process, without a fault in the scenario.
    #[cfg(feature = "lab")]
    Freeze,
}

impl Cause {
    /// The number of the fault, if the cause is a fault of the scenario.
    pub(crate) fn fault(self) -> Option<usize> {
        match self {
            Cause::Fault(number) => Some(number),
            _ => None,
        }
    }
}

/// A time in which a fault affected one node.
#[derive(Clone, Copy, Debug)]
struct Trouble {
    node: usize,
    from: Time,
    to: Time,
}

/// A time in which the network was partitioned.
#[derive(Clone, Debug)]
struct Separation {
    sides: Sides,
    from: Time,
    to: Time,
}

/// A time in which links were cut.
#[derive(Clone, Debug)]
struct Cut {
    links: Scope,
    from: Time,
    to: Time,
}

/// The worst that a fault has done to a slow process so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Slowdown {
    /// From the arrival of a message to the end of its processing.
    pub(crate) wait: Duration,
    pub(crate) timer_delay: Duration,
    /// A datagram has found the queue full.
    pub(crate) has_overrun: bool,
}

/// Everything that was done to the cluster.
#[derive(Debug, Default)]
pub(crate) struct GroundTruth {
    processes: Vec<Process>,
    by_instance: IdMap,
    /// Instances of more than one process: they resumed from one snapshot.
    shared: BTreeSet<Instance>,
    troubles: BTreeMap<Cause, Vec<Trouble>>,
    separations: Vec<Separation>,
    /// By the number of the fault.
    cuts: BTreeMap<usize, Cut>,
    /// By the number of the fault, and the node.
    slowdowns: BTreeMap<(usize, usize), Slowdown>,
    /// When links with a limited rate were overloaded. The current time lasts to [`Time::MAX`].
    overloads: Vec<(Time, Time)>,
    last_change: Time,
    changes: u64,
}

impl GroundTruth {
    /// Adds a process and returns its number.
    pub(crate) fn started(
        &mut self,
        at: Time,
        node: usize,
        member: MemberId,
        instance: Instance,
    ) -> usize {
        let number = self.processes.len();
        if self.number(instance).is_some() {
            self.shared.insert(instance);
        }
        self.processes.push(Process { node, member, instance, started: at, ended: None });
        self.by_instance.set(instance.as_u64(), number);
        self.changed(at);
        number
    }

    /// A process took another instance.
    pub(crate) fn instance_changed(&mut self, process: usize, instance: Instance) {
        if let Some(process) = self.processes.get_mut(process) {
            process.instance = instance;
        }
        self.by_instance.set(instance.as_u64(), process);
        self.changes += 1;
    }

    /// Ends a process. Only its first ending counts.
    pub(crate) fn ended(&mut self, at: Time, process: usize, ending: Ending) {
        if let Some(process) = self.processes.get_mut(process)
            && process.ended.is_none()
        {
            process.ended = Some((at, ending));
        }
        self.changed(at);
    }

    /// A cause begins to affect these nodes.
    pub(crate) fn trouble_begins(&mut self, at: Time, cause: Cause, nodes: &[usize]) {
        let begin = |node: &usize| Trouble { node: *node, from: at, to: Time::MAX };
        self.troubles.entry(cause).or_default().extend(nodes.iter().map(begin));
        self.changed(at);
    }

    /// A fault cuts these links, until [`GroundTruth::trouble_ends`].
    pub(crate) fn cut_begins(&mut self, at: Time, fault: usize, links: Scope) {
        self.cuts.insert(fault, Cut { links, from: at, to: Time::MAX });
    }

    /// Whether either direction between two nodes was cut at any time in `from..=to`.
    pub(crate) fn was_cut(&self, a: usize, b: usize, from: Time, to: Time) -> bool {
        let mut during = self.cuts.values().filter(|cut| cut.from <= to && cut.to >= from);
        during.any(|cut| cut.links.covers(a, b) || cut.links.covers(b, a))
    }

    pub(crate) fn slowdown(&self, fault: usize, node: usize) -> Slowdown {
        self.slowdowns.get(&(fault, node)).copied().unwrap_or_default()
    }

    pub(crate) fn set_slowdown(&mut self, fault: usize, node: usize, slowdown: Slowdown) {
        self.slowdowns.insert((fault, node), slowdown);
    }

    /// A proxy refuses everything for a node in this time.
    pub(crate) fn ports_close(&mut self, node: usize, from: Time, to: Time) {
        self.troubles.entry(Cause::ClosedPorts).or_default().push(Trouble { node, from, to });
        self.changed(from);
    }

    /// Whether the node's ports were closed at any time from `since` on.
    pub(crate) fn had_closed_ports(&self, node: usize, since: Time) -> bool {
        self.troubles
            .get(&Cause::ClosedPorts)
            .into_iter()
            .flatten()
            .any(|it| it.node == node && it.to >= since)
    }

    /// Nothing listens at the address that a node advertises in this time, so the node looks dead.
    pub(crate) fn address_lost(&mut self, node: usize, from: Time, to: Time) {
        self.troubles.entry(Cause::AddressChange).or_default().push(Trouble { node, from, to });
        self.changed(from);
    }

    /// A cause ends. Returns the nodes that it affected.
    pub(crate) fn trouble_ends(&mut self, at: Time, cause: Cause) -> Vec<usize> {
        self.changed(at);
        if let Some(cut) = cause.fault().and_then(|fault| self.cuts.get_mut(&fault)) {
            cut.to = at;
        }
        let troubles = self.troubles.entry(cause).or_default();
        for trouble in troubles.iter_mut() {
            trouble.to = at;
        }
        troubles.iter().map(|trouble| trouble.node).collect()
    }

    #[cfg(feature = "lab")]
    /// A cause ends for one of its nodes.
    pub(crate) fn trouble_ends_of(&mut self, at: Time, cause: Cause, node: usize) {
        self.changed(at);
        let troubles = self.troubles.entry(cause).or_default().iter_mut();
        for trouble in troubles.filter(|trouble| trouble.node == node && trouble.to == Time::MAX) {
            trouble.to = at;
        }
    }

    #[cfg(feature = "lab")]
    /// When a cause affected this node. Times that have not ended last to [`Time::MAX`].
    pub(crate) fn troubles_of(
        &self,
        cause: Cause,
        node: usize,
    ) -> impl Iterator<Item = (Time, Time)> {
        let troubles = self.troubles.get(&cause).into_iter().flatten();
        troubles.filter(move |trouble| trouble.node == node).map(|t| (t.from, t.to))
    }

    /// The nodes that a fault affects or has affected.
    pub(crate) fn troubled_by(&self, fault: usize) -> Vec<usize> {
        let troubles = self.troubles.get(&Cause::Fault(fault));
        troubles.into_iter().flatten().map(|trouble| trouble.node).collect()
    }

    pub(crate) fn separated(&mut self, at: Time, sides: Option<Sides>) {
        if let Some(before) = self.separations.last_mut()
            && before.to == Time::MAX
        {
            before.to = at;
        }
        let begun = sides.map(|sides| Separation { sides, from: at, to: Time::MAX });
        self.separations.extend(begun);
        self.changed(at);
    }

    /// Whether the network is partitioned now.
    pub(crate) fn is_partitioned(&self) -> bool {
        self.separations.last().is_some_and(|separation| separation.to == Time::MAX)
    }

    pub(crate) fn changed(&mut self, at: Time) {
        self.last_change = at;
        self.changes += 1;
    }

    /// Number of changes to the cluster. While it stays the same, so does the rest of the ground
    /// truth.
    pub(crate) fn changes(&self) -> u64 {
        self.changes
    }

    /// The changes after this time were negligible, so the time to converge or calm down still
    /// counts from it.
    pub(crate) fn ignore_changes_after(&mut self, at: Time) {
        self.last_change = at;
    }

    pub(crate) fn last_change(&self) -> Time {
        self.last_change
    }

    pub(crate) fn processes(&self) -> &[Process] {
        &self.processes
    }

    pub(crate) fn process(&self, number: usize) -> Option<&Process> {
        self.processes.get(number)
    }

    pub(crate) fn instance(&self, instance: Instance) -> Option<&Process> {
        self.processes.get(self.number(instance)?)
    }

    /// The only process that ever had an instance.
    pub(crate) fn only_process(&self, instance: Instance) -> Option<usize> {
        self.number(instance).filter(|_| !self.shared.contains(&instance))
    }

    pub(crate) fn number(&self, instance: Instance) -> Option<usize> {
        self.by_instance.get(instance.as_u64())
    }

    /// Whether a fault affected `node` itself at any time in `from..=to`.
    pub(crate) fn troubled(&self, node: usize, from: Time, to: Time) -> bool {
        self.troubles(node, from, to).next().is_some()
    }

    /// The faults that affected `node` in `from..=to`: the cause, start and end of each.
    pub(crate) fn troubles(
        &self,
        node: usize,
        from: Time,
        to: Time,
    ) -> impl Iterator<Item = (Cause, Time, Time)> {
        self.troubles.iter().flat_map(move |(cause, all)| {
            let during = all.iter().filter(move |t| t.node == node && t.from <= to && t.to >= from);
            during.map(|trouble| (*cause, trouble.from, trouble.to))
        })
    }

    /// The nodes that one fault affected during all of `from..=to`.
    pub(crate) fn troubled_throughout(&self, from: Time, to: Time) -> impl Iterator<Item = usize> {
        let troubles = self.troubles.values().flatten();
        troubles.filter(move |t| t.from <= from && t.to >= to).map(|trouble| trouble.node)
    }

    /// Whether one partition lasted during all of `from..=to`.
    pub(crate) fn partitioned_throughout(&self, from: Time, to: Time) -> bool {
        self.separations.iter().any(|s| s.from <= from && s.to >= to)
    }

    /// Records whether any link with a limited rate is overloaded now.
    pub(crate) fn set_overloaded(&mut self, at: Time, is_overloaded: bool) {
        match self.overloads.last_mut().filter(|(_, ends)| *ends == Time::MAX) {
            Some((_, ends)) if !is_overloaded => *ends = at,
            None if is_overloaded => self.overloads.push((at, Time::MAX)),
            _ => {}
        }
    }

    pub(crate) fn had_overloaded_link(&self, from: Time, to: Time) -> bool {
        self.overloads.iter().any(|(begins, ends)| *begins <= to && *ends >= from)
    }

    /// Whether there was a partition at any time in `from..=to`.
    pub(crate) fn had_partition(&self, from: Time, to: Time) -> bool {
        self.separations.iter().any(|s| s.from <= to && s.to >= from)
    }

    /// Whether a partition separated `a` and `b` at any time in `from..=to`.
    pub(crate) fn apart(&self, a: usize, b: usize, from: Time, to: Time) -> bool {
        let during = self.separations.iter().filter(|s| s.from <= to && s.to >= from);
        during.into_iter().any(|s| s.sides.separate(a, b))
    }
}

#[cfg(test)]
pub(crate) mod fixture {
    use super::*;
    use headcount_state::Life;

    pub(crate) fn at(secs: u64) -> Time {
        Time::from_millis(secs * 1_000)
    }

    pub(crate) fn instance(number: usize) -> Instance {
        Instance::from_u64(number as u64 + 1).unwrap()
    }

    pub(crate) fn member(number: usize) -> MemberId {
        MemberId::of(&format!("n{number}"))
    }

    pub(crate) fn life(number: usize) -> Life {
        Life { generation: 100, instance: instance(number) }
    }

    /// Nodes that started at 0. Their process numbers equal their node numbers.
    pub(crate) fn cluster(nodes: usize) -> GroundTruth {
        let mut truth = GroundTruth::default();
        for node in 0..nodes {
            truth.started(Time::ZERO, node, member(node), instance(node));
        }
        truth
    }
}

#[cfg(test)]
mod tests {
    use super::fixture::{at, cluster, instance};
    use super::*;

    #[test]
    fn a_process_ends_once() {
        let mut truth = cluster(2);
        truth.ended(at(5), 1, Ending::Left);
        truth.ended(at(9), 1, Ending::Crashed);
        assert_eq!(truth.instance(instance(1)).unwrap().ended, Some((at(5), Ending::Left)));
        assert_eq!(truth.last_change(), at(9));
    }

    #[test]
    fn troubles_and_partitions_begin_and_end() {
        let mut truth = cluster(4);
        truth.trouble_begins(at(10), Cause::Fault(1), &[2]);
        truth.separated(at(10), Some(Sides::new(&[vec![0, 1]])));
        truth.separated(at(20), None);
        truth.trouble_ends(at(20), Cause::Fault(1));
        for (from, to, hit) in [(1, 9, false), (1, 10, true), (15, 16, true), (21, 30, false)] {
            assert_eq!(truth.troubled(2, at(from), at(to)), hit, "{from} to {to}");
            assert_eq!(truth.apart(0, 2, at(from), at(to)), hit, "{from} to {to}");
        }
        assert!(!truth.troubled(1, at(15), at(15)));
        assert!(!truth.apart(0, 1, at(15), at(15)));
        assert!(!truth.apart(2, 3, at(15), at(15)));
    }
}
