//! Follows each change of the cluster's data through processes and disks. What a running process has
//! held, its cluster must show in the end.
//!
//! A key names an entry of a map, a ban, a missing member or the parameters. Writes are numbered in
//! the order of their times, and the later write wins.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use tokio::time::Instant;

use crate::hosts::Process;
use crate::settle::Difference;
use crate::world::World;
use crate::wrong::Wrong;

/// The keys of the map's entries begin with this. All other keys are facts of the state file.
pub(crate) const ENTRY: &str = "entry ";

/// For each key, the number of a write.
pub(crate) type Versions = BTreeMap<String, usize>;

pub(crate) struct Write {
    pub(crate) key: String,
    pub(crate) at: Instant,
    pub(crate) is_removal: bool,
    /// A limit of the manual may undo it, if deletions are forgotten afterwards.
    pub(crate) is_excused: bool,
}

#[derive(Default)]
pub(crate) struct Ledger {
    pub(crate) writes: Vec<Write>,
    pub(crate) latest: Versions,
    /// The latest removal of each key.
    pub(crate) removals: Versions,
    /// When a node last deleted so much that earlier deletions may be forgotten.
    pub(crate) last_purge: Option<Instant>,
    /// The entries that a maps file may have, although they are later than its time.
    pub(crate) undated: BTreeSet<String>,
    /// The write of the parameters that has set each detection time.
    pub(crate) detection_times: BTreeMap<Duration, usize>,
}

impl Ledger {
    /// Returns the number of a new write.
    pub(crate) fn add(&mut self, key: &str, is_removal: bool) -> usize {
        let (key, number) = (key.to_owned(), self.writes.len());
        self.latest.insert(key.clone(), number);
        self.removals.extend(is_removal.then(|| (key.clone(), number)));
        self.writes.push(Write { key, at: Instant::now(), is_removal, is_excused: false });
        number
    }

    /// Whether a later write allows any outcome, because its writer may have died with it.
    pub(crate) fn is_overtaken(&self, number: usize) -> bool {
        let Write { key, is_removal, .. } = &self.writes[number];
        let later = if *is_removal { &self.latest } else { &self.removals };
        later.get(key) > Some(&number)
    }

    /// Whether a write of this key would be the later one. Writes in one millisecond have no order.
    pub(crate) fn is_ordered(&self, key: &str) -> bool {
        self.latest
            .get(key)
            .is_none_or(|it| self.writes[*it].at.elapsed() > Duration::from_millis(50))
    }

    /// A process has ended with these holdings, which its file may have.
    pub(crate) fn note_undated(&mut self, holdings: &Holdings) {
        let is_later =
            |(_, number): &(&String, &usize)| Some(self.writes[**number].at) > holdings.file_time;
        let later =
            Vec::from_iter(holdings.shown.iter().filter(is_later).map(|(key, _)| key.clone()));
        self.undated.extend(later);
    }

    pub(crate) fn excuses(&self, number: usize) -> bool {
        let write = &self.writes[number];
        write.is_excused && self.last_purge >= Some(write.at)
    }
}

/// What a process or a disk has.
#[derive(Clone)]
pub(crate) struct Holdings {
    /// The latest write of each key, and when a crash can no longer lose it. `None`: it is not saved.
    held: BTreeMap<String, (usize, Option<Instant>)>,
    /// What a read returns.
    pub(crate) shown: Versions,
    /// When the oldest process began whose data may have reached this one.
    pub(crate) since: Instant,
    pub(crate) had_peer: bool,
    /// The maps file has at least this time. `None`: it may have none.
    pub(crate) file_time: Option<Instant>,
}

impl Default for Holdings {
    fn default() -> Holdings {
        Holdings {
            held: BTreeMap::new(),
            shown: Versions::new(),
            since: Instant::now(),
            had_peer: false,
            file_time: None,
        }
    }
}

impl Holdings {
    pub(crate) fn hold(&mut self, key: &str, number: usize, saved_after: Option<Duration>) {
        let saved = saved_after.map(|time| Instant::now() + time);
        match self.held.get_mut(key) {
            Some((held, _)) if *held > number => {}
            Some((held, at)) if *held == number => *at = at.iter().copied().chain(saved).min(),
            _ => _ = self.held.insert(key.to_owned(), (number, saved)),
        }
    }

    pub(crate) fn version(&self, key: &str) -> Option<usize> {
        self.held.get(key).map(|(number, _)| *number)
    }

    /// What the files must have after a crash at this moment, or else after a shutdown.
    pub(crate) fn saved(&self, crash: Option<Instant>) -> Holdings {
        let mut disk = Holdings { shown: Versions::new(), ..self.clone() };
        // A joining node drops the facts of a file whose writer never had a peer.
        disk.held.retain(|key, (_, saved)| {
            let is_saved = saved.is_some_and(|saved| crash.is_none_or(|crash| saved <= crash));
            is_saved && (self.had_peer || key.starts_with(ENTRY))
        });
        disk.held.values_mut().for_each(|(_, saved)| *saved = Some(self.since));
        disk
    }
}

impl World {
    pub(crate) fn shown_by_all(&self) -> Versions {
        let running = self.running();
        let mut shown =
            running.first().map(|it| it.holdings.borrow().shown.clone()).unwrap_or_default();
        shown.retain(|key, number| {
            running.iter().all(|it| it.holdings.borrow().shown.get(key) == Some(number))
        });
        shown
    }

    /// The running processes must show these writes, once they have settled.
    pub(crate) fn expect_everywhere(&self, versions: Versions) {
        for process in self.clusters().into_iter().max_by_key(Vec::len).unwrap_or_default() {
            let holdings = &mut process.holdings.borrow_mut();
            let present =
                versions.iter().filter(|(_, it)| !self.ledger.borrow().writes[**it].is_removal);
            present.for_each(|(key, number)| holdings.hold(key, *number, None));
        }
    }

    /// Whether a process other than `writer` has had a write since then.
    pub(crate) fn has_copy(&self, writer: &Process, number: usize, since: Instant) -> bool {
        self.running().iter().for_each(|process| self.observe(process));
        let key = &self.ledger.borrow().writes[number].key;
        self.processes.borrow().iter().any(|process| {
            let has_run = process.ended.get().is_none_or(|ended| ended >= since);
            has_run
                && process.number != writer.number
                && process.holdings.borrow().version(key) >= Some(number)
        })
    }
}

/// Finds a write that a process holds, and does not show. The processes of a cluster agree by now.
pub(crate) fn difference(world: &World, cluster: &[Rc<Process>]) -> Option<Difference> {
    let ledger = world.ledger.borrow();
    for process in cluster {
        let Holdings { held, shown, .. } = &*process.holdings.borrow();
        for (key, &(number, _)) in held.iter().filter(|(_, it)| !ledger.is_overtaken(it.0)) {
            let (is_removal, shown) = (ledger.writes[number].is_removal, shown.get(key));
            if if is_removal { shown.is_none() } else { shown >= Some(&number) } {
                continue;
            }
            let text = format!("{process} held the write {number} of {key}, and shows {shown:?}");
            let is_undated =
                ledger.undated.contains(key) && ledger.last_purge >= Some(ledger.writes[number].at);
            match (key.starts_with(ENTRY), is_removal, ledger.excuses(number)) {
                (false, ..) => return Some((Wrong::FactLost, text)),
                (true, false, false) => return Some((Wrong::EntryDropped, text)),
                (true, true, false) if is_undated => world.report(Wrong::UndatedEntry, text),
                (true, true, false) => return Some((Wrong::EntryRevived, text)),
                (true, false, true) => world.report(Wrong::EntrySetAside, text),
                (true, true, true) => world.report(Wrong::ForgottenDeletion, text),
            }
        }
    }
    None
}
