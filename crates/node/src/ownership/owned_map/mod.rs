//! A map for the state of the keys that this node owns.

mod entries;
mod history;

use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use headcount_state::Name;
use headcount_swim::Member;
use tokio::sync::{Notify, OwnedMappedMutexGuard, OwnedMutexGuard};

use self::entries::{Entries, Visit};
use super::own_keys::OwnershipChanges;
use super::readiness::Readiness;
use crate::base::task::boxed;

/// Holds a value for each key that this node owns, and drops the value when the key may have had
/// another owner. Get one from [`OwnershipChanges::into_map`]. Cheap to clone.
///
/// **This is not a lock.** Two nodes can hold a key at each move, and throughout a partition without
/// a [required quorum](OwnershipChanges::require_quorum). So writes to a database must be
/// conditional. A value that is loaded while the member lists differ can miss the other owner's last
/// writes. So can an older value, if a member is undrained just after being cut off: that member holds
/// keys until its quorum lease ends, and this node does not learn of it.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = headcount::Node::builder("doc").name("a").bind("127.0.0.1:0").start().await?;
/// # let is_worker = |_: &headcount::Member| true;
/// async fn read_count(room: &str) -> std::io::Result<u64> {
///     Ok(0) // From your database.
/// }
///
/// let counts = node.watch_ownership(is_worker).into_map::<u64>();
/// let mut count = counts.get_or_load("lobby", || read_count("lobby")).await?;
/// *count += 1;
/// # Ok(())
/// # }
/// ```
///
/// Each access first reads the [ownership](crate::Node::watch_ownership), so it notices a loss even
/// if no other task has run since a stall. Accesses to different keys run in parallel. After a
/// change, a task drops the lost values, a few at a time. The map does not keep the node running.
pub struct OwnedMap<T> {
    entries: Arc<Entries<T>>,
    readiness: Readiness,
    _task: Arc<TaskEnd>,
}

/// Ends the task of a map when dropped.
struct TaskEnd(tokio::task::AbortHandle);

impl Drop for TaskEnd {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Exclusive access to the value of a key on this node. See [`OwnedMap::get_or_load`].
pub struct OwnedValue<T> {
    // Fields drop in this order.
    value: OwnedMappedMutexGuard<Option<T>, T>,
    visit: Visit<T>,
}

/// Why [`OwnedMap::get_or_load`] has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoadError<E> {
    /// This node does not own the key, or has lost it during the load.
    #[error(
        "this node does not own the key, or has lost it; send the request to its present owner"
    )]
    NotOwner {
        /// The present owner, which may be this node again. See [`OwnedMap::owner`].
        owner: Option<Name>,
    },
    /// The error of the load.
    #[error(transparent)]
    Failed(E),
}

impl OwnershipChanges {
    /// Creates an empty [`OwnedMap`], with this stream's selection, quorum and rule for being alone.
    ///
    /// With a required quorum, the map takes the keys of a failed member one detection time after the
    /// verdict, or after this node has regained its quorum. Until then, the failed member's quorum lease
    /// may still be valid. A verdict of fast crash detection causes no delay.
    pub fn into_map<T: Send + 'static>(mut self) -> OwnedMap<T> {
        self.delay_takeovers();
        let (readiness, runtime) = (self.readiness(), self.runtime().clone());
        let changed = Arc::new(Notify::new());
        let entries = Arc::new(Entries::new(self, Arc::clone(&changed)));
        let task = runtime.spawn(boxed(drop_lost_values(Arc::downgrade(&entries), changed)));
        OwnedMap { entries, readiness, _task: Arc::new(TaskEnd(task.abort_handle())) }
    }
}

async fn drop_lost_values<T>(entries: Weak<Entries<T>>, changed: Arc<Notify>) {
    let mut passed = 0;
    while let Some(entries) = entries.upgrade() {
        let history = entries.reader.read();
        if std::mem::replace(&mut passed, history.end()) < history.end() {
            entries.pass(|_, _| true).await;
            entries.reader.forget_before(passed);
        }
        if history.has_ended {
            // The function may hold a clone of the map.
            let on_move = lock(&entries.on_move).take();
            return drop(on_move);
        }
        drop(entries);
        changed.notified().await;
    }
}

impl<T> OwnedMap<T> {
    /// The member to which a request for `key` should go, which may be this node. `None` if no member
    /// is selected and serving, if a doubt or a lost quorum takes all keys away, or if the key's owner
    /// [has just failed](OwnershipChanges::into_map).
    pub fn owner(&self, key: &str) -> Option<Member> {
        self.entries.reader.read().owner(key).cloned()
    }

    /// Waits for exclusive access to the value of an owned key. Calls `load` if the map has no value,
    /// while the other callers for this key wait. If a load fails or is cancelled, the next caller
    /// loads. Cancel safe.
    ///
    /// # Errors
    /// [`LoadError`] if this node does not own the key, or the load fails.
    pub async fn get_or_load<E, F>(
        &self,
        key: &str,
        load: impl FnOnce() -> F,
    ) -> Result<OwnedValue<T>, LoadError<E>>
    where
        F: Future<Output = Result<T, E>>,
    {
        let not_owner =
            || LoadError::NotOwner { owner: self.owner(key).map(|it| it.name().clone()) };
        loop {
            let visit = self.entries.visit_owned(key).ok_or_else(not_owner)?;
            let Some(value) = visit.lock().await else { continue };
            let empty = match OwnedMutexGuard::try_map(value, Option::as_mut) {
                Ok(value) => return Ok(OwnedValue { value, visit }),
                Err(empty) => empty,
            };
            let loaded = load().await.map_err(LoadError::Failed)?;
            let value = OwnedMutexGuard::map(empty, |empty| empty.insert(loaded));
            let value = OwnedValue { value, visit };
            return if OwnedValue::is_owned(&value) { Ok(value) } else { Err(not_owner()) };
        }
    }

    /// Waits until nobody uses the value of `key`, and takes it out of the map. `None` if there is
    /// none, or if the key was lost; the function of [`OwnedMap::on_move`] has then returned. Cancel
    /// safe.
    pub async fn remove(&self, key: &str) -> Option<T> {
        let visit = self.entries.visit(key)?;
        let mut value = visit.lock().await?;
        value.take()
    }

    /// Drops the values for which `keep` returns false, such as idle ones. Skips the values that are in
    /// use, and lets other tasks run meanwhile. Cancel safe.
    pub async fn retain(&self, keep: impl FnMut(&str, &mut T) -> bool) {
        self.entries.pass(keep).await;
    }

    /// Sets the function that gets the value of each key that moves to another member, because a member
    /// has joined or this node drains. It is called once nobody uses the value, and must not block.
    /// The key may have no [owner](OwnedMap::owner) at that moment.
    ///
    /// A value that may be outdated, as after a doubt, is dropped instead. A leave begins with a doubt,
    /// so drain first, and wait until the map [is empty](OwnedMap::is_empty). The map holds the function
    /// until the node stops.
    pub fn on_move(&self, on_move: impl Fn(&str, T) + Send + Sync + 'static) {
        *lock(&self.entries.on_move) = Some(Arc::new(on_move));
    }

    /// The number of values, including those that are loading or about to be dropped.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether [`OwnedMap::len`] is 0.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The test for a load balancer: whether this node is serving, has its cluster's data, and knows
    /// a member that [takes keys](OwnedMap::owner). With a required quorum, a voter must also vote.
    ///
    /// Whatever starts hosts in order, restarts them or lists seeds must use
    /// [`Node::is_ready_with_data`](crate::Node::is_ready_with_data), or it waits for ever.
    pub fn takes_requests(&self) -> bool {
        self.readiness.holds() && self.entries.reader.read().has_owners()
    }
}

impl<T> OwnedValue<T> {
    /// Whether this node has owned the key without interruption since the value was loaded. Check it
    /// after a wait, before you act on the value. Once false, it stays so.
    pub fn is_owned(&self) -> bool {
        self.visit.lasts()
    }
}

impl<T> Deref for OwnedValue<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T> DerefMut for OwnedValue<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.value
    }
}

impl<T> Clone for OwnedMap<T> {
    fn clone(&self) -> OwnedMap<T> {
        let OwnedMap { entries, readiness, _task: task } = self;
        OwnedMap {
            entries: Arc::clone(entries),
            readiness: readiness.clone(),
            _task: Arc::clone(task),
        }
    }
}

impl<T> fmt::Debug for OwnedMap<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OwnedMap").field("len", &self.len()).finish_non_exhaustive()
    }
}

impl<T: fmt::Debug> fmt::Debug for OwnedValue<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.value.fmt(f)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
