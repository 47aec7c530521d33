//! Shared maps: the latest write wins, a deleted entry stays deleted, and `complete` waits for the
//! whole transfer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use headcount::Node;
use headcount::store::{Changes, EntryChange, Error, Key, SharedMap};
use tokio::time::Instant;

use super::world::{Process, World};
use super::{SECOND, at_once, numbers, value};

/// The first process writes this many entries to the map `archive`. They need more than one reply.
const ARCHIVE_ENTRIES: usize = 24;

#[derive(Default)]
pub(super) struct Log {
    /// Each write with its process, its key, and whether it deletes. Its index is its time.
    writes: Vec<(usize, Key, bool)>,
    /// Whether new members have been on their own for so long that they took themselves for the
    /// whole cluster.
    were_all_new: Arc<AtomicBool>,
}

pub(super) struct State {
    watch: Changes<EntryChange>,
    watched: BTreeMap<Key, Bytes>,
    /// The latest write that this process has seen of each key.
    seen: BTreeMap<Key, usize>,
}

impl State {
    pub(super) fn new(node: &Node) -> State {
        State { watch: map(node).watch(), watched: BTreeMap::new(), seen: BTreeMap::new() }
    }
}

fn map(node: &Node) -> SharedMap {
    node.store().map("map", None)
}

/// Writes with a given time. The wall clock would make two runs of a seed differ.
fn put(map: &SharedMap, key: Key, value: Option<Bytes>, time: usize) {
    let written = UNIX_EPOCH + Duration::from_secs(1 + time as u64);
    assert_eq!(map.try_update(key, Some(written), |_| Ok::<_, Error>(value)), Ok(true));
}

pub(super) fn write(world: &mut World, process: &Process) {
    let (key, time) = (Key::from(format!("e{}", world.pick(16))), world.maps.writes.len());
    let bytes = [None, Some(0), Some(0), Some(10_000)][world.pick(4)];
    world.maps.writes.push((process.number, key.clone(), bytes.is_none()));
    put(&map(&process.node), key, bytes.map(|bytes| value([process.number, time], bytes)), time);
}

/// The time of the write of each entry.
pub(super) fn entries(process: &Process) -> BTreeMap<Key, usize> {
    map(&process.node).entries().into_iter().map(|(key, value)| (key, numbers(&value)[1])).collect()
}

pub(super) fn has_archive(process: &Process) -> bool {
    process.node.store().map("archive", None).entries().len() == ARCHIVE_ENTRIES
}

pub(super) fn await_complete(world: &mut World, process: &Arc<Process>) {
    if process.number == 0 {
        let archive = process.node.store().map("archive", None);
        for number in 0..ARCHIVE_ENTRIES {
            put(&archive, number.to_string().into(), Some(vec![0; 50_000].into()), 0);
        }
    }
    let (process, were_all_new) = (Arc::clone(process), Arc::clone(&world.maps.were_all_new));
    world.spawn(async move {
        let Ok(()) = process.node.ready().await else { return };
        assert!(process.number == 0 || process.node.members().len() > 1, "{process} is alone");
        let joined = Instant::now();
        if process.node.store().complete().await.is_ok() && !has_archive(&process) {
            // It may have been cut off from all that have the archive, in the company of other new
            // members.
            let may_lack = joined.elapsed() > 9 * SECOND || were_all_new.load(Ordering::Relaxed);
            assert!(may_lack, "{process} is complete without the archive");
            were_all_new.store(true, Ordering::Relaxed);
        }
    });
}

pub(super) fn check(reader: &Process) {
    let state = &mut reader.state().maps;
    while let Some(change) = at_once(state.watch.next()).flatten() {
        match change {
            EntryChange::Set { key, value } => {
                let time = numbers(&value)[1];
                let before = state.seen.insert(key.clone(), time);
                assert!(before < Some(time), "{reader} sees an overwritten value of {key} again");
                state.watched.insert(key, value);
            }
            EntryChange::Deleted { key } => assert!(state.watched.remove(&key).is_some()),
        }
    }
    let read: BTreeMap<Key, Bytes> = map(&reader.node).entries().into_iter().collect();
    assert!(state.watched == read, "{reader} watches other entries than it reads");
}

pub(super) fn differ(reader: &Process, other: &Process) -> Option<&'static str> {
    (entries(reader) != entries(other) || !has_archive(reader)).then_some("their shared maps")
}

impl Log {
    /// A write of a process that still runs is replaced only by a later write. Others may have died
    /// with their writer.
    pub(super) fn check_latest_wins(&self, running: &[Arc<Process>]) {
        let entries = entries(&running[0]);
        for (time, (writer, key, _)) in self.writes.iter().enumerate() {
            let is_deleted = self.writes[time..].iter().any(|it| it.1 == *key && it.2);
            let holds = entries.get(key).map_or(is_deleted, |held| *held >= time);
            assert!(holds || running.iter().all(|it| it.number != *writer), "write {time} is lost");
        }
    }
}
