//! Shared maps: the latest write wins, no entry is dropped, no deleted entry returns, a confirmed write
//! has a copy, and `complete` waits for the data.
//!
//! A few keys are overwritten, and never deleted. All others are written once, and deleted at most
//! once. No reader sees a deletion, so a *marker* follows it: who has the marker has had the deletion.

use std::rc::Rc;
use std::time::Duration;

use headcount::Node;
use headcount::store::{Changes, EntryChange, Key, SharedMap};
use tokio::time::{Instant, sleep};

use crate::SECOND;
use crate::hosts::Process;
use crate::ledger::{ENTRY, Ledger, Versions};
use crate::setup::{Maps, Random};
use crate::world::{World, at_once, ensure, numbers, value};

/// A node saves its own write within this time.
const SAVED_AFTER: Duration = Duration::from_millis(1_100);

/// A node that is catching up saves what it receives within this time.
const COPY_SAVED_AFTER: Duration = Duration::from_secs(15);

const MARKER: &str = "gone ";

pub(crate) struct State {
    watch: Changes<EntryChange>,
    is_complete: bool,
    /// Since when the node has its cluster's data, and no doubt.
    current_since: Option<Instant>,
}

impl State {
    pub(crate) fn new(node: &Node) -> State {
        State { watch: map(node).watch(), is_complete: false, current_since: None }
    }
}

pub(crate) fn map(node: &Node) -> SharedMap {
    node.store().map("m", None)
}

/// Returns the number of the write, unless the maps are full or closed.
pub(crate) fn put(
    world: &World,
    process: &Process,
    key: &str,
    bytes: Option<usize>,
) -> Option<usize> {
    let number = world.ledger.borrow().writes.len();
    match bytes {
        Some(bytes) => map(&process.node).put(key, value([number, 0], bytes)).ok()?,
        None => map(&process.node).delete(key).ok()?,
    }
    world.note(format!(
        "{process} {} {key}: write {number}",
        if bytes.is_some() { "puts" } else { "deletes" }
    ));
    let key = format!("{ENTRY}{key}");
    world.ledger.borrow_mut().add(&key, bytes.is_none());
    process.holdings.borrow_mut().hold(&key, number, Some(SAVED_AFTER));
    Some(number)
}

fn deletable(world: &World, process: &Process) -> Vec<Key> {
    let ledger = world.ledger.borrow();
    let is_deleted = |key: &str| ledger.removals.contains_key(&format!("{ENTRY}{key}"));
    let keys = map(&process.node).keys().into_iter();
    keys.filter(|key| key.starts_with('e') && !is_deleted(key)).collect()
}

pub(crate) fn write(world: &Rc<World>, process: &Rc<Process>, random: &mut Random) {
    let (ledger, deletable) = (world.ledger.borrow(), deletable(world, process));
    let overwritten = format!("v{}", random.below(4));
    let (key, bytes) = match random.below(5) {
        0 | 1 if !deletable.is_empty() => {
            (deletable[random.below(deletable.len())].to_string(), None)
        }
        // The longer values do not fit into a datagram.
        2 if ledger.is_ordered(&format!("{ENTRY}{overwritten}")) => {
            (overwritten, Some(random.pick(&[0, 1_500])))
        }
        _ => (format!("e{}", ledger.writes.len()), Some(0)),
    };
    drop(ledger);

    let Some(number) = put(world, process, &key, bytes) else { return };
    if bytes.is_none() || random.chance(0.5) {
        let process = Rc::clone(process);
        world.spawn(async move |world| confirm(world, &process, &key, number).await);
    }
}

pub(crate) async fn confirm(world: &World, process: &Process, key: &str, number: usize) {
    let (began, had_peer) = (Instant::now(), process.has_peer());
    if map(&process.node).delivered(3 * SECOND).await.is_err() || !process.runs() {
        return;
    }
    if world.ledger.borrow().writes[number].is_removal {
        put(world, process, &format!("{MARKER}{key}"), Some(0));
    } else if !world.ledger.borrow().is_overtaken(number) && !world.has_copy(process, number, began)
    {
        let is_in_file = world.setup.files[process.host] && !(had_peer && process.has_peer());
        ensure!(world, ConfirmedWithoutCopy, is_in_file, "write {number} of {process}");
    }
    process.holdings.borrow_mut().hold(&format!("{ENTRY}{key}"), number, Some(Duration::ZERO));
}

/// Deletes a few entries, and then so many of another map that the nodes may forget the first deletions.
/// The later ones may then expire, or be overwritten.
pub(crate) async fn purge(world: &World, process: &Process, random: &mut Random) {
    for key in deletable(world, process).iter().take(random.below(4)) {
        let Some(number) = put(world, process, key, None) else { return };
        confirm(world, process, key, number).await;
        if !process.runs() {
            return;
        }
    }
    let (count, ending) = (100 + random.below(400), random.below(3));
    world.note(format!(
        "{process} deletes {count} entries, and {}",
        ["stops", "refills", "they expire"][ending]
    ));
    find_excuses(world, true);
    world.ledger.borrow_mut().last_purge = Some(Instant::now());
    let store = process.node.store();
    let map = if ending == 2 { store.map("q", Some(10 * SECOND)) } else { store.map("p", None) };
    (0..count).for_each(|key| _ = map.delete(format!("{key:03}")));
    sleep(random.up_to(&[SECOND, 10 * SECOND])).await;
    if ending == 1 && process.runs() {
        (0..count).for_each(|key| _ = map.put(format!("{key:03}"), ""));
    }
}

pub(crate) fn observe(world: &World, process: &Process) {
    let (state, holdings) = (&mut process.maps.borrow_mut(), &mut process.holdings.borrow_mut());
    let is_current = state.is_complete && process.node.doubt().is_none();
    state.current_since = is_current.then(|| state.current_since.unwrap_or_else(Instant::now));
    if state.current_since.is_some_and(|since| since.elapsed() > SAVED_AFTER) {
        holdings.file_time = Some(Instant::now());
    }
    while let Some(change) = at_once(state.watch.next()).flatten() {
        match change {
            EntryChange::Set { key, value } => {
                let (name, number) = (format!("{ENTRY}{key}"), numbers(&value)[0]);
                let before = holdings.shown.insert(name.clone(), number);
                // A value comes again if its timestamp is corrected, or its deletion forgotten.
                let may_repeat =
                    world.has_wrong_clock.get() || world.ledger.borrow().last_purge.is_some();
                let is_new = before < Some(number + usize::from(may_repeat));
                ensure!(world, Stream, is_new, "{process} sees an old {key} again");
                holdings.hold(&name, number, Some(COPY_SAVED_AFTER));
                if let Some(deleted) = key.strip_prefix(MARKER).map(|it| format!("{ENTRY}{it}")) {
                    let deletion = world.ledger.borrow().removals[&deleted];
                    holdings.hold(&deleted, deletion, Some(COPY_SAVED_AFTER));
                }
            }
            EntryChange::Deleted { key } => {
                let was_shown = holdings.shown.remove(&format!("{ENTRY}{key}")).is_some();
                ensure!(world, Stream, was_shown, "{process} sees the deletion of an absent {key}");
            }
        }
    }
}

pub(crate) fn check_watch(world: &World, process: &Process) {
    observe(world, process);
    let read = map(&process.node).entries().into_iter().map(|(_, value)| numbers(&value)[0]);
    let shown = &process.holdings.borrow().shown;
    let watched = shown.iter().filter(|(key, _)| key.starts_with(ENTRY)).map(|(_, number)| *number);
    ensure!(world, Stream, read.eq(watched), "{process} watches other entries than it reads");
}

/// Marks the writes that a limit of the manual may undo. Unless `is_last_look`, a deletion gets a second
/// to spread.
pub(crate) fn find_excuses(world: &World, is_last_look: bool) {
    let running = world.running();
    running.iter().for_each(|process| observe(world, process));
    let Ledger { writes, last_purge, .. } = &mut *world.ledger.borrow_mut();
    for process in &running {
        let peers =
            Vec::from_iter(running.iter().filter(|it| process.sees(it) && it.sees(process)));
        let since = peers.iter().map(|peer| peer.holdings.borrow().since).min();
        let own = process.holdings.borrow().since;
        process.holdings.borrow_mut().since = since.map_or(own, |since| since.min(own));

        let (holdings, has_doubt) = (process.holdings.borrow(), process.node.doubt().is_some());
        let open = writes
            .iter_mut()
            .enumerate()
            .filter(|(_, it)| !it.is_excused && it.key.starts_with(ENTRY));
        for (number, write) in open {
            let lacks = |it: &Process| it.holdings.borrow().version(&write.key) < Some(number);
            write.is_excused = if write.is_removal {
                // A running member has missed it, or old hosts have started without a newer one.
                holdings.shown.contains_key(&write.key)
                    && (is_last_look || write.at.elapsed() > SECOND)
                    && (process.started < write.at || !has_doubt && lacks(process))
            } else {
                // The cluster from before the write goes on without it.
                *last_purge > Some(write.at)
                    && holdings.since < write.at
                    && lacks(process)
                    && peers.iter().all(|peer| lacks(peer))
            };
        }
    }
}

/// A leave has reported that its writes are delivered.
pub(crate) fn check_hand_over(world: &World, process: &Process, shown: &Versions, began: Instant) {
    for (key, &number) in shown.iter().filter(|(key, _)| key.starts_with(ENTRY)) {
        let may_be_gone =
            world.ledger.borrow().is_overtaken(number) || world.ledger.borrow().excuses(number);
        let is_safe = may_be_gone
            || world.setup.files[process.host]
            || world.has_copy(process, number, began);
        ensure!(world, ConfirmedWithoutCopy, is_safe, "{process} has left with the only {key}");
    }
}

/// A process that completes must have what all others had at its start.
pub(crate) fn await_complete(world: &Rc<World>, process: &Rc<Process>) {
    if world.setup.maps == Maps::Large && process.number == 0 {
        (0..24)
            .for_each(|number| _ = put(world, process, &format!("archive {number}"), Some(50_000)));
    }
    let others =
        Vec::from_iter(world.running().into_iter().filter(|it| it.number != process.number));
    let mut known = others.first().map(|it| it.holdings.borrow().shown.clone()).unwrap_or_default();
    known.retain(|key, _| key.starts_with(ENTRY));
    let (world, process) = (Rc::clone(world), Rc::clone(process));
    Rc::clone(&world).watch(async move {
        if process.node.store().complete().await.is_err() || !process.runs() {
            return;
        }
        process.maps.borrow_mut().is_complete = true;
        observe(&world, &process);
        // After ten seconds, new members take themselves for the whole cluster.
        if process.started.elapsed() > 9 * SECOND
            || !others.iter().any(|it| it.runs() && process.sees(it))
        {
            return;
        }
        let peers = world.processes.borrow().clone();
        let may_prove =
            |it: &&Rc<Process>| it.ended.get().is_none_or(|ended| ended >= process.started);
        let peers =
            Vec::from_iter(peers.iter().filter(may_prove).filter(|it| it.number != process.number));
        for (key, number) in known {
            let has = |it: &Process| it.holdings.borrow().shown.get(&key) >= Some(&number);
            let is_old =
                |it: &Process| it.started < process.started || it.maps.borrow().is_complete;
            let ledger = world.ledger.borrow();
            let may_lack = ledger.is_overtaken(number)
                || ledger.writes[number].at + world.settle_time() > process.started
                || peers.iter().any(|peer| is_old(peer) && !has(peer));
            ensure!(world, CompleteWithoutData, has(&process) || may_lack, "{process} lacks {key}");
        }
    });
}
