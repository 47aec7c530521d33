//! Checks that at most one side of a partition has a majority, and that every node that should have
//! a majority has it.
//!
//! A side is a set of processes that could have exchanged messages, directly or in a chain, within
//! the last detection time and 2 s. It consists of processes, not nodes: a process that restarts on
//! the other side of a cut does not join the two sides. So every cut counts as soon as it is that
//! old, whatever was cut and healed before. A cut that flaps separates only nodes that it keeps
//! apart all the time.

use std::time::Duration;

use headcount_state::Time;
use headcount_swim::{Config, Electorate};

use crate::checkers::link_history::{LinkHistories, LinkState};
use crate::checkers::{Finding, Metrics, NodeId, Violations, text};

/// After a cut, majorities are gained and lost within the detection time and this margin.
const MARGIN: Duration = Duration::from_secs(2);

/// A running node at one moment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct VoterSample {
    pub(crate) node: usize,
    pub(crate) votes: bool,
    pub(crate) started: Time,
    /// It is frozen or slow, or its clock drifts.
    pub(crate) impaired: bool,
    pub(crate) member: bool,
    pub(crate) majority: bool,
}

#[derive(Clone, Copy, Debug)]
struct Process {
    node: usize,
    started: Time,
    /// When it was found to have ended; [`Time::MAX`] until then.
    ended: Time,
}

#[derive(Debug)]
pub(crate) struct Quorums {
    window: Duration,
    /// Processes older than this have a vote, and all nodes that they reach know them.
    mature_after: Duration,
    size: usize,
    /// Whether the electorate is an expected size. With more nodes than that, no majority is due.
    expected: bool,
    links: LinkHistories,
    /// Processes that ran within the window.
    processes: Vec<Process>,
    /// When each node was last impaired, by node.
    impaired: Vec<Option<Time>>,
    /// When each node was last seen not to be a member. Its peers may not know it yet, or know only
    /// its old address.
    not_member: Vec<Option<Time>>,
    partitioned: u64,
    majorities: u64,
    due: u64,
    due_despite_faults: u64,
    two_sides: Violations,
    missing: Violations,
}

impl Quorums {
    /// `None` if no majority is asserted.
    pub(crate) fn new(config: &Config) -> Option<Quorums> {
        let (size, expected) = match &config.electorate {
            Electorate::Learned => return None,
            Electorate::Voters(names) => (names.len(), false),
            Electorate::ExpectedSize(size) => (*size, true),
        };
        let window = config.detection_time + MARGIN;
        Some(Quorums {
            window,
            mature_after: config.detection_time + window,
            size,
            expected,
            links: LinkHistories::default(),
            processes: Vec::new(),
            impaired: Vec::new(),
            not_member: Vec::new(),
            partitioned: 0,
            majorities: 0,
            due: 0,
            due_despite_faults: 0,
            two_sides: Violations::default(),
            missing: Violations::default(),
        })
    }

    /// Notes the current state of all links between `nodes` nodes.
    pub(crate) fn links_changed(
        &mut self,
        now: Time,
        nodes: usize,
        link: impl Fn(usize, usize) -> LinkState,
    ) {
        self.links.changed(now, nodes, link);
        self.impaired.resize(nodes.max(self.impaired.len()), None);
        self.not_member.resize(self.impaired.len(), None);
    }

    pub(crate) fn sampled(&mut self, now: Time, samples: &[VoterSample]) {
        for sample in samples {
            if sample.impaired {
                self.impaired[sample.node] = Some(now);
            }
            if !sample.member {
                self.not_member[sample.node] = Some(now);
            }
        }
        self.follow_processes(now, samples);
        self.majorities += samples.iter().filter(|sample| sample.majority).count() as u64;
        self.check_sides(now, samples);
        if !self.expected || self.impaired.len() <= self.size {
            self.check_due_majorities(now, samples);
        }
    }

    fn follow_processes(&mut self, now: Time, samples: &[VoterSample]) {
        let window = self.window;
        self.processes.retain(|process| process.ended + window >= now);
        for process in self.processes.iter_mut().filter(|process| process.ended == Time::MAX) {
            let sample = samples.iter().find(|sample| sample.node == process.node);
            let next = sample.map_or(now, |sample| sample.started);
            if next != process.started {
                process.ended = next;
            }
        }
        for sample in samples {
            let known =
                |process: &Process| process.node == sample.node && process.ended == Time::MAX;
            if !self.processes.iter().any(known) {
                let node = sample.node;
                let started = sample.started;
                self.processes.push(Process { node, started, ended: Time::MAX });
            }
        }
    }

    fn check_sides(&mut self, now: Time, samples: &[VoterSample]) {
        let sides = self.sides(now);
        let side = |node: usize| {
            let runs = |process: &Process| process.node == node && process.ended == Time::MAX;
            self.processes.iter().position(runs).map(|place| sides[place])
        };
        let first_side = samples.first().map(|sample| side(sample.node));
        let partitioned = samples.iter().any(|sample| Some(side(sample.node)) != first_side);
        self.partitioned += u64::from(partitioned);
        let mut majorities = samples.iter().filter(|sample| sample.majority);
        let Some(first) = majorities.next() else { return };
        if let Some(other) = majorities.find(|sample| side(sample.node) != side(first.node)) {
            let (a, b) = (first.node, other.node);
            self.two_sides
                .add(|| format!("at {now}, nodes {a} and {b}, apart, both have a majority"));
        }
    }

    /// The side of each process, by index: the smallest index on that side.
    fn sides(&self, now: Time) -> Vec<usize> {
        let all = &self.processes;
        let begin = now - self.window;
        let mut sides: Vec<usize> = (0..all.len()).collect();
        let mut reached = vec![false; all.len()];
        for start in 0..all.len() {
            let mut waiting = vec![start];
            while let Some(place) = waiting.pop() {
                if std::mem::replace(&mut reached[place], true) {
                    continue;
                }
                sides[place] = start;
                let one = all[place];
                let joined = |other: &usize| {
                    let other = all[*other];
                    let from = begin.max(one.started).max(other.started);
                    let until = now.min(one.ended).min(other.ended);
                    let met = one.node != other.node && from <= until;
                    met && self.links.joined(from, until, one.node, other.node)
                };
                waiting.extend((0..all.len()).filter(|other| !reached[*other]).filter(joined));
            }
        }
        sides
    }

    fn check_due_majorities(&mut self, now: Time, samples: &[VoterSample]) {
        let recently = |at: Option<Time>| at.is_some_and(|at| at + self.window > now);
        let healthy = |sample: &&VoterSample| {
            !recently(self.impaired[sample.node])
                && sample.member
                && sample.started + self.mature_after <= now
        };
        let healthy: Vec<VoterSample> = samples.iter().filter(healthy).copied().collect();
        let faults = healthy.len() < samples.len();

        for sample in &healthy {
            let reaches = |other: &&VoterSample| {
                let sound = self.links.sound(now, self.window, sample.node, other.node);
                other.node == sample.node || (sound && !recently(self.not_member[other.node]))
            };
            let reached: Vec<&VoterSample> = healthy.iter().filter(reaches).collect();
            let votes = reached.iter().filter(|other| other.votes).count();
            if votes * 2 <= self.size {
                continue;
            }

            self.due += 1;
            self.due_despite_faults += u64::from(faults || reached.len() < healthy.len());
            if !sample.majority {
                let node = sample.node;
                let size = self.size;
                self.missing.add(|| {
                    text!(
                        "at {now}, ",
                        NodeId(node),
                        " reaches {votes} of {size} voters, has no majority"
                    )
                });
            }
        }
    }

    pub(crate) fn finish(&self, metrics: &mut Metrics) -> [Finding; 2] {
        for (name, count) in [
            ("quorum_looks_while_parted", self.partitioned),
            ("quorum_majorities_seen", self.majorities),
            ("quorum_majorities_owed", self.due),
            ("quorum_majorities_owed_beside_trouble", self.due_despite_faults),
        ] {
            metrics.insert(name.to_owned(), count as f64);
        }
        let partitioned = format!(
            "at most one side had a majority in {} samples of a partition",
            self.partitioned
        );
        let due =
            format!("nodes that reached most voters had a majority in all {} samples", self.due);
        [
            self.two_sides
                .check("quorum_on_one_side", "a majority on at most one side", &partitioned)
                .skipped_if(self.partitioned == 0, "the cluster was never partitioned"),
            self.missing
                .check(
                    "quorum_where_it_should_be",
                    "a node that reaches most voters to have a majority",
                    &due,
                )
                .skipped_if(
                    self.due == 0,
                    "no node had loss-free links to a majority for long enough",
                ),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ground_truth::fixture::at;
    use crate::scenario::EngineSettings;

    /// Five voters. From 100 s on, the first three are cut off from the other two. Returns the
    /// results of both checks for a sample at `secs`.
    fn checks(secs: u64, impaired: &[usize], majority: &[usize]) -> ([bool; 2], Metrics) {
        let settings = EngineSettings { voters: vec!["n0-n4".to_owned()], ..Default::default() };
        let mut quorums = Quorums::new(&settings.config()).expect("there are voters");
        quorums.links_changed(at(0), 5, |_, _| LinkState::Sound);
        let cut =
            |a: usize, b: usize| if (a < 3) == (b < 3) { LinkState::Sound } else { LinkState::Cut };
        if secs >= 100 {
            quorums.links_changed(at(100), 5, cut);
        }
        let samples: Vec<VoterSample> = (0..5)
            .map(|node| VoterSample {
                node,
                votes: true,
                started: Time::ZERO,
                impaired: impaired.contains(&node),
                member: true,
                majority: majority.contains(&node),
            })
            .collect();
        quorums.sampled(at(secs), &samples);
        let mut metrics = Metrics::new();
        let passes = quorums.finish(&mut metrics).map(|check| check.pass);
        (passes, metrics)
    }

    #[test]
    fn a_majority_on_one_side_passes() {
        let (passes, metrics) = checks(108, &[], &[0, 1, 2]);
        assert_eq!(passes, [true, true]);
        assert_eq!(metrics["quorum_looks_while_parted"], 1.0);
        assert_eq!(metrics["quorum_majorities_seen"], 3.0);
        assert_eq!(metrics["quorum_majorities_owed"], 3.0);
    }

    #[test]
    fn majorities_on_both_sides_of_an_old_cut_are_noticed() {
        assert_eq!(checks(108, &[], &[0, 1, 2, 4]).0, [false, true]);
        assert_eq!(checks(107, &[], &[0, 1, 2, 4]).0, [true, true]);
    }

    #[test]
    fn a_voter_that_restarts_on_the_other_side_does_not_join_the_sides() {
        let settings = EngineSettings { voters: vec!["n0-n2".to_owned()], ..Default::default() };
        let check = |started_again: bool| {
            let mut quorums = Quorums::new(&settings.config()).expect("there are voters");
            let sample = |node, started, majority| VoterSample {
                node,
                votes: true,
                started,
                impaired: false,
                member: true,
                majority,
            };
            let side = |cut_off: usize| {
                move |a: usize, b: usize| match (a == cut_off) == (b == cut_off) {
                    true => LinkState::Sound,
                    false => LinkState::Cut,
                }
            };
            // {0, 2} | {1}, then {0} | {1, 2}.
            quorums.links_changed(at(0), 3, side(1));
            let before = [sample(0, at(0), true), sample(1, at(0), false), sample(2, at(0), true)];
            quorums.sampled(at(98), &before);
            quorums.sampled(at(99), if started_again { &before[..2] } else { &before });
            quorums.links_changed(at(100), 3, side(0));
            let again = if started_again { at(101) } else { at(0) };
            let after = [sample(0, at(0), true), sample(1, at(0), true), sample(2, again, false)];
            quorums.sampled(at(103), &after);
            let [one_side, _] = quorums.finish(&mut Metrics::new());
            one_side.pass
        };
        assert!(check(false), "one process was on both sides lately");
        assert!(!check(true));
    }

    #[test]
    fn a_missing_majority_is_noticed() {
        assert_eq!(checks(108, &[], &[0, 2]).0, [true, false]);
        assert_eq!(checks(50, &[], &[0, 1, 2, 3]).0, [true, false], "before the cut all are one");
    }

    #[test]
    fn impaired_nodes_need_no_majority_and_do_not_count_towards_one() {
        let (passes, metrics) = checks(108, &[1], &[]);
        assert_eq!(passes, [true, true]);
        assert_eq!(metrics["quorum_majorities_owed"], 0.0);
        let (passes, metrics) = checks(50, &[1], &[0, 2, 3, 4]);
        assert_eq!(passes, [true, true]);
        assert_eq!(metrics["quorum_majorities_owed_beside_trouble"], 4.0);
    }

    #[test]
    fn a_returned_member_needs_a_majority_at_once_but_counts_for_others_only_later() {
        let settings = EngineSettings { voters: vec!["n0-n2".to_owned()], ..Default::default() };
        let majorities = [vec![0, 1, 2], vec![0, 2], vec![1, 2]];
        let passes = majorities.map(|majority| {
            let mut quorums = Quorums::new(&settings.config()).expect("there are voters");
            quorums.links_changed(at(0), 3, |_, _| LinkState::Sound);
            let sample = |node: usize, member: bool| VoterSample {
                node,
                votes: true,
                started: Time::ZERO,
                impaired: node == 2,
                member,
                majority: member && majority.contains(&node),
            };
            quorums.sampled(at(50), &[sample(0, true), sample(1, false), sample(2, true)]);
            quorums.sampled(at(51), &[sample(0, true), sample(1, true), sample(2, true)]);
            quorums.finish(&mut Metrics::new())[1].pass
        });
        assert_eq!(passes, [true, false, true], "node 1 is back, and reaches node 0");
    }

    #[test]
    fn nothing_is_checked_where_no_majority_is_asserted() {
        assert!(Quorums::new(&EngineSettings::default().config()).is_none());
    }
}
