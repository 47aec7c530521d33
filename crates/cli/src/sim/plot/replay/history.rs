//! Records who sees whom throughout a run, compactly enough for a web page.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use headcount::member::{MemberId, Time};
use headcount::{Member, Serving, Status};
use headcount_sim::Simulation;
use serde::Serialize;
use serde_json::{Value, json};

use crate::sim::progress::RunProgress;
use crate::sim::views::{self, Fingerprint};

/// Views are read at most this many times. Larger views take longer, so they are read less often.
const TICKS_MAX: u64 = 3_000;

/// Of a larger cluster, only every second, third, ... node is an observer.
const OBSERVERS_MAX: usize = 128;

/// The frames take at most about this many bytes. Those of a busier run are merged.
const FRAMES_BYTES_MAX: usize = 1_200_000;

/// At most this many accusers are named.
const ACCUSERS_MAX: usize = 10_000;

/// The order of statuses and serving states in a state. `history.js` has the same.
const STATUSES: [Status; 4] = [Status::Alive, Status::Suspect, Status::Failed, Status::Left];
const SERVING: [Serving; 4] =
    [Serving::Serving, Serving::Starting, Serving::Draining, Serving::NotServing];

/// What an observer says about a member. 0: it does not list the member, or does not run. Otherwise
/// 1 + status + 4 * serving state + 16 if it is unreachable + 32 * the number of the member's tags.
type State = u32;

/// A member and an observer, by their numbers.
type Cell = (u32, u32);

/// A time in milliseconds, and the numbers of a member, of its status, and of its accuser.
type Accusation = (u64, usize, usize, usize);

/// The views of a run as the page reads them.
#[derive(Debug, Serialize)]
pub(in crate::sim::plot) struct History {
    duration_ms: u64,
    step_ms: u64,
    members: Vec<String>,
    observers: Vec<String>,
    /// Each is a time in milliseconds, and then triples: skip this many cells, set this many, to
    /// this state. The cell of a member and an observer has the number
    /// `member * observers + observer`.
    frames: Vec<Vec<u64>>,
    /// The accuser of each suspicion or failure that no view had shown before.
    /// The times are those of the frames.
    accusations: BTreeSet<Accusation>,
    /// Each change of the verdict on the views of all nodes: its time in milliseconds, its name,
    /// and its words.
    verdicts: Vec<(u64, &'static str, String)>,
    /// How some joins, failures and leaves spread. `spread.js` describes the format.
    updates: Value,
    /// The labels of all nodes.
    labels: Vec<String>,
}

/// Runs a simulation to `duration`, and records its views.
pub(in crate::sim::plot) fn record(
    simulation: &mut Simulation,
    duration: Duration,
    run: &RunProgress,
) -> History {
    let duration_ms = (duration.as_micros().div_ceil(1_000) as u64).max(1);
    let steps = (1..18).flat_map(|power| [1, 2, 5].map(|factor| factor * 10_u64.pow(power)));
    let every = simulation.len().div_ceil(OBSERVERS_MAX);
    let mut steps = steps.skip_while(|step| duration_ms / step > TICKS_MAX / every as u64);
    let mut step_ms = steps.next().unwrap_or(duration_ms);

    let mut recorder = Recorder::default();
    let mut verdicts = Vec::new();
    let mut judged = Vec::new();
    simulation.follow_updates();
    for tick in 0..=duration_ms.div_ceil(step_ms) {
        let at_ms = (tick * step_ms).min(duration_ms);
        run.run_until(simulation, Time::ZERO + Duration::from_millis(at_ms).min(duration));
        // Nodes that join later may add as many observers again.
        for (observer, node) in
            (0..simulation.len()).step_by(every).take(2 * OBSERVERS_MAX).enumerate()
        {
            recorder.read(simulation, node, observer, at_ms);
        }
        let state = |node| {
            (
                simulation.engine(node).is_some(),
                simulation.side(node),
                views::fingerprint(simulation, node),
            )
        };
        let states: Vec<_> = (0..simulation.len()).map(state).collect();
        if states != judged {
            verdicts.push((at_ms, views::convergence(simulation)));
            judged = states;
        }
    }
    verdicts.dedup_by_key(|(_, verdict)| *verdict);

    let mut frames = recorder.frames(step_ms, duration_ms);
    while json_bytes(&frames) > FRAMES_BYTES_MAX && step_ms < duration_ms {
        step_ms *= 2;
        frames = recorder.frames(step_ms, duration_ms);
    }

    History {
        duration_ms,
        step_ms,
        accusations: recorder.accusations(step_ms, duration_ms),
        members: recorder.members.into_iter().map(|member| member.name).collect(),
        observers: recorder.observers.into_iter().map(|observer| observer.label).collect(),
        frames,
        verdicts: verdicts.into_iter().map(|(at, it)| (at, it.name(), it.to_string())).collect(),
        updates: json!(simulation.followed_updates()),
        labels: (0..simulation.len())
            .filter_map(|it| simulation.label(it).map(str::to_owned))
            .collect(),
    }
}

fn json_bytes(frames: &[Vec<u64>]) -> usize {
    frames.iter().flatten().map(|number| number.checked_ilog10().unwrap_or(0) as usize + 2).sum()
}

#[derive(Default)]
struct Recorder {
    /// In the order of the nodes.
    members: Vec<Subject>,
    numbers: BTreeMap<MemberId, usize>,
    /// This many nodes are in `members`.
    nodes: usize,
    observers: Vec<Observer>,
    /// In order of time, in milliseconds.
    changes: Vec<(u64, Cell, State)>,
    accusations: BTreeSet<Accusation>,
}

#[derive(Default)]
struct Subject {
    name: String,
    /// A number for each set of tags that the member has had.
    tags: BTreeMap<BTreeMap<String, String>, State>,
    /// By status: how many observers give it to the member.
    observers: [usize; STATUSES.len()],
    /// By status: when that number last rose from zero.
    first_seen_ms: [u64; STATUSES.len()],
}

#[derive(Default)]
struct Observer {
    label: String,
    fingerprint: Option<Fingerprint>,
    /// By member.
    states: Vec<State>,
}

impl Recorder {
    /// Notes what has changed in the view of a node.
    fn read(&mut self, simulation: &Simulation, node: usize, observer: usize, at_ms: u64) {
        for label in (self.nodes..simulation.len()).filter_map(|node| simulation.label(node)) {
            let name = views::member_name(label);
            self.numbers.entry(MemberId::of(name)).or_insert_with(|| {
                self.members.push(Subject { name: name.to_owned(), ..Subject::default() });
                self.members.len() - 1
            });
        }
        self.nodes = simulation.len();

        if observer == self.observers.len() {
            let label = simulation.label(node).unwrap_or_default().to_owned();
            self.observers.push(Observer { label, ..Observer::default() });
        }
        let row = &mut self.observers[observer];

        let mut fingerprint = views::fingerprint_with_reach(simulation, node);
        if fingerprint.is_some() && fingerprint == row.fingerprint {
            return;
        }

        let mut states = vec![0; self.members.len()];
        let mut accusers = vec![None; self.members.len()];
        for member in views::members(simulation, node) {
            if let Some(&number) = self.numbers.get(&member.id()) {
                states[number] = self.members[number].state(&member);
                accusers[number] = member.accuser().and_then(|id| self.numbers.get(&id).copied());
            }
            // The member can become reachable without a change of the table.
            fingerprint = fingerprint.filter(|_| !(member.is_live() && member.is_unreachable()));
        }

        for (number, &state) in states.iter().enumerate() {
            let before = row.states.get(number).copied().unwrap_or(0);
            if before == state {
                continue;
            }
            self.changes.push((at_ms, (number as u32, observer as u32), state));
            let new_status = self.members[number].count(before, state, at_ms);
            if let (Some(status), Some(accuser)) = (new_status, accusers[number]) {
                self.accusations.insert((at_ms, number, status, accuser));
            }
        }
        (row.fingerprint, row.states) = (fingerprint, states);
    }

    /// The accusations, each at the time of its frame.
    fn accusations(&self, step_ms: u64, duration_ms: u64) -> BTreeSet<Accusation> {
        let in_frame = |&(at_ms, member, status, accuser): &Accusation| {
            (at_ms.next_multiple_of(step_ms).min(duration_ms), member, status, accuser)
        };
        self.accusations.iter().take(ACCUSERS_MAX).map(in_frame).collect()
    }

    /// One frame for each step in which something changed.
    fn frames(&self, step_ms: u64, duration_ms: u64) -> Vec<Vec<u64>> {
        let time = |at_ms: u64| at_ms.next_multiple_of(step_ms).min(duration_ms);
        let width = self.observers.len();
        let mut shown: Vec<State> = vec![0; self.members.len() * width];
        let mut frames = Vec::new();
        for changes in self.changes.chunk_by(|one, next| time(one.0) == time(next.0)) {
            let mut latest = BTreeMap::new();
            for (_, (member, observer), state) in changes {
                latest.insert(*member as usize * width + *observer as usize, *state);
            }
            latest.retain(|cell, state| std::mem::replace(&mut shown[*cell], *state) != *state);
            let latest: Vec<(usize, State)> = latest.into_iter().collect();
            let mut frame = vec![time(changes[0].0)];
            let mut next = 0;
            for run in latest.chunk_by(|one, next| (one.0 + 1, one.1) == *next) {
                let (first, state) = run[0];
                frame.extend([(first - next) as u64, run.len() as u64, u64::from(state)]);
                next = first + run.len();
            }
            frames.extend((next > 0).then_some(frame));
        }
        frames
    }
}

impl Subject {
    /// Counts a change in the view of one observer. Returns the number of the member's status if no
    /// view showed that status before `at_ms`.
    fn count(&mut self, before: State, state: State, at_ms: u64) -> Option<usize> {
        let status_of = |state: State| Some(state.checked_sub(1)? as usize % STATUSES.len());
        if let Some(status) = status_of(before) {
            self.observers[status] -= 1;
        }
        let status = status_of(state)?;
        if self.observers[status] == 0 {
            self.first_seen_ms[status] = at_ms;
        }
        self.observers[status] += 1;
        (self.first_seen_ms[status] == at_ms).then_some(status)
    }

    fn state(&mut self, member: &Member) -> State {
        let status = STATUSES.iter().position(|it| *it == member.status()).unwrap_or(0) as State;
        if !member.is_live() {
            return 1 + status;
        }
        let serving = SERVING.iter().position(|it| *it == member.serving()).unwrap_or(0) as State;
        let tags = self.tags.get(member.tags()).copied().unwrap_or_else(|| {
            let number = self.tags.len() as State;
            self.tags.insert(member.tags().clone(), number);
            number
        });
        1 + status + 4 * serving + 16 * State::from(member.is_unreachable()) + 32 * tags
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_hold_runs_of_cells_and_merged_frames_only_what_remains() {
        let recorder = Recorder {
            members: vec![Subject::default(), Subject::default()],
            observers: vec![Observer::default(), Observer::default()],
            changes: vec![
                (0, (0, 1), 1),
                (0, (1, 0), 1),
                (10, (1, 0), 2),
                (20, (1, 0), 1),
                (30, (1, 1), 3),
            ],
            ..Recorder::default()
        };
        let all = [[0, 1, 2, 1], [10, 2, 1, 2], [20, 2, 1, 1], [30, 3, 1, 3]];
        assert_eq!(recorder.frames(10, 35), all);
        assert_eq!(recorder.frames(20, 35), [[0, 1, 2, 1], [35, 3, 1, 3]]);
        assert_eq!(json_bytes(&recorder.frames(20, 35)), "0,1,2,1,35,3,1,3,".len());
    }
}
