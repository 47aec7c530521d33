//! Counts reports about healthy and faulty nodes while a simulation runs.

use std::collections::{BTreeMap, BTreeSet};

use headcount_state::Time;
use headcount_wire::{Body, ClusterId, DatagramMessage};

use super::roles::Roles;
use super::sample::Aggregate;
use super::{Incident, Sample};
use crate::ground_truth::GroundTruth;
use crate::record::{EventKind, ObservedEvent};

/// Faulty nodes should be out of all views after this time, in seconds.
const SOON_S: f64 = 30.0;

/// Everything counted since `begins`.
#[derive(Debug)]
pub(crate) struct DetectionCounter {
    begins: Time,
    roles: Roles,
    nodes: usize,
    false_positives: u64,
    at_healthy: u64,
    healthy_failed: BTreeSet<usize>,
    /// Failures of nodes on the other side of a partition, reported after it healed.
    late: u64,
    victims: BTreeMap<usize, Victim>,
    /// Reports of each observer that a faulty node failed or recovered.
    transitions: Vec<u64>,
    /// Faulty nodes that any node reported as failed.
    failed_by_any: BTreeSet<usize>,
    /// For each crash: when it happened, and when the node was first pinged.
    crashes: Vec<(Time, Option<Time>)>,
    /// Crashes after which the node was not pinged yet, by node.
    unpinged: BTreeMap<usize, usize>,
}

/// Reports of observers about one faulty node.
#[derive(Debug, Default)]
struct Victim {
    first: Option<Time>,
    full: Option<Time>,
    /// By observer: whether it sees the node as failed.
    failed_at: Vec<bool>,
    failed_count: usize,
}

impl Victim {
    /// Sets whether `observer` sees it as failed. `watching` is the number of observers.
    fn set_failed(&mut self, failed: bool, at: Time, observer: usize, watching: usize) {
        if self.failed_at.len() <= observer {
            self.failed_at.resize(observer + 1, false);
        }
        let before = std::mem::replace(&mut self.failed_at[observer], failed);
        self.failed_count += usize::from(failed && !before);
        self.failed_count -= usize::from(!failed && before);
        if failed {
            self.first.get_or_insert(at);
            if self.failed_count >= watching {
                self.full.get_or_insert(at);
            }
        }
    }
}

impl DetectionCounter {
    /// Counts from `begins` on, for a cluster of `nodes` nodes.
    pub(crate) fn new(begins: Time, roles: Roles, nodes: usize) -> DetectionCounter {
        DetectionCounter {
            begins,
            roles,
            nodes,
            false_positives: 0,
            at_healthy: 0,
            healthy_failed: BTreeSet::new(),
            late: 0,
            victims: BTreeMap::new(),
            transitions: vec![0; nodes],
            failed_by_any: BTreeSet::new(),
            crashes: Vec::new(),
            unpinged: BTreeMap::new(),
        }
    }

    pub(super) fn false_positives(&self) -> u64 {
        self.false_positives
    }

    /// Adds an event. `faulted` are the nodes that faults have affected so far.
    pub(crate) fn observe(
        &mut self,
        truth: &GroundTruth,
        faulted: &BTreeSet<usize>,
        event: &ObservedEvent,
    ) {
        let ObservedEvent { at, observer, kind, .. } = *event;
        let process = event.life.and_then(|life| truth.instance(life.instance));
        let Some(subject) = process.filter(|_| at >= self.begins) else { return };
        let node = subject.node;
        let dead = subject.ended.is_some();

        let failed = match kind {
            EventKind::Failed => true,
            EventKind::Recovered | EventKind::Joined | EventKind::Restarted => false,
            _ => return,
        };

        let watches = self.roles.watches(observer, faulted);
        if dead || self.roles.is_faulty(node, faulted) {
            if failed {
                self.failed_by_any.insert(node);
            }
            if watches {
                let watching = self.roles.watching(self.nodes, faulted.len());
                self.victims.entry(node).or_default().set_failed(failed, at, observer, watching);
                self.transitions[observer] += 1;
            }
        } else if failed && truth.apart(observer, node, Time::ZERO, at) {
            self.late += u64::from(!truth.apart(observer, node, at, at));
        } else if failed {
            self.false_positives += 1;
            self.at_healthy += u64::from(watches);
            self.healthy_failed.insert(node);
        }
    }

    pub(crate) fn crashed(&mut self, at: Time, node: usize) {
        self.unpinged.insert(node, self.crashes.len());
        self.crashes.push((at, None));
    }

    pub(crate) fn sent(&mut self, at: Time, to: usize, bytes: &[u8], cluster: ClusterId) {
        let Some(crash) = self.unpinged.get(&to).copied() else { return };
        let body = DatagramMessage::decode(cluster, bytes, None).map(|datagram| datagram.body);
        if matches!(body, Ok(Body::Ping { .. })) {
            self.unpinged.remove(&to);
            self.crashes[crash].1 = Some(at);
        }
    }

    /// Adds the results to a sample. Faults have affected `faulted` nodes.
    pub(super) fn fill_sample(&self, kind: Incident, faulted: usize, sample: &mut Sample) {
        let faulty = self.roles.faulty_count(faulted);
        let after = |moment: Time| moment.since(self.begins).as_secs_f64();
        let victims = || self.victims.values();

        sample.false_positives = self.false_positives;
        sample.false_positives_at_healthy = self.at_healthy;
        sample.healthy_failed = self.healthy_failed.len() as u64;
        sample.victims = faulty;
        sample.first_s = victims().filter_map(|victim| victim.first).map(after).collect();
        sample.full_s = victims().filter_map(|victim| victim.full).map(after).collect();

        let each = faulty.max(1) as f64;
        if matches!(kind, Incident::GrayIn(_) | Incident::GrayOut(_)) {
            let soon = sample.full_s.iter().filter(|seconds| **seconds <= SOON_S).count();
            let watching = self.roles.watching(self.nodes, faulted);
            let at_end = victims().filter(|victim| victim.failed_count >= watching).count();
            sample.add_measure("out_30s_share", Aggregate::Mean, soon as f64 / each);
            sample.add_measure("out_at_end_share", Aggregate::Mean, at_end as f64 / each);
        }

        if kind.has_transitions() {
            let watching = self.roles.watching(self.nodes, faulted).max(1);
            let mut reports: Vec<u64> = self.transitions.clone();
            reports.sort_unstable();
            // Nodes that are not observers have zeros, which come first.
            let reports = &reports[self.nodes - watching..];
            let (sum, most) = (reports.iter().sum::<u64>(), reports.last().copied());
            sample.add_measure("transitions", Aggregate::Mean, sum as f64 / each / watching as f64);
            sample.add_measure(
                "transitions_median",
                Aggregate::Mean,
                reports[watching / 2] as f64 / each,
            );
            sample.add_measure(
                "transitions_most",
                Aggregate::Most,
                most.map(|most| most as f64 / each),
            );
        }

        if let Incident::FirstProbe(_) = kind {
            let period = self.crashes.iter().map(|(crashed_at, pinged)| {
                pinged.map(|pinged| pinged.since(*crashed_at).as_secs_f64())
            });
            let waits: Vec<Option<f64>> = period.collect();
            sample.add_measure("crashes", Aggregate::Sum, waits.len() as f64);
            sample.add_measures("first_ping_mean_t", Aggregate::Mean, waits.clone());
            sample.add_measures("first_ping_p99_t", Aggregate::P99, waits);
        }

        if let Incident::Pause(_) = kind {
            sample.add_measure("tries", Aggregate::Sum, faulty as f64);
            sample.add_measure("failed", Aggregate::Sum, self.failed_by_any.len() as f64);
        }
        if kind.splits() {
            sample.add_measure("other_side_late_per_run", Aggregate::Mean, self.late as f64);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ground_truth::Ending;
    use crate::ground_truth::fixture::{at, cluster};
    use crate::network::Sides;
    use crate::record::observed_event::fixture::event;

    /// Four nodes, of which node 3 is faulty.
    fn reports(truth: &GroundTruth, events: &[ObservedEvent]) -> (DetectionCounter, Sample) {
        let mut counter = DetectionCounter::new(at(10), Roles::default(), 4);
        let faulted = BTreeSet::from([3]);
        events.iter().for_each(|event| counter.observe(truth, &faulted, event));
        let mut sample = Sample::default();
        counter.fill_sample(Incident::GrayIn(1), 1, &mut sample);
        (counter, sample)
    }

    #[test]
    fn false_positives_at_healthy_nodes_are_counted_apart() {
        let failed = |observer, subject| event(20, observer, EventKind::Failed, subject);
        let seen = [failed(3, 0), failed(3, 1), failed(2, 1), failed(2, 3)];
        let (_, sample) = reports(&cluster(4), &seen);
        assert_eq!((sample.false_positives, sample.false_positives_at_healthy), (3, 1));
        assert_eq!(sample.healthy_failed, 2);
        let early = event(9, 2, EventKind::Failed, 1);
        assert_eq!(reports(&cluster(4), &[early]).1.false_positives, 0);
    }

    #[test]
    fn detection_is_complete_when_all_healthy_nodes_report_the_failure() {
        let mut truth = cluster(4);
        truth.ended(at(12), 3, Ending::Crashed);
        let report = |secs, observer, kind| event(secs, observer, kind, 3);
        let (failed, back) = (EventKind::Failed, EventKind::Recovered);
        let some = [
            report(15, 0, failed),
            report(16, 1, failed),
            report(17, 1, back),
            report(18, 2, failed),
        ];
        let (counter, sample) = reports(&truth, &some);
        assert_eq!((sample.first_s, sample.full_s), (vec![5.0], vec![]));
        assert_eq!(counter.transitions, [1, 2, 1, 0]);
        let (_, sample) = reports(&truth, &[&some[..], &[report(19, 1, failed)]].concat());
        assert_eq!(sample.full_s, [9.0]);
    }

    #[test]
    fn failures_across_a_cut_are_not_false_and_count_as_late_after_it() {
        let mut truth = cluster(4);
        truth.separated(at(10), Some(Sides::new(&[vec![0, 1]])));
        truth.separated(at(20), None);
        let across = |secs| event(secs, 0, EventKind::Failed, 2);
        let (counter, sample) = reports(&truth, &[across(15), across(25)]);
        assert_eq!((sample.false_positives, counter.late), (0, 1));
        let own_side = event(25, 0, EventKind::Failed, 1);
        assert_eq!(reports(&truth, &[own_side]).1.false_positives, 1);
    }

    #[test]
    fn only_pings_to_a_crashed_node_count_as_its_first_ping() {
        let (mut counter, _) = reports(&cluster(4), &[]);
        counter.crashed(at(12), 3);
        counter.sent(at(13), 3, b"no datagram", ClusterId::of("simulation"));
        counter.sent(at(13), 2, b"", ClusterId::of("simulation"));
        assert_eq!(counter.crashes, [(at(12), None)]);
    }
}
