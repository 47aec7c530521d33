//! Keys move with their state. In a calm cluster, a key has one holder and keeps its value. With a required
//! quorum, it has one holder and no stale value in all faults.
//!
//! Each node also has a map and a runner with other members than those of `owned` and `jobs`.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::ready;
use std::mem::DropGuard;
use std::rc::Rc;
use std::sync::{Arc, Mutex};

use headcount::ownership::{Job, Jobs, OwnedMap};
use headcount::{Leave, Member, Node, Serving};
use tokio::time::{Instant, sleep};

use crate::SECOND;
use crate::hosts::Process;
use crate::members::is_host;
use crate::owned::KEYS;
use crate::settle::Difference;
use crate::setup::Seeds;
use crate::world::{World, at_once, ensure};
use crate::wrong::Wrong;

pub(crate) struct State {
    /// Each value is the number of its last write.
    pub(crate) counts: OwnedMap<u64>,
    pub(crate) side_map: RefCell<OwnedMap<()>>,
    side_jobs: Jobs,
}

#[derive(Default)]
pub(crate) struct Truth {
    writes: u64,
    last_writes: [u64; KEYS.len()],
    /// Whether the value of each key must survive.
    is_protected: [bool; KEYS.len()],
    /// Only graceful steps have followed the last calm.
    is_graceful: bool,
    /// Since the last calm, something has happened in which a quorum promises nothing.
    is_excused: bool,
    /// Since when each host has been cut off from a host that it lists as live.
    cuts: BTreeMap<(usize, usize), Instant>,
    side_runs: Arc<Mutex<Runs>>,
}

#[derive(Default)]
struct Runs {
    running: BTreeMap<String, usize>,
    has_overlap: bool,
}

fn is_beside(member: &Member) -> bool {
    is_host(member) && member.zone() != "zone-0"
}

async fn side_job(runs: Arc<Mutex<Runs>>, job: Job) -> Result<(), Infallible> {
    let change = |added: isize| {
        let Runs { running, has_overlap } = &mut *runs.lock().expect("no job panics");
        let count = running.entry(job.key().to_owned()).or_default();
        *count = count.saturating_add_signed(added);
        *has_overlap |= added > 0 && *count > 1;
    };
    change(1);
    let _run = DropGuard::new(-1, change);
    job.stopping().await;
    sleep(SECOND / 10).await;
    Ok(())
}

impl State {
    pub(crate) fn new(world: &World, node: &Node) -> Option<State> {
        let changes = |select: fn(&Member) -> bool| {
            let changes = node.watch_ownership(select);
            if world.setup.voters > 0 { changes.require_quorum() } else { changes }
        };
        let runs = Arc::clone(&world.moves.borrow().side_runs);
        world.setup.has_owned_map.then(|| State {
            counts: changes(is_host).into_named_map("counts"),
            side_map: changes(is_beside).into_map().into(),
            side_jobs: changes(is_beside)
                .spawn_jobs(KEYS, move |job| side_job(Arc::clone(&runs), job)),
        })
    }
}

impl Truth {
    /// Whether a key may have only one holder now.
    pub(crate) fn is_strict(&self, world: &World, requires_quorum: bool) -> bool {
        self.is_graceful && world.is_calm.get() || requires_quorum && !self.is_excused
    }

    pub(crate) fn excuse(&mut self) {
        self.is_excused = true;
    }
}

/// A process without another seed starts a cluster, and takes every key until its peers find it.
pub(crate) fn started(world: &World, process: &Process) {
    let is_founder = matches!(world.setup.seeds, Seeds::Fixed(_))
        && process.seeds.iter().all(|seed| *seed == process.node.address());
    world.moves.borrow_mut().is_graceful &= !is_founder;
}

pub(crate) fn begin_calm(world: &World) {
    let truth = &mut *world.moves.borrow_mut();
    (truth.is_graceful, truth.is_excused) = (true, false);
}

fn follow_faults(world: &World, running: &[Rc<Process>], truth: &mut Truth) {
    let (links, mut cuts) = (world.links.borrow(), BTreeMap::new());
    for (one, other) in running.iter().flat_map(|one| running.iter().map(move |it| (one, it))) {
        // Each has founded a cluster.
        let are_sure = one.node.doubt().is_none() && other.node.doubt().is_none();
        truth.is_graceful &= !are_sure || one.sees(other) || other.sees(one);

        let pair = [links[one.host][other.host], links[other.host][one.host]];
        if one.sees(other)
            && pair.iter().any(|it| it.cut || it.bytes_per_s.is_some() || !it.delay.is_zero())
        {
            let since =
                truth.cuts.get(&(one.host, other.host)).copied().unwrap_or_else(Instant::now);
            truth.is_excused |= one.node.quorum().is_majority()
                && since.elapsed() > 2 * one.node.parameters().detection_time;
            cuts.insert((one.host, other.host), since);
        }
    }
    truth.cuts = cuts;
    truth.is_graceful &= world.is_calm.get();
    // Hidden values are outdated if a peer ends before it replies.
    let hides = |it: &Rc<Process>| {
        it.moves.as_ref().is_some_and(|it| !it.counts.is_empty() && it.counts.owner("").is_none())
    };
    if !truth.is_graceful || running.iter().any(hides) {
        truth.is_protected = Default::default();
    }
}

pub(crate) fn access_all(world: &World, running: &[Rc<Process>]) {
    let truth = &mut *world.moves.borrow_mut();
    follow_faults(world, running, truth);
    let is_strict = truth.is_strict(world, world.setup.voters > 0);
    let has_overlap =
        std::mem::take(&mut truth.side_runs.lock().expect("no job panics").has_overlap);
    ensure!(world, JobRunsTwice, !(is_strict && has_overlap), "a job beside the others");

    let awake = running.iter().filter(|process| process.is_awake());
    let awake =
        Vec::from_iter(awake.filter_map(|process| Some((process, process.moves.as_ref()?))));
    for (index, key) in KEYS.iter().enumerate() {
        let mut holders = 0;
        for (process, state) in &awake {
            let access = at_once(state.counts.get_or_load(key, || ready(Ok::<_, Infallible>(0))));
            let Some(Ok(mut count)) = access else { continue };
            holders += 1;
            ensure!(
                world,
                TwoHolders,
                !is_strict || holders == 1,
                "{process} holds the count {key} too"
            );
            let is_latest = *count == truth.last_writes[index];
            ensure!(
                world,
                StaleValue,
                !is_strict || is_latest || *count == 0,
                "{process} has an old count {key}"
            );
            ensure!(
                world,
                ValueDropped,
                is_latest || !truth.is_protected[index],
                "{process} has lost the count {key}"
            );
            truth.writes += 1;
            (*count, truth.last_writes[index], truth.is_protected[index]) =
                (truth.writes, truth.writes, truth.is_graceful);
        }
        let holders =
            awake.iter().filter(|(_, state)| holds(&state.side_map.borrow(), key)).count();
        ensure!(world, TwoHolders, !is_strict || holders < 2, "the key {key} of the map beside");
    }
}

fn holds<T: Default>(map: &OwnedMap<T>, key: &str) -> bool {
    at_once(map.get_or_load(key, || ready(Ok::<_, Infallible>(T::default()))))
        .is_some_and(|it| it.is_ok())
}

/// Values may stay behind only if no member could take them.
pub(crate) fn check_leave(world: &World, process: &Process, leave: Leave, began: Instant) {
    let could_take = |it: &Rc<Process>| {
        let serves = it.node.own().is_some_and(|own| {
            own.serving() == Serving::Serving && own.since() < it.node.now() - began.elapsed()
        });
        serves
            && !it.is_leaving.get()
            && it.started + SECOND < began
            && it.moves.as_ref().is_some_and(|it| it.counts.takes_requests())
    };
    let truth = &mut *world.moves.borrow_mut();
    if !leave.values_moved {
        let has_successor =
            truth.is_graceful && world.setup.voters == 0 && world.running().iter().any(could_take);
        ensure!(world, ValueDropped, !has_successor, "{process} has left with values");
        truth.is_protected = Default::default();
    }
}

/// Each key must have one holder, if any member can take it.
pub(crate) fn difference(cluster: &[Rc<Process>]) -> Option<Difference> {
    let states = Vec::from_iter(cluster.iter().filter_map(|process| process.moves.as_ref()));
    let all_work =
        |has_owner: fn(&State) -> bool| !states.is_empty() && states.iter().all(|it| has_owner(it));
    for key in KEYS {
        let count = |holds: &dyn Fn(&State) -> bool| states.iter().filter(|it| holds(it)).count();
        let mut counts = Vec::new();
        if all_work(|it| it.counts.owner("").is_some()) {
            counts.push(count(&|it| holds(&it.counts, key)));
        }
        if all_work(|it| it.side_map.borrow().owner("").is_some()) {
            counts.push(count(&|it| holds(&it.side_map.borrow(), key)));
            counts.push(count(&|it| it.side_jobs.running().iter().any(|it| it == key)));
        }
        if counts.iter().any(|count| *count != 1) {
            return Some((Wrong::KeyWithoutJob, format!("the key {key} has {counts:?} holders")));
        }
    }
    None
}
