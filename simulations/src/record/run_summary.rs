//! Summarises a run for plots: joins, leaves and crashes, when each node knew of them, and member
//! statuses over time.

use std::collections::{BTreeMap, BTreeSet};

use headcount_state::{MemberId, Time};
use serde::Serialize;

use crate::ground_truth::{Ending, GroundTruth, Process};
use crate::record::Traffic;
use crate::record::{EventKind, ObservedEvent};
use crate::util::sorted;

/// A run as `headcount sim plot` shows it. Serialized, its fields are those of its `--json`.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct RunSummary {
    /// The seed.
    pub seed: u64,
    /// Virtual time in seconds.
    pub virtual_s: f64,
    /// Every join, leave and crash, in order of time.
    pub changes: Vec<MembershipChange>,
    /// Statuses of each member over time, in the order of the nodes.
    pub timelines: Vec<Timeline>,
    /// Traffic of the nodes; empty without [`crate::Simulation::measure_traffic`].
    pub traffic: Traffic,
}

/// A join, leave or crash, and when others knew of it.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct MembershipChange {
    /// What happened.
    pub kind: MembershipChangeKind,
    /// The member.
    pub member: String,
    /// Virtual time in seconds.
    pub at_s: f64,
    /// Number of processes of other members that ran from this moment to the end of the run. A
    /// crash or leave counts only for those that had the process as a live member.
    pub observers: usize,
    /// Seconds until each of them knew, in ascending order. Processes that never knew are left out.
    pub known_after_s: Vec<f64>,
}

/// How a process joined or ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum MembershipChangeKind {
    /// It joined.
    Join,
    /// It left.
    Leave,
    /// It crashed.
    Crash,
}

impl MembershipChangeKind {
    /// The kind in lower case.
    pub fn as_str(self) -> &'static str {
        match self {
            MembershipChangeKind::Join => "join",
            MembershipChangeKind::Leave => "leave",
            MembershipChangeKind::Crash => "crash",
        }
    }
}

/// Statuses of one member over time, as all observers or one of them saw it.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Timeline {
    /// The member.
    pub member: String,
    /// Each step lasts until the next one. The first one begins at 0.
    pub steps: Vec<Step>,
}

/// Number of running observers by the status that they saw.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Step {
    /// Start of the step, in seconds of virtual time.
    pub at_s: f64,
    /// Observers that saw it alive.
    pub alive: usize,
    /// Observers that saw it suspected.
    pub suspect: usize,
    /// Observers that saw it failed.
    pub failed: usize,
    /// Observers that saw that it had left.
    pub left: usize,
}

/// All joins, leaves and crashes. The first `acquainted` processes know each other from the start,
/// so their joins are left out.
pub(crate) fn changes<'a>(
    truth: &GroundTruth,
    acquainted: usize,
    events: impl Iterator<Item = &'a ObservedEvent>,
    names: &BTreeMap<MemberId, String>,
) -> Vec<MembershipChange> {
    let knowledge = Knowledge::of(truth, events);
    let mut changes = Vec::new();
    for (number, process) in truth.processes().iter().enumerate() {
        let mut add = |kind: MembershipChangeKind, at: Time| {
            let is_observer = |(other, p): &(usize, &Process)| {
                let is_news = kind == MembershipChangeKind::Join
                    || knowledge.had_to_learn_end(number, *other, number.max(*other) < acquainted);
                p.member != process.member && p.started <= at && p.ended.is_none() && is_news
            };
            let observers = truth.processes().iter().enumerate().filter(is_observer);
            let observers: Vec<usize> = observers.map(|(other, _)| other).collect();
            let known = observers.iter().filter_map(|observer| {
                let key = (number, kind == MembershipChangeKind::Join, *observer);
                knowledge.known_at.get(&key).map(|known| known.since(at).as_secs_f64())
            });
            let known_after_s = sorted(known);
            changes.push(MembershipChange {
                kind,
                member: names.get(&process.member).cloned().unwrap_or_default(),
                at_s: at.as_secs_f64(),
                observers: observers.len(),
                known_after_s,
            });
        };

        if number >= acquainted {
            add(MembershipChangeKind::Join, process.started);
        }
        match process.ended {
            Some((at, Ending::Crashed)) => add(MembershipChangeKind::Crash, at),
            Some((at, Ending::Left)) => add(MembershipChangeKind::Leave, at),
            None => {}
        }
    }

    changes.retain(|change| change.observers > 0);
    changes.sort_by(|a, b| a.at_s.total_cmp(&b.at_s));
    changes
}

/// When each observer learnt of the start and of the end of each process.
struct Knowledge<'a> {
    truth: &'a GroundTruth,
    /// Keys: the subject, whether it is its start, and the observer. Processes are numbers.
    known_at: BTreeMap<(usize, bool, usize), Time>,
    /// Subjects and observers whose last report was a failure, made while the subject still ran.
    failed_early: BTreeSet<(usize, usize)>,
}

impl<'a> Knowledge<'a> {
    fn of<'e>(
        truth: &'a GroundTruth,
        events: impl Iterator<Item = &'e ObservedEvent>,
    ) -> Knowledge<'a> {
        let numbers: BTreeMap<_, usize> =
            truth.processes().iter().enumerate().map(|(number, p)| (p.instance, number)).collect();
        let mut lives: BTreeMap<MemberId, Vec<usize>> = BTreeMap::new();
        for (number, process) in truth.processes().iter().enumerate() {
            lives.entry(process.member).or_default().push(number);
        }

        let mut knowledge =
            Knowledge { truth, known_at: BTreeMap::new(), failed_early: BTreeSet::new() };
        for event in events {
            let (Some(subject), Some(life)) = (event.subject, event.life) else { continue };
            let subject_process = numbers.get(&life.instance).copied();
            match event.kind {
                EventKind::Failed | EventKind::Left => {
                    subject_process.into_iter().for_each(|number| knowledge.ended(number, event));
                }
                EventKind::Joined | EventKind::Restarted | EventKind::Recovered => {
                    subject_process.into_iter().for_each(|number| knowledge.started(number, event));
                    // News of the next process of a name implies that the previous one has ended.
                    for number in lives.get(&subject).into_iter().flatten() {
                        if subject_process.is_some_and(|next| *number < next) {
                            knowledge.ended(*number, event);
                        }
                    }
                }
                _ => {}
            }
        }
        knowledge
    }

    fn started(&mut self, number: usize, event: &ObservedEvent) {
        self.known_at.entry((number, true, event.process)).or_insert(event.at);
        self.failed_early.remove(&(number, event.process));
    }

    /// Reports about a process that still runs do not count.
    fn ended(&mut self, number: usize, event: &ObservedEvent) {
        let ended = self.truth.process(number).and_then(|process| process.ended);
        if ended.is_some_and(|(at, _)| at <= event.at) {
            self.known_at.entry((number, false, event.process)).or_insert(event.at);
        } else {
            self.failed_early.insert((number, event.process));
        }
    }

    /// Whether an observer had a process as a live member when that process ended, or later.
    fn had_to_learn_end(&self, number: usize, observer: usize, acquainted: bool) -> bool {
        let knew = acquainted || self.known_at.contains_key(&(number, true, observer));
        knew && !self.failed_early.contains(&(number, observer))
    }
}

/// Status timelines of all members. The first `acquainted` processes know each other from the
/// start: those among them that `watching` selects see all others alive.
pub(crate) fn statuses<'a>(
    truth: &GroundTruth,
    acquainted: usize,
    watching: impl Fn(&usize) -> bool,
    events: impl Iterator<Item = &'a ObservedEvent>,
) -> BTreeMap<MemberId, Vec<Step>> {
    let mut ends: Vec<(Time, usize)> = truth
        .processes()
        .iter()
        .enumerate()
        .filter_map(|(number, process)| Some((process.ended?.0, number)))
        .collect();
    ends.sort_unstable();
    let mut ends = ends.into_iter().peekable();

    let mut table = StatusTable::default();
    for observer in (0..acquainted).filter(watching) {
        for subject in (0..acquainted).filter(|subject| *subject != observer) {
            let member = truth.process(subject).map(|process| process.member);
            member.into_iter().for_each(|member| {
                table.set(Time::ZERO, observer, member, Some(SeenStatus::Alive));
            });
        }
    }

    for event in events {
        while let Some((at, observer)) = ends.next_if(|(at, _)| *at < event.at) {
            table.remove_observer(at, observer);
        }
        let Some(subject) = event.subject else { continue };
        let status = match event.kind {
            EventKind::Joined
            | EventKind::Refuted
            | EventKind::Recovered
            | EventKind::Restarted => Some(SeenStatus::Alive),
            EventKind::Suspected => Some(SeenStatus::Suspect),
            EventKind::Failed => Some(SeenStatus::Failed),
            EventKind::Left => Some(SeenStatus::Left),
            EventKind::Forgotten => None,
            _ => continue,
        };
        table.set(event.at, event.process, subject, status);
    }
    ends.for_each(|(at, observer)| table.remove_observer(at, observer));
    table.members
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SeenStatus {
    Alive,
    Suspect,
    Failed,
    Left,
}

/// What every running process says about every member.
#[derive(Default)]
struct StatusTable {
    by_observer: BTreeMap<usize, BTreeMap<MemberId, SeenStatus>>,
    members: BTreeMap<MemberId, Vec<Step>>,
}

impl StatusTable {
    fn set(&mut self, at: Time, observer: usize, subject: MemberId, status: Option<SeenStatus>) {
        let statuses = self.by_observer.entry(observer).or_default();
        let before = match status {
            Some(status) => statuses.insert(subject, status),
            None => statuses.remove(&subject),
        };
        if before == status {
            return;
        }
        let steps = self.members.entry(subject).or_insert_with(|| vec![Step::default()]);
        let mut step = steps.last().copied().unwrap_or_default();
        if let Some(before) = before {
            *step.count(before) -= 1;
        }
        if let Some(status) = status {
            *step.count(status) += 1;
        }
        let at_s = at.as_secs_f64();
        if step.at_s == at_s {
            steps.pop();
        }
        steps.push(Step { at_s, ..step });
    }

    /// Removes everything that an ended observer said.
    fn remove_observer(&mut self, at: Time, observer: usize) {
        let subjects: Vec<MemberId> =
            self.by_observer.get(&observer).into_iter().flat_map(BTreeMap::keys).copied().collect();
        subjects.into_iter().for_each(|subject| self.set(at, observer, subject, None));
    }
}

impl Step {
    fn count(&mut self, status: SeenStatus) -> &mut usize {
        match status {
            SeenStatus::Alive => &mut self.alive,
            SeenStatus::Suspect => &mut self.suspect,
            SeenStatus::Failed => &mut self.failed,
            SeenStatus::Left => &mut self.left,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ground_truth::fixture::{at, cluster, instance, member};
    use crate::record::observed_event::fixture::event;
    use headcount_state::Life;

    fn names(count: usize) -> BTreeMap<MemberId, String> {
        (0..count).map(|number| (member(number), format!("n{number}"))).collect()
    }

    fn of_kind(changes: &[MembershipChange], kind: MembershipChangeKind) -> Vec<&MembershipChange> {
        changes.iter().filter(|change| change.kind == kind).collect()
    }

    #[test]
    fn a_crash_is_known_to_observers_that_reported_it_and_still_run() {
        let mut truth = cluster(4);
        truth.ended(at(10), 3, Ending::Crashed);
        truth.ended(at(11), 2, Ending::Left);
        let events = [
            event(9, 1, EventKind::Failed, 3),
            event(13, 0, EventKind::Failed, 3),
            event(14, 2, EventKind::Failed, 3),
        ];
        let changes = changes(&truth, 4, events.iter(), &names(4));
        let crash = of_kind(&changes, MembershipChangeKind::Crash)[0];
        assert_eq!((crash.member.as_str(), crash.at_s, crash.observers), ("n3", 10.0, 1));
        // Node 1 reported it before the crash, and node 2 did not run to the end.
        assert_eq!(crash.known_after_s, [3.0]);
        assert_eq!(of_kind(&changes, MembershipChangeKind::Leave)[0].observers, 2);
    }

    #[test]
    fn a_restart_event_reports_both_the_new_process_and_the_end_of_the_old_one() {
        let mut truth = cluster(2);
        truth.ended(at(10), 1, Ending::Crashed);
        truth.started(at(12), 1, member(1), instance(7));
        let successor = Life { generation: 200, instance: instance(7) };
        let events =
            [ObservedEvent { life: Some(successor), ..event(15, 0, EventKind::Restarted, 1) }];
        let changes = changes(&truth, 2, events.iter(), &names(2));
        assert_eq!(of_kind(&changes, MembershipChangeKind::Crash)[0].known_after_s, [5.0]);
        let joins = of_kind(&changes, MembershipChangeKind::Join);
        assert_eq!(joins.last().map(|join| &join.known_after_s[..]), Some(&[3.0][..]));
    }

    #[test]
    fn processes_that_start_with_a_crash_are_not_expected_to_learn_of_it() {
        let mut truth = cluster(3);
        for node in [1, 2] {
            truth.ended(at(10), node, Ending::Crashed);
            truth.started(at(10), node, member(node), instance(node + 5));
        }
        let events = [1, 2].map(|node| event(11, 0, EventKind::Failed, node));
        let changes = changes(&truth, 3, events.iter(), &names(3));
        let crashes = of_kind(&changes, MembershipChangeKind::Crash);
        let known: Vec<_> =
            crashes.iter().map(|it| (it.observers, it.known_after_s.len())).collect();
        assert_eq!(known, [(1, 1); 2]);
    }

    #[test]
    fn a_timeline_counts_running_observers_by_status() {
        let mut truth = cluster(3);
        truth.ended(at(30), 1, Ending::Crashed);
        let events = [
            event(1, 0, EventKind::Joined, 2),
            event(1, 1, EventKind::Joined, 2),
            event(5, 1, EventKind::Suspected, 2),
            event(6, 1, EventKind::Updated, 2),
            event(8, 1, EventKind::Failed, 2),
        ];
        let steps = statuses(&truth, 0, |_| true, events.iter()).remove(&member(2)).unwrap();
        let step = |at_s, alive, suspect, failed| Step { at_s, alive, suspect, failed, left: 0 };
        assert_eq!(
            steps,
            [
                step(0.0, 0, 0, 0),
                step(1.0, 2, 0, 0),
                step(5.0, 1, 1, 0),
                step(8.0, 1, 0, 1),
                step(30.0, 1, 0, 0),
            ]
        );
    }

    #[test]
    fn acquainted_members_see_each_other_alive_from_the_start() {
        let truth = cluster(3);
        let steps = statuses(&truth, 3, |_| true, [].iter()).remove(&member(2)).unwrap();
        assert_eq!(steps, [Step { alive: 2, ..Step::default() }]);
        assert!(changes(&truth, 3, [].iter(), &names(3)).is_empty());
    }
}
