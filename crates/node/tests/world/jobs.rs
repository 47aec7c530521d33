//! Jobs: none takes a step in doubt, none runs twice in a calm cluster, and in the end each key has one.

use std::collections::BTreeMap;
use std::mem::DropGuard;
use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use headcount::ownership::{Job, Jobs};
use headcount::store::SharedMap;
use headcount::{Doubt, Node, Serving, WeakNode};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use crate::SECOND;
use crate::hosts::Process;
use crate::members::is_host;
use crate::settle::Difference;
use crate::setup::{Random, Seeds};
use crate::world::{World, ensure};
use crate::wrong::Wrong;

/// Members that have not met yet may run a job twice for this long.
const OVERLAP_MAX: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Mode {
    Plain,
    GoOnAloneAfter(Duration),
    Quorum,
}

struct Run {
    key: String,
    value: Bytes,
    process: usize,
    began: Instant,
}

#[derive(Default)]
struct Runs {
    running: BTreeMap<usize, Run>,
    begun: usize,
    /// The list has this many keys more than the first eight.
    more_keys: usize,
    /// A process whose job took a step in doubt, or without a required quorum.
    wrong_step: Option<usize>,
    /// A key whose job has started beside another since the last check.
    overlap: Option<String>,
}

#[derive(Clone, Default)]
pub(crate) struct Journal {
    runs: Arc<Mutex<Runs>>,
    /// Makes one job panic, fail or return.
    fault: Arc<Notify>,
}

impl Journal {
    fn runs(&self) -> MutexGuard<'_, Runs> {
        self.runs.lock().expect("no job panics with the lock")
    }

    fn keys(&self) -> Vec<String> {
        (0..8 + self.runs().more_keys).map(|number| format!("job-{number:02}")).collect()
    }

    pub(crate) async fn work(
        self,
        node: WeakNode,
        process: usize,
        mode: Mode,
        job: Job,
    ) -> Result<(), &'static str> {
        let run = Run {
            key: job.key().to_owned(),
            value: job.value().clone(),
            process,
            began: Instant::now(),
        };
        if self.runs().running.values().any(|other| other.key == run.key) {
            self.runs().overlap = Some(run.key.clone());
        }
        let number = self.runs().begun;
        self.runs().begun += 1;
        self.runs().running.insert(number, run);
        let _run = DropGuard::new(number, |number| _ = self.runs().running.remove(&number));
        while !job.is_stopping() {
            if !node.upgrade().is_some_and(|node| may_work(&node, mode)) {
                self.runs().wrong_step = Some(process);
            }
            tokio::select! {
                biased;
                () = job.stopping() => {}
                () = sleep(SECOND) => {}
                () = self.fault.notified() => match number % 3 {
                    0 => return Ok(()),
                    1 => return Err("a fault"),
                    // Unlike `panic!`, this prints nothing.
                    _ => std::panic::resume_unwind(Box::new(())),
                },
            }
        }
        // The job commits its work.
        sleep(SECOND / 2).await;
        Ok(())
    }
}

fn may_work(node: &Node, mode: Mode) -> bool {
    match mode {
        Mode::Plain => node.doubt().is_none(),
        Mode::GoOnAloneAfter(_) => matches!(node.doubt(), None | Some(Doubt::Alone { .. })),
        Mode::Quorum => node.doubt().is_none() && node.quorum().is_majority(),
    }
}

fn work_list(node: &Node) -> SharedMap {
    node.store().map("work", None)
}

/// Starts the runner of the next process.
pub(crate) fn start(world: &World, node: &Node) -> Option<Jobs> {
    let (mode, changes) = (world.setup.jobs?, node.watch_ownership(is_host));
    let changes = match mode {
        Mode::Plain => changes,
        Mode::GoOnAloneAfter(time) => changes.go_on_alone_after(time),
        Mode::Quorum => changes.require_quorum(),
    };
    let (journal, weak, number) =
        (world.jobs.clone(), node.downgrade(), world.processes.borrow().len());
    let work = move |job| journal.clone().work(weak.clone(), number, mode, job);
    Some(match world.setup.has_jobs_from_map {
        true => changes.spawn_map_jobs(work_list(node), work),
        false => changes.spawn_jobs(world.jobs.keys(), work),
    })
}

pub(crate) async fn stop(world: &World, process: &Process) {
    let Some(jobs) = &process.jobs else { return };
    jobs.stop(2 * SECOND).await;
    let has_job = world.jobs.runs().running.values().any(|run| run.process == process.number);
    ensure!(world, JobInDoubt, !has_job, "a job of {process} outlives its runner");
}

/// Lets jobs fail, or changes the work.
pub(crate) fn act(world: &World, process: &Process, random: &mut Random) {
    if random.chance(0.3) {
        (0..3).for_each(|_| world.jobs.fault.notify_one());
    } else if world.setup.has_jobs_from_map {
        // Few values, so that some writes change nothing, and some undo a change.
        for key in world.jobs.keys() {
            let value = random.pick(&[None, Some("1"), Some("2"), Some("2")]);
            let map = work_list(&process.node);
            _ = match value {
                Some(value) => map.put(key, value),
                None => map.delete(key),
            };
        }
    } else {
        world.jobs.runs().more_keys = random.below(8);
        world
            .running()
            .iter()
            .flat_map(|it| &it.jobs)
            .for_each(|it| it.set_keys(world.jobs.keys()));
    }
}

pub(crate) fn check(world: &World) {
    let is_strict = world.moves.borrow().is_strict(world, world.setup.jobs == Some(Mode::Quorum));
    let overlap = world.jobs.runs().overlap.take().filter(|_| is_strict);
    ensure!(world, JobRunsTwice, overlap.is_none(), "{overlap:?} has started too early");
    let runs = world.jobs.runs();
    ensure!(world, JobInDoubt, runs.wrong_step.is_none(), "process {:?}", runs.wrong_step);
    let mut first = BTreeMap::new();
    for run in
        runs.running.values().filter(|run| world.is_calm.get() && run.began.elapsed() > OVERLAP_MAX)
    {
        let Some(other) = first.insert(&run.key, run.process) else { continue };
        let [one, other] = [run.process, other].map(|it| Rc::clone(&world.processes.borrow()[it]));
        // Only the DNS name lists every process that ran at a start.
        let is_founder = |process: &Process| {
            let is_own = |seed: &_| *seed == process.node.address();
            matches!(world.setup.seeds, Seeds::Fixed(_)) && process.seeds.iter().all(is_own)
        };
        // A process that joins a founder is in its new cluster.
        let splits = |it: &Rc<Process>| is_founder(it) && it.sees(&one) != it.sees(&other);
        let is_split = is_founder(&one) || is_founder(&other) || world.running().iter().any(splits);
        let wrong = match world.clusters().len() {
            _ if is_split => Wrong::FounderRunsEveryJob,
            1 => Wrong::JobRunsTwice,
            _ => Wrong::NoCommonSeed,
        };
        world.report(wrong, format!("{} runs on {one} and {other}", run.key));
    }
}

/// Each key must have one job with its latest value, if any member can work.
pub(crate) fn difference(world: &World, cluster: &[Rc<Process>]) -> Option<Difference> {
    let mode = world.setup.jobs?;
    let serves =
        |it: &&Rc<Process>| it.node.own().is_some_and(|own| own.serving() == Serving::Serving);
    cluster
        .iter()
        .filter(serves)
        .find(|it| it.node.doubt().is_none() && may_work(&it.node, mode))?;
    let expected: Vec<(String, Bytes)> = match world.setup.has_jobs_from_map {
        true => work_list(&cluster[0].node)
            .entries()
            .into_iter()
            .map(|(key, it)| (key.to_string(), it))
            .collect(),
        false => world.jobs.keys().into_iter().map(|key| (key, Bytes::new())).collect(),
    };

    let (runs, mut found) = (world.jobs.runs(), Vec::new());
    for process in cluster {
        let own = runs.running.values().filter(|run| run.process == process.number);
        let mut own = Vec::from_iter(own.map(|run| (run.key.clone(), run.value.clone())));
        own.sort();
        if !own.iter().map(|(key, _)| key).eq(&process.jobs.as_ref()?.running()) {
            return Some((Wrong::Stream, format!("{process} lists other jobs than it runs")));
        }
        found.extend(own);
    }
    found.sort();
    let wrong =
        match cluster.iter().filter(serves).any(|it| it.node.doubt() == Some(Doubt::Joining)) {
            _ if found == expected => return None,
            _ if found.len() > expected.len() => Wrong::JobRunsTwice,
            true => Wrong::KeyAtJoiningMember,
            false => Wrong::KeyWithoutJob,
        };
    Some((wrong, format!("the jobs are {found:?}, and not {expected:?}")))
}
