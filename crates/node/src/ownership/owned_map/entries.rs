//! The entries of a map, each with a lock of its own.
//!
//! An entry stays listed until its value has been dropped or handed to the application. So a key has
//! one value at a time, and whoever finds no entry knows that `on_move` has returned.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex};

use tokio::sync::{Notify, OwnedMutexGuard};
use tokio::task::yield_now;
use tracing::{Level, Span};
use xxhash_rust::xxh3::xxh3_64;

use super::history::{History, Reader, Standing};
use super::lock;
use crate::base::task::message_of;
use crate::ownership::OwnershipChanges;

/// With a million keys, a pass handles one shard in about a millisecond.
const SHARDS: usize = 1_024;

/// A pass lets other tasks run once it has visited this many entries.
const ENTRIES_PER_TURN: usize = 256;

pub(super) type OnMove<T> = Arc<dyn Fn(&str, T) + Send + Sync>;
type Shard<T> = Mutex<BTreeMap<Arc<str>, Arc<Entry<T>>>>;

pub(super) struct Entries<T> {
    /// Lock a shard first, if both are locked.
    pub(super) reader: Reader,
    shards: Box<[Shard<T>]>,
    pub(super) on_move: Mutex<Option<OnMove<T>>>,
    span: Span,
}

struct Entry<T> {
    key: Arc<str>,
    standing: Mutex<Standing>,
    /// `None` until the value is loaded, and after the entry is retired.
    value: Arc<tokio::sync::Mutex<Option<T>>>,
}

impl<T> Entry<T> {
    /// Returns whether this node has owned the key since the entry was made.
    fn follow(&self, history: &History) -> bool {
        let mut standing = lock(&self.standing);
        *standing = history.follow(&self.key, *standing);
        matches!(*standing, Standing::Kept(_))
    }

    fn is_kept(&self) -> bool {
        matches!(*lock(&self.standing), Standing::Kept(_))
    }
}

/// The use of an entry by one caller. A pass skips a locked entry, so this does that work when it
/// is dropped. Drop the lock first.
pub(super) struct Visit<T> {
    entries: Arc<Entries<T>>,
    entry: Arc<Entry<T>>,
}

impl<T> Visit<T> {
    /// Whether this node has owned the key since the entry was made.
    pub(super) fn lasts(&self) -> bool {
        self.entry.follow(&self.entries.reader.read())
    }

    /// Waits for the value. `None` if the entry has lost its key, and is then retired.
    pub(super) async fn lock(&self) -> Option<OwnedMutexGuard<Option<T>>> {
        let value = &self.entry.value;
        let (mut value, lasts) = match Arc::clone(value).try_lock_owned() {
            // The visit has just begun with a reading.
            Ok(value) => (value, self.entry.is_kept()),
            Err(_) => (Arc::clone(value).lock_owned().await, self.lasts()),
        };
        if !lasts {
            self.entries.retire(&self.entry, &mut value);
        }
        lasts.then_some(value)
    }
}

impl<T> Drop for Visit<T> {
    fn drop(&mut self) {
        self.entries.settle(&self.entry);
    }
}

impl<T> Entries<T> {
    pub(super) fn new(changes: OwnershipChanges, changed: Arc<Notify>) -> Entries<T> {
        Entries {
            span: changes.span().clone(),
            reader: Reader::new(changes, changed),
            shards: (0..SHARDS).map(|_| Mutex::default()).collect(),
            on_move: Mutex::new(None),
        }
    }

    fn shard(&self, key: &str) -> &Shard<T> {
        &self.shards[(xxh3_64(key.as_bytes()) % SHARDS as u64) as usize]
    }

    pub(super) fn len(&self) -> usize {
        self.shards.iter().map(|shard| lock(shard).len()).sum()
    }

    /// Visits the entry of an owned key, which is made if necessary.
    pub(super) fn visit_owned(self: &Arc<Self>, key: &str) -> Option<Visit<T>> {
        let mut shard = lock(self.shard(key));
        // Under the shard's lock, so that no pass misses an entry that lacks one of its steps.
        let history = self.reader.read();
        if !history.owns(key) {
            return None;
        }
        let entry = shard.get(key).cloned().unwrap_or_else(|| {
            let standing = Mutex::new(Standing::Kept(history.end()));
            let entry = Arc::new(Entry { key: key.into(), standing, value: Arc::default() });
            shard.insert(Arc::clone(&entry.key), Arc::clone(&entry));
            entry
        });
        entry.follow(&history);
        Some(Visit { entries: Arc::clone(self), entry })
    }

    /// Visits the entry of a key, if there is one.
    pub(super) fn visit(self: &Arc<Self>, key: &str) -> Option<Visit<T>> {
        let entry = lock(self.shard(key)).get(key).cloned()?;
        entry.follow(&self.reader.read());
        Some(Visit { entries: Arc::clone(self), entry })
    }

    /// Retires the entries that have lost their keys, and those that `keep` refuses. Skips the
    /// entries that are in use.
    pub(super) async fn pass(&self, mut keep: impl FnMut(&str, &mut T) -> bool) {
        let mut visited = 0;
        for shard in &self.shards {
            let entries = Vec::from_iter(lock(shard).values().cloned());
            if entries.is_empty() {
                continue;
            }
            let history = self.reader.read();
            for entry in &entries {
                if entry.follow(&history)
                    && let Ok(mut value) = entry.value.try_lock()
                {
                    value.take_if(|value| !keep(&entry.key, value));
                }
                self.settle(entry);
            }
            visited += entries.len();
            if visited >= ENTRIES_PER_TURN {
                visited = 0;
                yield_now().await;
            }
        }
    }

    /// Retires an entry that has lost its key or has no value, unless it is in use.
    fn settle(&self, entry: &Arc<Entry<T>>) {
        while let Ok(mut value) = entry.value.try_lock() {
            if value.is_none() || !entry.is_kept() {
                return self.retire(entry, &mut value);
            }
            drop(value);
            // Otherwise a pass has found the loss, and then this lock.
            if entry.is_kept() {
                return;
            }
        }
    }

    /// `value` is the entry's locked value.
    fn retire(&self, entry: &Arc<Entry<T>>, value: &mut Option<T>) {
        if value.is_some() {
            // The process may have stalled since the key moved.
            entry.follow(&self.reader.read());
        }
        let standing = std::mem::replace(&mut *lock(&entry.standing), Standing::Void);
        if let Some(value) = value.take() {
            self.release(&entry.key, value, matches!(standing, Standing::Moved(_)));
        }
        let mut shard = lock(self.shard(&entry.key));
        if shard.get(&entry.key).is_some_and(|listed| Arc::ptr_eq(listed, entry)) {
            shard.remove(&entry.key);
        }
    }

    /// Hands a value to the application if it has moved, and drops it otherwise.
    fn release(&self, key: &str, value: T, has_moved: bool) {
        let on_move = lock(&self.on_move).clone().filter(|_| has_moved);
        let release = || match on_move {
            Some(on_move) => on_move(key, value),
            None => drop(value),
        };
        if let Err(panic) = catch_unwind(AssertUnwindSafe(release)) {
            // Not a `Problem`: it concerns one value.
            tracing::event!(
                parent: &self.span,
                Level::ERROR,
                panic = message_of(&*panic),
                "on_move or the destructor has panicked for the value of {key:?}"
            );
        }
    }
}
