//! A map for the state of the keys that this node owns.

mod calls;
mod entries;
mod moves;

use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;

use headcount_state::{Name, Time};
use headcount_swim::Member;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::{OwnedMappedMutexGuard, OwnedMutexGuard};
use tokio::task::coop::consume_budget;

use self::entries::{Entries, Refusal, Visit};
use self::moves::{Codec, Moves};
use super::exchange::Group;
use super::lock;
use super::own_keys::OwnershipChanges;
use super::readiness::Readiness;
use crate::handle::WeakNode;

/// An access waits this long for a key that is moving to this node. A longer wait could make a handler
/// reach its time limit, which leaves its caller with an unknown outcome.
const MOVE_WAIT: Duration = Duration::from_secs(1);

/// Holds a value for each key that this node owns. Get one from [`OwnershipChanges::into_named_map`], whose
/// values move with their keys, or from [`OwnershipChanges::into_map`]. Cheap to clone.
///
/// A node asks its peers before it takes keys, so in joins, drains and leaves a key has one holder. With a
/// [required quorum](OwnershipChanges::require_quorum), that holds in partitions too. A
/// [doubt](crate::Node::doubt) hides the values. They resume unless a peer may have held their keys, and go
/// to [`OwnedMap::on_outdated`] otherwise.
///
/// **Values do not survive a crash, and this is not a lock.** A key has two holders in a partition without a
/// quorum, behind a link that stays cut for three detection times, and beside a member of release 0.3.0. So
/// writes to a database must be conditional.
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
    /// Its tasks end with it.
    _moves: Arc<Moves<T>>,
    readiness: Readiness,
    node: WeakNode,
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
    /// This node does not own the key, has lost it during the load, or has waited a second for its release.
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
    /// Creates an empty [`OwnedMap`], with this stream's selection, quorum and rule for being alone. The value
    /// of a key that moves goes to [`OwnedMap::on_move`].
    ///
    /// With a required quorum, the map takes the keys of a failed member one detection time after the
    /// verdict. Until then, the failed member's quorum lease may still be valid. Any map waits that long
    /// after the end of its own doubt or lost quorum. A verdict of fast crash detection causes no delay.
    pub fn into_map<T: Send + 'static>(self) -> OwnedMap<T> {
        self.into_map_of(Group::Maps, None)
    }

    /// As [`OwnershipChanges::into_map`], but each value moves to the map of that name on its key's new owner,
    /// in a join, a drain or a [leave](crate::Node::leave). The map lasts until the node stops. Create it
    /// before the node serves, and only once.
    ///
    /// Values move as MessagePack, with the names of their fields. So a deploy can add a field that has
    /// `#[serde(default)]`. A value goes to [`OwnedMap::on_outdated`] instead if it exceeds 4 MiB, if its new
    /// owner cannot decode it, or if it is still in use 3 s after its key has moved.
    pub fn into_named_map<T>(self, name: &str) -> OwnedMap<T>
    where
        T: Serialize + DeserializeOwned + Send + 'static,
    {
        self.into_map_of(Group::NamedMap(name.to_owned()), Some(Codec::new()))
    }

    fn into_map_of<T: Send + 'static>(self, group: Group, codec: Option<Codec<T>>) -> OwnedMap<T> {
        let (readiness, node) = (self.readiness(), self.node());
        let moves = self.exchange().add(self, group, |holder, group| match group {
            Group::NamedMap(name) => Moves::new(holder, codec.map(|codec| (name.clone(), codec))),
            _ => Moves::new(holder, None),
        });
        moves.start();
        OwnedMap { entries: Arc::clone(&moves.entries), _moves: moves, readiness, node }
    }
}

impl<T> OwnedMap<T> {
    /// The member to which a request for `key` should go, which may be this node. `None` if no member
    /// is selected and serving, if a doubt or a lost quorum takes all keys away, or if the key's owner
    /// [has just failed](OwnershipChanges::into_map).
    pub fn owner(&self, key: &str) -> Option<Member> {
        self.entries.holder.read().permit.owner(key).cloned()
    }

    /// Waits for exclusive access to the value of an owned key. Calls `load` if the map has no value,
    /// while the other callers for this key wait. If a load fails or is cancelled, the next caller
    /// loads. Waits for up to a second while the key is moving to this node. Cancel safe.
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
        let mut wait_end = None;
        loop {
            let visit = self.visit(key, &mut wait_end).await.ok_or_else(not_owner)?;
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

    /// `wait_end` is set by the first wait.
    async fn visit(&self, key: &str, wait_end: &mut Option<Time>) -> Option<Visit<T>> {
        // A loop of accesses may never wait otherwise.
        consume_budget().await;
        let holder = &self.entries.holder;
        loop {
            let changed = holder.changed.notified();
            match self.entries.visit_owned(key) {
                Ok(visit) => return Some(visit),
                Err(Refusal::NotOwner) => return None,
                Err(Refusal::NotReady) => {}
            }
            let now = holder.shared.now();
            let end = Some(*wait_end.get_or_insert(now + MOVE_WAIT)).filter(|end| now < *end)?;
            holder.wait(changed, Some(end)).await;
        }
    }

    /// Waits until nobody uses the value of `key`, and takes it out of the map. `None` if there is
    /// none, or if the key was lost; the function of [`OwnedMap::on_move`] has then returned. A hidden value
    /// is dropped. A named map first waits for a value that may be moving to this node. Cancel safe.
    pub async fn remove(&self, key: &str) -> Option<T> {
        // The rounds bound the wait. Without a name, no value can arrive.
        let mut wait_end = Some(if self.entries.name.is_some() { Time::MAX } else { Time::ZERO });
        while let Some(visit) = self.visit(key, &mut wait_end).await {
            if let Some(mut value) = visit.lock().await {
                return value.take();
            }
        }
        self.entries.remove_unusable(key).await;
        None
    }

    /// Drops the values for which `keep` returns false, such as idle ones. Skips the values that are in
    /// use, and lets other tasks run meanwhile. Cancel safe.
    pub async fn retain(&self, keep: impl FnMut(&str, &mut T) -> bool) {
        self.entries.pass(|_, _| false, keep, |_| {}).await;
        self.entries.log_drops();
    }

    /// Sets the function that gets the value of each key that moves to another member, because a member
    /// has joined, or this node drains or leaves. It is called once nobody uses the value, and must not block.
    /// The new owner waits for it, and for a value in use for up to 3 s. The key may have no
    /// [owner](OwnedMap::owner) at that moment.
    ///
    /// A named map calls it only for a key that goes to a member of release 0.3.0. The map holds the function
    /// until the node stops.
    pub fn on_move(&self, on_move: impl Fn(&str, T) + Send + Sync + 'static) {
        *lock(&self.entries.on_move) = Some(Arc::new(on_move));
    }

    /// Sets the function that gets each value that the map drops: one that may have missed a write, or that
    /// has nowhere to go. It must not block. The node also logs such values, and counts them in the metric
    /// `headcount_owned_values_dropped_total`. The map holds the function until the node stops.
    pub fn on_outdated(&self, on_outdated: impl Fn(&str, T) + Send + Sync + 'static) {
        *lock(&self.entries.on_outdated) = Some(Arc::new(on_outdated));
    }

    /// The number of values, including those that are loading, hidden, moving or about to be dropped.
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
        self.readiness.holds() && self.entries.holder.read().permit.has_owners()
    }
}

impl<T> OwnedValue<T> {
    /// Whether this node holds the key, and no other member has held it since the value was loaded or has
    /// arrived. Check it after a wait, before you act on the value. Once false, it stays so.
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
        let OwnedMap { entries, _moves: moves, readiness, node } = self;
        OwnedMap {
            entries: Arc::clone(entries),
            _moves: Arc::clone(moves),
            readiness: readiness.clone(),
            node: node.clone(),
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
