//! A member's own keys: readers see only states that the owner had, in order, and in the end the
//! last one.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use headcount::store::{Batch, Change, Changes, Error, Key, ServingChange};
use headcount::{Builder, Name, Node};
use tokio::time::Instant;

use super::world::{Process, World};
use super::{SECOND, at_once, numbers, value};

/// The limit of a member's keys. It is small, so that writes reach it often.
pub(super) const STORE_BYTES: usize = 64 << 10;

/// Every batch sets this key to the number of its process and its own number, the version.
pub(super) const PROCESS: &str = "k/process";

type Keys = BTreeMap<Key, Bytes>;

pub(super) struct State {
    /// The keys of this process in each version.
    versions: Vec<Keys>,
    /// The latest version that it has read of each process.
    seen: BTreeMap<usize, usize>,
    watch: Changes,
    watched: BTreeMap<(Name, Key), Bytes>,
    serving_watch: Changes<ServingChange>,
    serving: BTreeMap<Name, Bytes>,
}

pub(super) fn configure(builder: Builder, process: usize) -> Builder {
    builder.store_bytes(STORE_BYTES).initial_key(PROCESS, value([process, 0], 0))
}

impl State {
    pub(super) fn new(node: &Node) -> State {
        let store = node.store();
        State {
            versions: vec![store.prefix("k/").into_iter().map(|(_, k, v)| (k, v)).collect()],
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

    fn keys(&self) -> &Keys {
        &self.versions[self.version()]
    }

    /// What the keys take of the limit.
    pub(super) fn bytes(&self) -> usize {
        bytes(self.keys())
    }
}

fn bytes(keys: &Keys) -> usize {
    keys.iter().map(|(key, value)| 32 + key.len() + value.len()).sum()
}

pub(super) fn write(world: &mut World, process: &Process) {
    let (store, mut state) = (process.node.store(), process.state());
    let stamp = [process.number, state.keys.version() + 1];
    let (mut batch, mut keys) = (Batch::default(), state.keys.keys().clone());
    for _ in 0..=world.pick(3) {
        let key = Key::from(format!("k/{}", world.pick(8)));
        if let Some(bytes) = [None, Some(0), Some(2_000), Some(20_000)][world.pick(4)] {
            batch.set(key.clone(), value(stamp, bytes));
            keys.insert(key, value(stamp, bytes));
        } else {
            batch.delete(key.clone());
            keys.remove(&key);
        }
    }
    batch.set(PROCESS, value(stamp, 0));
    keys.insert(PROCESS.into(), value(stamp, 0));
    match store.write(batch) {
        Ok(_) => {
            assert!(bytes(&keys) <= STORE_BYTES, "{process} exceeds the limit");
            state.keys.versions.push(keys);
        }
        Err(error) => {
            let needed = bytes(&keys) + state.messages.kept_bytes();
            assert!(matches!(error, Error::Total { .. }) && needed > STORE_BYTES, "{error}");
        }
    }
    store.set_for("leader/group", vec![0; 2_000], SECOND).expect("it has room of its own");
}

pub(super) fn write_conditionally(process: &Process) {
    let (store, key) = (process.node.store(), "candidate/group");
    // The keys of an evicted member are hidden, also from itself, so they have no revisions.
    if store.get(process.node.name(), PROCESS).is_none() {
        return;
    }
    let before = store.get_with_revision(process.node.name(), key).map(|(_, revision)| revision);
    let mut batch = Batch::default();
    batch.set(key, before.map_or(0, |before| before.revision).to_string());
    store.write_if(key, before, batch.clone()).expect("the revision is current");
    assert!(matches!(store.write_if(key, before, batch), Err(Error::Changed(_))));
}

/// The version of a writer's keys that a reader has. `None` unless the reader takes that process
/// for the member.
fn version_at(reader: &Process, writer: &Process) -> Option<Option<usize>> {
    let state = reader.node.store().member(writer.node.name())?;
    writer.is(&state.member).then(|| state.keys.get(PROCESS).map(|stamp| numbers(stamp)[1]))
}

/// Each live member that `spread` does not report has the write.
pub(super) fn spread(world: &mut World, writer: &Arc<Process>) {
    let (writer, readers) = (Arc::clone(writer), world.running());
    let version = writer.state().keys.version();
    let revision = writer.node.store().delete("absent").expect("a valid key");
    world.spawn(async move {
        let start = Instant::now();
        let missing = writer.node.store().spread(revision, SECOND).await;
        assert!(start.elapsed() < SECOND * 11 / 10);
        for reader in readers.iter().filter(|reader| writer.sees(reader)) {
            let is_reported = missing.iter().any(|name| name == reader.node.name());
            let has_it = version_at(reader, &writer).is_none_or(|it| it >= Some(version));
            assert!(is_reported || has_it, "{reader} lacks what {writer} has spread");
        }
    });
}

/// After `refresh`, the reader has the earlier writes of each live member that is not reported.
pub(super) fn refresh(world: &mut World, reader: &Arc<Process>) {
    let (reader, writers) = (Arc::clone(reader), world.running());
    world.spawn(async move {
        let writers = writers.iter().filter(|writer| reader.sees(writer));
        let written: Vec<_> = writers.map(|it| (it, it.state().keys.version())).collect();
        let missing = reader.node.store().refresh(SECOND).await;
        for (writer, version) in written {
            let is_reported = missing.iter().any(|name| name == writer.node.name());
            let has_it = version_at(&reader, writer).is_none_or(|it| it >= Some(version));
            assert!(is_reported || has_it, "{reader} has refreshed, but lacks a write of {writer}");
        }
    });
}

pub(super) fn check(world: &World, reader: &Process) {
    for member in reader.node.store().snapshot() {
        let Some([number, version]) = member.keys.get(PROCESS).map(|it| numbers(it)) else {
            assert_eq!(member.keys.iter().count(), 0, "{reader} sees a part of a batch");
            continue;
        };
        let writer = &world.processes[number];
        assert!(writer.is(&member.member), "{reader} gives the keys of {writer} to another");
        let before = reader.state().keys.seen.insert(number, version);
        assert!(before <= Some(version), "{reader} sees an earlier state of {writer} again");
        let keys: Keys = member.keys.prefix("k/").map(|(k, v)| (k.clone(), v.clone())).collect();
        let has_existed = keys == writer.state().keys.versions[version];
        assert!(has_existed, "{reader} sees a state that {writer} never had");
    }
    check_watches(reader, &mut reader.state().keys);
}

fn check_watches(reader: &Process, state: &mut State) {
    while let Some(change) = at_once(state.watch.next()).flatten() {
        match change {
            Change::Set { member, key, value } => _ = state.watched.insert((member, key), value),
            Change::Deleted { member, key } => _ = state.watched.remove(&(member, key)),
            Change::Reset { member } => state.watched.retain(|(name, _), _| *name != member),
        }
    }
    let read = reader.node.store().prefix("k/").into_iter();
    let read: BTreeMap<_, _> = read.map(|(member, key, value)| ((member, key), value)).collect();
    assert!(state.watched == read, "{reader} watches other keys than it reads");
    while let Some(change) = at_once(state.serving_watch.next()).flatten() {
        let (before, after) = match change {
            ServingChange::Added(current) => (None, Some(current)),
            ServingChange::Updated { previous, current } => (Some(previous), Some(current)),
            ServingChange::Removed(previous) => (Some(previous), None),
            change => panic!("{change:?}"),
        };
        if let Some(before) = before {
            assert_eq!(
                state.serving.remove(before.member.name()).as_ref(),
                before.keys.get(PROCESS)
            );
        }
        if let Some(after) = after {
            let stamp = after.keys.get(PROCESS).expect("it is required").clone();
            assert_eq!(state.serving.insert(after.member.name().clone(), stamp), None);
        }
    }
}

/// What a reader still lacks of a writer, or still has in excess.
pub(super) fn differ(reader: &Process, writer: &Process) -> Option<&'static str> {
    let (store, name) = (reader.node.store(), writer.node.name());
    let last = writer.state().keys.keys().get(PROCESS).cloned();
    let members = reader.node.members();
    let serves = members.serving().any(|member| writer.is(member));
    let watched = reader.state().keys.serving.iter().find(|it| it.0 == name).map(|it| it.1.clone());
    if store.get(name, PROCESS) != last {
        Some("their keys")
    } else if store.prefix(PROCESS).len() != members.live_len() {
        Some("the keys of dead members")
    } else if !store.prefix("leader/").is_empty() {
        Some("expired keys")
    } else {
        (watched != last.filter(|_| serves)).then_some("the watch of serving members")
    }
}
