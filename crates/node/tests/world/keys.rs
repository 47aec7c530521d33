//! A member's own keys: readers see only states that the owner had, in order, and in the end the
//! last one.

use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use headcount::store::{Batch, Change, Changes, Error, Key, ServingChange};
use headcount::{Builder, Name, Node};
use tokio::time::Instant;

use crate::SECOND;
use crate::hosts::Process;
use crate::members::is_host;
use crate::setup::Random;
use crate::world::{World, at_once, ensure, numbers, value};

/// The limit of a member's keys. It is small, so that writes reach it often.
pub(crate) const STORE_BYTES: usize = 64 << 10;

/// Every batch sets this key to the number of its process and its own number, the version.
pub(crate) const PROCESS: &str = "k/process";

type Keys = BTreeMap<Key, Bytes>;

pub(crate) struct State {
    /// The keys of this process in each version.
    versions: Vec<Keys>,
    /// The latest version that it has read of each process.
    seen: BTreeMap<usize, usize>,
    watch: Changes,
    watched: BTreeMap<(Name, Key), Bytes>,
    serving_watch: Changes<ServingChange>,
    serving: BTreeMap<Name, Bytes>,
}

pub(crate) fn configure(builder: Builder, process: usize) -> Builder {
    builder.store_bytes(STORE_BYTES).initial_key(PROCESS, value([process, 0], 0))
}

impl State {
    pub(crate) fn new(node: &Node) -> State {
        let store = node.store();
        let own = store.prefix("k/").into_iter().filter(|it| it.0.as_str() == node.name());
        State {
            versions: vec![own.map(|(_, key, value)| (key, value)).collect()],
            seen: BTreeMap::new(),
            watch: store.watch("k/"),
            watched: BTreeMap::new(),
            serving_watch: store.watch_serving(&[PROCESS]),
            serving: BTreeMap::new(),
        }
    }

    fn version(&self) -> usize {
        self.versions.len() - 1
    }

    /// What the keys take of the limit.
    pub(crate) fn bytes(&self) -> usize {
        bytes(&self.versions[self.version()])
    }
}

fn bytes(keys: &Keys) -> usize {
    keys.iter().map(|(key, value)| 32 + key.len() + value.len()).sum()
}

pub(crate) fn act(world: &Rc<World>, process: &Rc<Process>, random: &mut Random) {
    let own = Rc::clone(process);
    match random.below(10) {
        0 => write_conditionally(world, process),
        1 => world.spawn(async move |world| spread(world, &own).await),
        2 => world.spawn(async move |world| refresh(world, &own).await),
        _ => write(world, process, random),
    }
}

fn write(world: &World, process: &Process, random: &mut Random) {
    let (store, state) = (process.node.store(), &mut *process.keys.borrow_mut());
    let stamp = [process.number, state.version() + 1];
    let (mut batch, mut keys) = (Batch::default(), state.versions[state.version()].clone());
    for _ in 0..=random.below(3) {
        let key = Key::from(format!("k/{}", random.below(8)));
        if let Some(bytes) = random.pick(&[None, Some(0), Some(2_000), Some(20_000)]) {
            batch.set(key.clone(), value(stamp, bytes));
            keys.insert(key, value(stamp, bytes));
        } else {
            batch.delete(key.clone());
            keys.remove(&key);
        }
    }
    batch.set(PROCESS, value(stamp, 0));
    keys.insert(PROCESS.into(), value(stamp, 0));
    let (result, needed) = (store.write(batch), bytes(&keys));
    let is_full = needed + process.messages.borrow().kept_bytes() > STORE_BYTES;
    let is_right = result.is_ok() && needed <= STORE_BYTES
        || is_full && matches!(result, Err(Error::Total { .. }));
    ensure!(world, Keys, is_right, "{process} writes {needed} bytes: {result:?}");
    state.versions.extend(result.is_ok().then_some(keys));
    store.set_for("leader/group", vec![0; 2_000], SECOND).expect("it has room of its own");
}

fn write_conditionally(world: &World, process: &Process) {
    let (store, key) = (process.node.store(), "candidate/group");
    // The keys of an evicted member are hidden, also from itself, so they have no revisions.
    if store.get(process.node.name(), PROCESS).is_some() {
        let before =
            store.get_with_revision(process.node.name(), key).map(|(_, revision)| revision);
        let mut batch = Batch::default();
        batch.set(key, before.map_or(0, |before| before.revision).to_string());
        let results = [(); 2].map(|()| store.write_if(key, before, batch.clone()));
        ensure!(world, Keys, matches!(results, [Ok(_), Err(Error::Changed(_))]), "{results:?}");
    }
}

/// Whether a reader lacks a version of a writer's keys, although it takes that process for the member.
fn lacks(reader: &Process, writer: &Process, version: usize) -> bool {
    let state = reader.node.store().member(writer.node.name()).filter(|it| writer.is(&it.member));
    state.is_some_and(|it| it.keys.get(PROCESS).map(|stamp| numbers(stamp)[1]) < Some(version))
}

/// Each live member that `spread` does not report has the write.
async fn spread(world: &World, writer: &Process) {
    let (readers, version, began) =
        (world.running(), writer.keys.borrow().version(), Instant::now());
    let Ok(revision) = writer.node.store().delete("absent") else { return };
    let missing = writer.node.store().spread(revision, SECOND).await;
    ensure!(world, Keys, began.elapsed() < SECOND * 11 / 10, "{writer} spreads too long");
    for reader in readers.iter().filter(|reader| writer.sees(reader)) {
        let is_reported = missing.iter().any(|name| name == reader.node.name());
        ensure!(
            world,
            Keys,
            is_reported || !lacks(reader, writer, version),
            "{writer} has not spread to {reader}"
        );
    }
}

/// After `refresh`, the reader has the earlier writes of each live member that is not reported.
async fn refresh(world: &World, reader: &Process) {
    let writers = world.running().into_iter().filter(|writer| reader.sees(writer));
    let written = Vec::from_iter(writers.map(|it| (Rc::clone(&it), it.keys.borrow().version())));
    let missing = reader.node.store().refresh(SECOND).await;
    for (writer, version) in written {
        let is_reported = missing.iter().any(|name| name == writer.node.name());
        ensure!(
            world,
            Keys,
            is_reported || !lacks(reader, &writer, version),
            "{reader} has not refreshed {writer}"
        );
    }
}

pub(crate) fn check(world: &World, reader: &Process) {
    if !world.setup.has_messages {
        return;
    }
    for member in reader.node.store().snapshot() {
        let Some([number, version]) = member.keys.get(PROCESS).map(|it| numbers(it)) else {
            ensure!(
                world,
                Keys,
                member.keys.iter().count() == 0,
                "{reader} sees a part of a batch"
            );
            continue;
        };
        let writer = &world.processes.borrow()[number];
        ensure!(
            world,
            Keys,
            writer.is(&member.member),
            "{reader} gives the keys of {writer} to another"
        );
        let before = reader.keys.borrow_mut().seen.insert(number, version);
        ensure!(
            world,
            Keys,
            before <= Some(version),
            "{reader} sees an earlier state of {writer} again"
        );
        let keys: Keys =
            member.keys.prefix("k/").map(|(key, it)| (key.clone(), it.clone())).collect();
        let has_existed = keys == writer.keys.borrow().versions[version];
        ensure!(world, Keys, has_existed, "{reader} sees a state that {writer} never had");
    }

    let state = &mut *reader.keys.borrow_mut();
    while let Some(change) = at_once(state.watch.next()).flatten() {
        match change {
            Change::Set { member, key, value } => _ = state.watched.insert((member, key), value),
            Change::Deleted { member, key } => _ = state.watched.remove(&(member, key)),
            Change::Reset { member } => state.watched.retain(|(name, _), _| *name != member),
        }
    }
    let read = reader.node.store().prefix("k/").into_iter();
    let read: BTreeMap<_, _> = read.map(|(member, key, value)| ((member, key), value)).collect();
    ensure!(world, Stream, state.watched == read, "{reader} watches other keys than it reads");
    while let Some(change) = at_once(state.serving_watch.next()).flatten() {
        let (before, after) = match change {
            ServingChange::Added(current) => (None, Some(current)),
            ServingChange::Updated { previous, current } => (Some(previous), Some(current)),
            ServingChange::Removed(previous) => (Some(previous), None),
            change => panic!("{change:?}"),
        };
        let was_known = before.is_none_or(|it| {
            state.serving.remove(it.member.name()).as_ref() == it.keys.get(PROCESS)
        });
        let after =
            after.and_then(|it| Some((it.member.name().clone(), it.keys.get(PROCESS)?.clone())));
        let is_new = after.is_none_or(|(name, stamp)| state.serving.insert(name, stamp).is_none());
        ensure!(
            world,
            Stream,
            was_known && is_new,
            "the serving members of {reader} form no chain"
        );
    }
}

/// What a reader still lacks of a writer, or still has in excess.
pub(crate) fn differ(world: &World, reader: &Process, writer: &Process) -> Option<String> {
    let (store, name, members) = (reader.node.store(), writer.node.name(), reader.node.members());
    let last = writer.keys.borrow().versions.last()?.get(PROCESS).cloned();
    let serves = members.serving().any(|member| writer.is(member));
    let is_of_live_host = |it: &(Name, Key, Bytes)| {
        members.get(it.0.as_str()).is_some_and(|it| it.is_live() && is_host(it))
    };
    check(world, reader);
    let watched = reader.keys.borrow().serving.get(writer.member.name()).cloned();
    let difference = if store.get(name, PROCESS) != last {
        "their keys"
    } else if !store.prefix(PROCESS).iter().all(is_of_live_host) {
        "the keys of dead members"
    } else if store.get(name, "leader/group").is_some() {
        "expired keys"
    } else {
        (watched != last.filter(|_| serves)).then_some("the watch of serving members")?
    };
    Some(difference.to_owned())
}
