//! The entries of a map, each with a lock of its own.
//!
//! An entry stays listed until its value has been dropped or handed on. So a key has one value at a
//! time, and whoever finds no entry knows that `on_move` has returned.

use std::collections::{BTreeMap, btree_map};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use tokio::sync::OwnedMutexGuard;
use tokio::task::yield_now;
use tracing::Level;

use crate::base::task::message_of;
use crate::ownership::history::{Fate, History};
use crate::ownership::holder::Holder;
use crate::ownership::rounds::Rounds;
use crate::ownership::{KeyHash, lock};
use crate::published::drops::DropReason;

/// With a million keys, a pass handles one shard in about a millisecond.
const SHARDS: usize = 1_024;

/// A pass lets other tasks run once it has visited this many entries.
const ENTRIES_PER_TURN: usize = 256;

pub(super) type Callback<T> = Mutex<Option<Arc<dyn Fn(&str, T) + Send + Sync>>>;

/// With the hash in the tree, a search or a pass rarely follows a pointer.
type Shard<T> = Mutex<BTreeMap<HashedKey, Arc<Entry<T>>>>;
type HashedKey = (KeyHash, Arc<str>);

fn hashed(key: &str) -> HashedKey {
    (key.into(), key.into())
}

pub(super) struct Entries<T> {
    /// Lock a shard first, if both are locked.
    pub(super) holder: Holder,
    pub(super) name: Option<String>,
    shards: Box<[Shard<T>]>,
    pub(super) on_move: Callback<T>,
    pub(super) on_outdated: Callback<T>,
    /// The drops that the log does not have yet.
    unlogged: Mutex<BTreeMap<DropReason, u64>>,
    /// Whether a value was dropped since this node last served.
    pub(super) has_dropped: AtomicBool,
    has_loaded: AtomicBool,
    /// A hidden value waits for `on_move`, whoever owns its key by now.
    pub(super) has_hidden_move: AtomicBool,
}

pub(super) struct Entry<T> {
    pub(super) hash: KeyHash,
    pub(super) key: Arc<str>,
    pub(super) standing: Mutex<Standing>,
    /// `None` until the value is loaded, and after the entry is retired.
    pub(super) value: Arc<tokio::sync::Mutex<Option<T>>>,
}

#[derive(Clone, Copy)]
pub(super) struct Standing {
    pub(super) fate: Fate,
    /// The number of the first step that `fate` does not include.
    next_step: usize,
    /// The callers that use the value, or wait for it.
    pub(super) visits: u32,
    /// A peer may wait for this entry.
    pub(super) is_lost: bool,
    /// It is still in use after its grace, so no peer waits any more.
    pub(super) is_overdue: bool,
    /// It is in a page that is not confirmed yet.
    pub(super) is_sent: bool,
}

impl Standing {
    fn is_due(self) -> bool {
        self.fate != Fate::Current && !(self.fate == Fate::Moved && self.is_sent)
    }
}

impl<T> Entry<T> {
    pub(super) fn new(key: &str, value: Option<T>, history: &History) -> Arc<Entry<T>> {
        let (fate, next_step, visits) = (Fate::Current, history.end(), 0);
        let standing =
            Standing { fate, next_step, visits, is_lost: false, is_overdue: false, is_sent: false };
        Arc::new(Entry {
            hash: key.into(),
            key: key.into(),
            standing: Mutex::new(standing),
            value: Arc::new(value.into()),
        })
    }

    fn hashed_key(&self) -> HashedKey {
        (self.hash, Arc::clone(&self.key))
    }

    pub(super) fn standing(&self) -> Standing {
        *lock(&self.standing)
    }

    /// Decides the fate of a value, unless that is decided already.
    pub(super) fn end(&self, fate: Fate) {
        let mut standing = lock(&self.standing);
        if matches!(standing.fate, Fate::Current | Fate::Moved) {
            standing.fate = fate;
        }
    }
}

/// Why a key has no visit now.
pub(super) enum Refusal {
    NotOwner,
    /// This node owns the key, but a peer may still have its value.
    NotReady,
}

/// The use of an entry by one caller. A pass skips a locked entry, so this does that work when it
/// is dropped. Drop the lock first.
pub(super) struct Visit<T> {
    entries: Arc<Entries<T>>,
    entry: Arc<Entry<T>>,
    has_lapsed: AtomicBool,
}

impl<T> Visit<T> {
    /// Whether this node may use the value. Once false, it stays so.
    pub(super) fn lasts(&self) -> bool {
        let history = self.entries.holder.read();
        let lasts = self.entries.follow(&self.entry, &history).fate == Fate::Current
            && history.permit.uses_values()
            && history.permit.is_assigned(self.entry.hash);
        !self.has_lapsed.fetch_or(!lasts, Ordering::Relaxed) && lasts
    }

    /// Waits for the value. `None` if this node may not use it.
    pub(super) async fn lock(&self) -> Option<OwnedMutexGuard<Option<T>>> {
        let (mut value, lasts) = match Arc::clone(&self.entry.value).try_lock_owned() {
            // The visit has just begun with a reading.
            Ok(value) => (value, self.entry.standing().fate == Fate::Current),
            Err(_) => (Arc::clone(&self.entry.value).lock_owned().await, self.lasts()),
        };
        if self.entry.standing().is_due() {
            self.entries.retire(&self.entry, &mut value);
            return None;
        }
        lasts.then_some(value)
    }
}

impl<T> Drop for Visit<T> {
    fn drop(&mut self) {
        lock(&self.entry.standing).visits -= 1;
        self.entries.settle(&self.entry);
        let standing = self.entry.standing();
        if standing.is_lost
            || standing.fate != Fate::Current && !lock(&self.entries.unlogged).is_empty()
        {
            self.entries.holder.changed.notify_waiters();
        }
    }
}

impl<T> Entries<T> {
    pub(super) fn new(holder: Holder, name: Option<String>) -> Entries<T> {
        let shards = (0..SHARDS).map(|_| Mutex::default()).collect();
        let (on_move, on_outdated, unlogged, has_dropped, has_loaded, has_hidden_move) =
            Default::default();
        Entries {
            holder,
            name,
            shards,
            on_move,
            on_outdated,
            unlogged,
            has_dropped,
            has_loaded,
            has_hidden_move,
        }
    }

    fn shard(&self, KeyHash(hash): KeyHash) -> &Shard<T> {
        &self.shards[(hash % SHARDS as u64) as usize]
    }

    pub(super) fn len(&self) -> usize {
        self.shards.iter().map(|shard| lock(shard).len()).sum()
    }

    /// Applies the steps that an entry has not seen.
    pub(super) fn follow(&self, entry: &Entry<T>, history: &History) -> Standing {
        let standing = &mut *lock(&entry.standing);
        standing.fate =
            history.follow(entry.hash, self.name.is_some(), standing.next_step, standing.fate);
        standing.next_step = standing.next_step.max(history.end());
        *standing
    }

    fn begin_visit(self: &Arc<Self>, entry: Arc<Entry<T>>) -> Visit<T> {
        let mut standing = lock(&entry.standing);
        (standing.visits, standing.is_lost) = (standing.visits + 1, false);
        drop(standing);
        Visit { entries: Arc::clone(self), entry, has_lapsed: AtomicBool::new(false) }
    }

    /// Visits the entry of an owned key, which is made if necessary.
    pub(super) fn visit_owned(self: &Arc<Self>, key: &str) -> Result<Visit<T>, Refusal> {
        let hashed_key = hashed(key);
        let mut shard = lock(self.shard(hashed_key.0));
        // Under the shard's lock, so that no pass misses an entry that lacks one of its steps, or its visit.
        let history = self.holder.read();
        if !history.permit.owns(key) {
            return Err(Refusal::NotOwner);
        }
        let entry = match shard.get(&hashed_key) {
            Some(entry)
                if history.permit.uses_values() && !self.follow(entry, &history).is_sent =>
            {
                Arc::clone(entry)
            }
            None if history.permit.is_free(key) && !self.has_loaded.load(Ordering::Acquire) => {
                drop(shard);
                self.holder.change(Rounds::expect_entries);
                self.has_loaded.store(true, Ordering::Release);
                return self.visit_owned(key);
            }
            None if history.permit.is_free(key) => {
                let entry = Entry::new(key, None, &history);
                shard.insert(entry.hashed_key(), Arc::clone(&entry));
                entry
            }
            _ => return Err(Refusal::NotReady),
        };
        Ok(self.begin_visit(entry))
    }

    /// Waits until nobody uses the entry of a key that this node may not use. Drops a hidden value, and
    /// leaves one whose key has moved to its fate.
    pub(super) async fn remove_unusable(&self, key: &str) {
        let Some(entry) = lock(self.shard(key.into())).get(&hashed(key)).cloned() else { return };
        let mut value = entry.value.lock().await;
        let history = self.holder.read();
        if self.is_at_home(&entry, &history) {
            *value = None;
        }
        // Under the lock, which would otherwise pass to the next caller before `on_move` has run.
        if value.is_none() || entry.standing().is_due() {
            self.retire(&entry, &mut value);
        }
        drop(value);
        self.settle(&entry);
        self.holder.changed.notify_waiters();
    }

    /// Whether the value is current, and its key is this node's, even if the value is hidden.
    fn is_at_home(&self, entry: &Entry<T>, history: &History) -> bool {
        let standing = self.follow(entry, history);
        standing.fate == Fate::Current
            && !standing.is_sent
            && (self.name.is_none() || history.permit.is_assigned(entry.hash))
    }

    /// Lists an entry that has come from a peer. Returns the entry that it replaces.
    pub(super) fn insert(&self, entry: Arc<Entry<T>>) -> Option<Arc<Entry<T>>> {
        lock(self.shard(entry.hash)).insert(entry.hashed_key(), entry)
    }

    /// Whether the steps leave the value of this key current, and this node's.
    pub(super) fn stays(&self, history: &History, key: KeyHash) -> bool {
        history.permit.is_assigned(key)
            && history.follow(key, self.name.is_some(), 0, Fate::Current) == Fate::Current
    }

    /// Retires the entries that are due, and those that `keep` refuses. Skips the entries that are in
    /// use, and those that `skips` names. Shows `away` each remaining entry that is outdated, or whose key
    /// has moved.
    pub(super) async fn pass(
        &self,
        skips: impl Fn(&History, KeyHash) -> bool,
        mut keep: impl FnMut(&str, &mut T) -> bool,
        mut away: impl FnMut(&Arc<Entry<T>>),
    ) {
        let mut visited = 0;
        for shard in &self.shards {
            let (history, entries) = {
                let shard = lock(shard);
                if shard.is_empty() {
                    continue;
                }
                visited += shard.len();
                let history = self.holder.read();
                let entries = shard.iter().filter(|((hash, _), _)| !skips(&history, *hash));
                let entries = Vec::from_iter(entries.map(|(_, entry)| Arc::clone(entry)));
                (history, entries)
            };
            for entry in &entries {
                let is_at_home = self.is_at_home(entry, &history);
                if is_at_home && let Ok(mut value) = entry.value.try_lock() {
                    value.take_if(|value| !keep(&entry.key, value));
                }
                self.settle(entry);
                if !is_at_home && entry.standing().fate != Fate::Retired {
                    away(entry);
                }
            }
            if visited >= ENTRIES_PER_TURN {
                visited = 0;
                yield_now().await;
            }
        }
    }

    /// Retires an entry that is due or has no value, unless it is in use.
    pub(super) fn settle(&self, entry: &Arc<Entry<T>>) {
        while let Ok(mut value) = entry.value.try_lock() {
            if value.is_none() || entry.standing().is_due() {
                return self.retire(entry, &mut value);
            }
            drop(value);
            // Otherwise a pass has found the loss, and then this lock.
            if !entry.standing().is_due() {
                return;
            }
        }
    }

    /// `value` is the entry's locked value. A hidden value stays until it resumes.
    fn retire(&self, entry: &Arc<Entry<T>>, value: &mut Option<T>) {
        if value.is_some() && entry.standing().fate == Fate::Moved {
            // The process may have stalled since the key moved.
            let history = self.holder.read();
            if self.follow(entry, &history).fate == Fate::Moved && !history.permit.uses_values() {
                return self.has_hidden_move.store(true, Ordering::Release);
            }
        }
        let fate = entry.standing().fate;
        if let Some(value) = value.take() {
            self.release(&entry.key, value, fate);
        }
        // Only now, because a peer's release must wait for `on_move`.
        lock(&entry.standing).fate = Fate::Retired;
        if let btree_map::Entry::Occupied(listed) =
            lock(self.shard(entry.hash)).entry(entry.hashed_key())
            && Arc::ptr_eq(listed.get(), entry)
        {
            listed.remove();
        }
    }

    /// Hands a value to the application, or drops it.
    fn release(&self, key: &str, value: T, fate: Fate) {
        let on_move = (fate == Fate::Moved).then(|| lock(&self.on_move).clone()).flatten();
        let reason = match fate {
            Fate::Outdated(reason) => Some(reason),
            Fate::Moved if on_move.is_some() => None,
            Fate::Moved if self.name.is_some() => Some(DropReason::OldRelease),
            Fate::Moved => Some(DropReason::Moved),
            _ => None,
        };
        let callback = on_move.or_else(|| reason.and_then(|_| lock(&self.on_outdated).clone()));
        if let Some(reason) = reason {
            self.holder.shared.dropped_values[reason as usize].fetch_add(1, Ordering::Relaxed);
            *lock(&self.unlogged).entry(reason).or_default() += 1;
            if self.name.is_some() && !self.holder.read().permit.serves() {
                self.has_dropped.store(true, Ordering::Release);
            }
        }
        let release = || match callback {
            Some(callback) => callback(key, value),
            None => drop(value),
        };
        if let Err(panic) = catch_unwind(AssertUnwindSafe(release)) {
            // Not a `Problem`: it concerns one value.
            tracing::event!(
                parent: &self.holder.span,
                Level::ERROR,
                panic = message_of(&*panic),
                "on_move, on_outdated or the destructor has panicked for the value of {key:?}"
            );
        }
    }

    pub(super) fn log_drops(&self) {
        let unlogged = std::mem::take(&mut *lock(&self.unlogged));
        let (span, map) = (&self.holder.span, self.name.as_deref());
        for (reason, count) in unlogged {
            let text =
                format!("an owned map has dropped {count} values, because {}", reason.cause());
            let is_ordinary = map.is_none()
                && matches!(reason, DropReason::Moved | DropReason::NoOwner | DropReason::Stopped);
            let reason = reason.label();
            // Not a `Problem`: the values are gone.
            match is_ordinary {
                true => tracing::event!(parent: span, Level::INFO, map, reason, count, "{text}"),
                false => tracing::event!(parent: span, Level::WARN, map, reason, count, "{text}"),
            }
        }
    }
}
