//! Builds a [`History`] while a run goes on.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use headcount_state::Time;

use super::causes::{Disturbance, Evidence, Explanation, Report, explain, side_of};
use super::{Agreement, Change, Convergence, Episode, History, Origin, Reaction, Topic, Why};
use crate::ground_truth::Ending;
use crate::record::{EventKind, ObservedEvent};
use crate::scenario::{ExtraFaultKind, Fault, Scenario};
use crate::util::bit_set::BitSet;

/// A fault explains reports for this many detection times after its end.
const MEMORY_DETECTION_TIMES: u32 = 3;

/// The episode in which the cluster starts.
const START: usize = 0;

/// A step of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Begins,
    Continues,
    Ends,
}

/// How a fault acts over time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Course {
    /// It starts or stops processes, or changes their attributes, in one step or in many.
    Steps,
    /// As `Steps`, but it changes no view.
    Background,
    /// It disturbs running members at one moment.
    Moment,
    /// It disturbs running members until its end, which is an episode of its own.
    Lasting,
    /// It disturbs running members again and again: each step switches it on or off.
    Alternating,
}

impl Course {
    fn of(scenario: &Scenario, number: usize) -> Course {
        match scenario.faults.get(number) {
            Some(Fault::Extra(fault)) => match fault.kind {
                ExtraFaultKind::RollingDeploy => Course::Steps,
                ExtraFaultKind::AddressChange => Course::Moment,
                _ => Course::Lasting,
            },
            Some(Fault::Write(_) | Fault::Seeds(_)) | None => Course::Background,
            Some(
                Fault::Crash { .. }
                | Fault::Restart(_)
                | Fault::Leave { .. }
                | Fault::Join { .. }
                | Fault::Churn(_)
                | Fault::Update(_),
            ) => Course::Steps,
            Some(Fault::Clock(clock)) if clock.drift == 0.0 => Course::Moment,
            Some(Fault::Partition(partition)) if partition.cut.is_some() => Course::Alternating,
            Some(Fault::Freeze(freeze)) if freeze.frozen.is_some() => Course::Alternating,
            Some(_) => Course::Lasting,
        }
    }
}

/// Sums up the faults and the events of a run.
#[derive(Debug)]
pub(crate) struct Collector {
    episodes: Vec<Episode>,
    by_origin: BTreeMap<Origin, usize>,
    disturbances: Vec<Disturbance>,
    memory: Duration,
    /// For the episode of each alternating fault: when it last struck, and whether it is on.
    alternating: BTreeMap<usize, (Time, bool)>,
    /// The episode whose step is being carried out.
    acting: Option<usize>,
    /// The episode that gets the next convergence, and the reports that no fault explains.
    latest: usize,
    /// For each process that a fault started: the episode, and what the others will report.
    started_by: BTreeMap<usize, (usize, Change)>,
    /// For each process that has ended: the episode.
    ended_by: BTreeMap<usize, usize>,
    /// For each process that was declared failed: the first generation that was.
    failed_generations: BTreeMap<usize, u64>,
    /// The nodes that have had a process.
    used_nodes: BitSet,
    views_differ: bool,
}

impl Collector {
    pub(crate) fn new(scenario: &Scenario, detection_time: Duration) -> Collector {
        Collector {
            episodes: vec![Episode::new(Origin::Start, Time::ZERO)],
            by_origin: BTreeMap::new(),
            disturbances: Vec::new(),
            memory: detection_time.saturating_mul(MEMORY_DETECTION_TIMES),
            alternating: BTreeMap::new(),
            acting: None,
            latest: START,
            started_by: BTreeMap::new(),
            ended_by: BTreeMap::new(),
            failed_generations: BTreeMap::new(),
            used_nodes: BitSet::default(),
            views_differ: !scenario.start.known,
        }
    }

    /// The history so far. `agreement` says which views were compared.
    pub(crate) fn history(&self, agreement: Agreement) -> History {
        let agreement = (!self.views_differ).then_some(agreement);
        History { episodes: self.episodes.clone(), agreement }
    }

    /// Call this before a step of fault `number`, and [`Collector::step_done`] after the step.
    pub(crate) fn step(&mut self, at: Time, scenario: &Scenario, number: usize, phase: Phase) {
        let course = Course::of(scenario, number);
        let begun = self.by_origin.get(&Origin::Fault(number)).copied();
        self.acting = match (phase, begun) {
            (Phase::Begins, _) => Some(self.add_episode(Origin::Fault(number), at)),
            (Phase::Ends, Some(begun)) if course == Course::Lasting => {
                let end = self.add_episode(Origin::FaultEnd(number), at);
                self.episodes[end].nodes = self.episodes[begun].nodes.clone();
                Some(end)
            }
            (Phase::Ends, Some(begun)) => {
                // The end heals a partition that flaps. The last freeze keeps its length.
                let heals = !self.episodes[begun].sides.is_empty()
                    && self.alternating.get(&begun).is_some_and(|(_, is_on)| *is_on);
                heals.then(|| self.repeat(begun, at))
            }
            (Phase::Continues, Some(begun)) => Some(self.repeat(begun, at)),
            (_, None) => None,
        };
    }

    /// Notes whom the fault affects that has just begun.
    pub(crate) fn fault_begun(
        &mut self,
        scenario: &Scenario,
        number: usize,
        nodes: BTreeSet<usize>,
        sides: Vec<BTreeSet<usize>>,
    ) {
        let Some((episode, fault)) = self.acting.zip(scenario.faults.get(number)) else { return };
        self.episodes[episode].nodes.extend(nodes);
        self.episodes[episode].sides = sides;

        let at = self.episodes[episode].at;
        let end = fault.until();
        let course = Course::of(scenario, number);
        let until = match course {
            Course::Steps | Course::Background => return,
            Course::Moment => at,
            Course::Lasting | Course::Alternating => end.map_or(Time::MAX, |end| Time::ZERO + end),
        };
        if course == Course::Alternating {
            self.alternating.insert(episode, (at, true));
        }
        self.disturbances.push(Disturbance { episode, kind: fault.kind(), until });
    }

    pub(crate) fn step_done(&mut self, scenario: &Scenario, number: usize, is_negligible: bool) {
        let Some(episode) = self.acting.take() else { return };
        // A negligible fault does not restart the time that the views need to converge.
        let is_ignored = is_negligible && self.views_differ;
        if !is_ignored && Course::of(scenario, number) != Course::Background {
            self.latest = episode;
        }
    }

    /// A proxy closes the connections of `nodes`, and their ports for the time `down`.
    pub(crate) fn hang_up(
        &mut self,
        at: Time,
        number: usize,
        nodes: BTreeSet<usize>,
        down: Duration,
    ) {
        let episode = self.add_episode(Origin::HangUp(number), at);
        self.episodes[episode].nodes = nodes;
        self.disturbances.push(Disturbance { episode, kind: "hang_up", until: at + down });
        if !self.views_differ {
            self.latest = episode;
        }
    }

    pub(crate) fn process_started(&mut self, node: usize, process: usize) {
        let change =
            if self.used_nodes.contains(node) { Change::Restarted } else { Change::Joined };
        self.used_nodes.insert(node);
        match self.acting {
            Some(episode) => _ = self.started_by.insert(process, (episode, change)),
            None => self.latest = START,
        }
        let episode = &mut self.episodes[self.acting.unwrap_or(START)];
        episode.nodes.insert(node);
        episode.starts += 1;
    }

    pub(crate) fn process_ended(&mut self, node: usize, process: usize, ending: Ending) {
        let Some(acting) = self.acting else { return };
        self.ended_by.entry(process).or_insert(acting);
        let episode = &mut self.episodes[acting];
        episode.nodes.insert(node);
        match ending {
            Ending::Crashed => episode.crashes += 1,
            Ending::Left => episode.leaves += 1,
        }
    }

    /// Adds a sample of the views. `agreement` is called only when they have just become equal.
    pub(crate) fn sampled(
        &mut self,
        at: Time,
        are_equal: bool,
        agreement: impl FnOnce() -> Agreement,
    ) {
        let episode = &mut self.episodes[self.latest];
        if !are_equal {
            episode.convergence = None;
        } else if self.views_differ {
            let delay = at.since(episode.last_step_at);
            episode.convergence = Some(Convergence { at, delay, agreement: agreement() });
        }
        self.views_differ = !are_equal;
    }

    pub(crate) fn observe(&mut self, evidence: Evidence<'_>, event: &ObservedEvent) {
        let truth = evidence.truth;
        let change = match event.kind {
            EventKind::Suspected => Change::Suspected,
            EventKind::Refuted => Change::Refuted,
            EventKind::Unreachable => Change::Unreachable,
            EventKind::Failed => Change::Failed,
            EventKind::Recovered => Change::Recovered,
            EventKind::Left => Change::Left,
            EventKind::Joined | EventKind::Restarted => Change::Joined,
            _ => return,
        };
        let Some(life) = event.life else { return };
        let Some(process) = truth.number(life.instance) else { return };
        let Some(subject) = truth.process(process) else { return };

        // A running process that was declared failed can return as a new generation.
        let change = match (event.kind, self.failed_generations.get(&process)) {
            (EventKind::Restarted, Some(failed)) if *failed < life.generation => Change::Recovered,
            _ => change,
        };
        if change == Change::Failed {
            self.failed_generations.entry(process).or_insert(life.generation);
        }

        let (episode, topic, since) = if change == Change::Joined {
            // A process that starts reports all members as joined, which is no news about them.
            let Some((episode, change)) = self.started_by.get(&process).copied() else { return };
            if truth.process(event.process).is_none_or(|own| own.started >= subject.started) {
                return;
            }
            (episode, Topic::of(change), subject.started)
        } else if let Some((ended_at, _)) = subject.ended {
            let episode = self.ended_by.get(&process).copied().unwrap_or(self.latest);
            (episode, Topic::of(change), ended_at)
        } else {
            let (at, observer) = (event.at, event.observer);
            self.attribute(Report { at, observer, member: subject.node, change }, evidence)
        };

        // A start, a return or a leave can spread between two samples.
        self.views_differ |= matches!(
            topic.change,
            Change::Joined | Change::Restarted | Change::Recovered | Change::Left
        );
        let delay = event.at.since(since);
        let reactions = &mut self.episodes[episode].reactions;
        let reaction = reactions.entry(topic).or_insert_with(|| Reaction::new(event.at));
        // A process stops only once, whichever of its incarnations a node has heard of.
        let incarnation = if subject.ended.is_some() { 0 } else { event.incarnation };
        reaction.add(event, subject.node, (life.generation, incarnation), delay);
    }

    /// The episode and the topic of a report about a running member, and the time from which its
    /// delay counts.
    fn attribute(&self, report: Report, evidence: Evidence<'_>) -> (usize, Topic, Time) {
        let Report { at, member, change, .. } = report;
        let recent = self.disturbances.iter().filter(|it| at <= it.until + self.memory);
        let unexplained =
            Explanation { episode: self.latest, why: Why::NoFault, kinds: BTreeSet::new() };
        let Explanation { episode: cause, why, kinds } =
            explain(recent, &self.episodes, report, evidence).unwrap_or(unexplained);
        let end = match self.episodes[cause].origin {
            Origin::Fault(number) => self.by_origin.get(&Origin::FaultEnd(number)).copied(),
            _ => None,
        };
        let episode = end.unwrap_or(cause);

        let why = (change == Change::Failed).then_some(why);
        let is_behind = why == Some(Why::Partition) && end.is_none();
        let side = is_behind.then(|| side_of(&self.episodes[cause].sides, member));
        let kinds = if why >= Some(Why::Observer) { kinds } else { BTreeSet::new() };
        let since = match self.alternating.get(&episode) {
            Some((struck_at, _)) if !change.is_return() => *struck_at,
            _ => self.episodes[episode].last_step_at,
        };
        (episode, Topic { change, why, kinds, side }, since)
    }

    fn add_episode(&mut self, origin: Origin, at: Time) -> usize {
        let episode = self.episodes.len();
        self.episodes.push(Episode::new(origin, at));
        self.by_origin.insert(origin, episode);
        episode
    }

    /// Adds a step to an episode, and returns the episode.
    fn repeat(&mut self, episode: usize, at: Time) -> usize {
        let strikes = match self.alternating.get_mut(&episode) {
            Some((struck_at, is_on)) => {
                *is_on = !*is_on;
                if *is_on {
                    *struck_at = at;
                }
                *is_on
            }
            None => true,
        };
        self.episodes[episode].strikes += u64::from(strikes);
        self.episodes[episode].last_step_at = at;
        // The last freeze may outlast the end of its fault.
        for disturbance in self.disturbances.iter_mut().filter(|found| found.episode == episode) {
            disturbance.until = disturbance.until.max(at);
        }
        episode
    }
}

impl Episode {
    fn new(origin: Origin, at: Time) -> Episode {
        Episode {
            origin,
            at,
            last_step_at: at,
            strikes: 1,
            nodes: BTreeSet::new(),
            sides: Vec::new(),
            starts: 0,
            crashes: 0,
            leaves: 0,
            reactions: BTreeMap::new(),
            convergence: None,
        }
    }
}

impl Reaction {
    fn new(at: Time) -> Reaction {
        Reaction {
            members: BTreeMap::new(),
            observers: BTreeSet::new(),
            reports: 0,
            versions: 0,
            first_at: at,
            last_at: at,
            delay_min: Duration::MAX,
            delay_max: Duration::ZERO,
        }
    }

    fn add(&mut self, event: &ObservedEvent, member: usize, version: (u64, u32), delay: Duration) {
        if self.members.get(&member).is_none_or(|highest| *highest < version) {
            self.members.insert(member, version);
            self.versions += 1;
        }
        self.observers.insert(event.observer);
        self.reports += 1;
        self.last_at = event.at;
        self.delay_min = self.delay_min.min(delay);
        self.delay_max = self.delay_max.max(delay);
    }
}
