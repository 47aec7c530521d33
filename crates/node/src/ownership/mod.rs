//! Which members own a key, for sharding and replication.
//!
//! Keys are assigned by rendezvous hashing (Thaler and Ravishankar, 1998): every member has a score
//! for every key, and the highest score wins. When one of N members joins or leaves, about one key
//! in N gets a new owner.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), headcount::NodeError> {
//! # let node = headcount::Node::builder("doc").name("a").bind("127.0.0.1:0").tag("role", "cache").start().await?;
//! let assignment = node.assignment(|member| member.tags().get("role").is_some_and(|role| role == "cache"));
//! for replica in assignment.replicas("order-7", 2) {
//!     println!("{} in zone {:?}", replica.name(), replica.zone());
//! }
//! # assert_eq!(assignment.owner("order-7").map(|owner| owner.name().as_str()), Some("a"));
//! # Ok(())
//! # }
//! ```
//!
//! # Rules for replicas
//! An [`OwnedMap`] moves its values by itself. If you keep copies on a key's replicas instead,
//! these rules keep each key on them:
//!
//! - For each change from [`Node::watch_assignment`], copy each key to [`Change::new_replicas`], in
//!   batches. Let a node serve only once its handler exists, or the first copies are lost.
//! - Mark the last batch, and send it to every member. A member has its keys once it has the last
//!   batch of all others. Until then, reads skip that member, and a rolling restart waits.
//! - Copy each key to all its replicas periodically, and before a leave. A copy can fail, a writer
//!   can use an outdated assignment, and an isolated node gets no change.
//! - Give each value a version, so that a late copy does not replace a later write.
//! - Do not select the members by [`Member::is_serving`]. It also checks whether this node can
//!   reach the member, so nodes would disagree about the owners.
//!
//! This function writes a key to two replicas, and returns whether both have acknowledged it:
//!
//! ```
//! use headcount::{Member, Node};
//! use std::time::Duration;
//!
//! fn is_cache(member: &Member) -> bool {
//!     member.tags().get("role").is_some_and(|role| role == "cache")
//! }
//!
//! async fn put(node: &Node, key: &str, value: &str) -> bool {
//!     let assignment = node.assignment(is_cache);
//!     let (replicas, request) = (assignment.replicas(key, 2), format!("{key}={value}"));
//!     let results = node.call_all(replicas, "put", request, Duration::from_secs(1)).await;
//!     results.values().flatten().count() == 2
//! }
//! ```

mod exchange;
mod history;
mod holder;
mod jobs;
mod losses;
mod own_keys;
mod owned_map;
mod readiness;
mod rounds;
mod term;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};

use futures_core::Stream;
use headcount_state::{Life, MemberId, Name};
use headcount_swim::{Event, Member, Members};
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use xxhash_rust::xxh3::xxh3_64_with_seed;

pub use self::jobs::{Job, Jobs};
pub use self::own_keys::{Ownership, OwnershipChanges};
pub use self::owned_map::{LoadError, OwnedMap, OwnedValue};
use crate::base::task::boxed;
use crate::handle::Node;
use crate::published::Shared;
use crate::published::events::Events;
use crate::published::key_holders::{KeyHolders, SortedMembers, takes_keys};
use crate::published::pause::pause_after;

/// Seed of the key hash, so that a key and a member's name of the same text have different hashes.
const KEY_SEED: u64 = 0x68ea_dc07;

/// An immutable assignment of keys to members. Cheap to clone.
///
/// The assignment depends only on gossiped state, so nodes with the same member list compute the
/// same assignment. Member lists are eventually consistent: during a change or a network partition,
/// two members can both consider themselves the owner of a key.
///
/// Even if this node cannot reach a member, that member keeps its keys until it is declared failed.
/// [`Member::is_unreachable`] tells whether this node could reach the member when the assignment
/// was made. A member also owns keys during its recovery period after a failure. If a replica's
/// [`Member::is_serving`] is false, prefer the next replica.
#[derive(Clone, Debug, Default)]
pub struct Assignment {
    members: SortedMembers,
}

impl Assignment {
    /// Creates an assignment of keys to the given members. A member gets keys only if it is live
    /// (alive or suspect) and its serving state is [`Serving::Serving`](crate::Serving::Serving).
    pub fn of<'a>(members: impl IntoIterator<Item = &'a Member>) -> Assignment {
        let members = members.into_iter().filter(|it| takes_keys(it));
        Assignment::sorted(members.map(|it| (it.id(), Arc::new(it.clone()))).collect())
    }

    fn sorted(mut members: Vec<(MemberId, Arc<Member>)>) -> Assignment {
        members.sort_by(|(_, a), (_, b)| a.name().cmp(b.name()));
        members.dedup_by_key(|(id, _)| *id);
        Assignment { members: Arc::new(members) }
    }

    /// Shares the list if all its members are selected.
    fn select(members: SortedMembers, select: impl Fn(&Member) -> bool) -> Assignment {
        let Some(omitted) = members.iter().position(|(_, member)| !select(member)) else {
            return Assignment { members };
        };
        let rest = members[omitted + 1..].iter().filter(|(_, member)| select(member));
        Assignment { members: Arc::new(members[..omitted].iter().chain(rest).cloned().collect()) }
    }

    /// A hash of the members' names and zones. Assignments with equal ids give every key the same
    /// replicas. The id is the same on all platforms and in all versions, so nodes can compare
    /// their ids.
    pub fn id(&self) -> u64 {
        self.members().fold(0, |hash, member| {
            xxh3_64_with_seed(
                member.zone().as_bytes(),
                xxh3_64_with_seed(member.name().as_str().as_bytes(), hash),
            )
        })
    }

    /// The members that keys are assigned to, sorted by name.
    pub fn members(&self) -> impl ExactSizeIterator<Item = &Member> {
        self.members.iter().map(|(_, member)| &**member)
    }

    /// The owner of `key`; `None` if there are no members. Takes time proportional to the number of
    /// members.
    pub fn owner(&self, key: impl AsRef<[u8]>) -> Option<&Member> {
        self.owner_of(KeyHash::of(key.as_ref()))
    }

    fn owner_of(&self, key: KeyHash) -> Option<&Member> {
        let score = scores_of(key);
        self.members.iter().max_by_key(|(id, _)| score(*id)).map(|(_, member)| &**member)
    }

    /// Returns the members that should store a copy of the given key, starting with the key's
    /// owner. The list has `count` entries, or fewer if there are not enough members.
    ///
    /// Replicas are spread over the zones as evenly as possible. Members without a zone count as
    /// one zone. When one replica of a key fails or leaves, the key stays assigned to its other
    /// replicas.
    /// The new owner is not always one of them.
    ///
    /// Uneven zones give uneven loads. With two replicas, a zone of five members and a zone of one,
    /// the lone member holds a copy of every key.
    pub fn replicas(&self, key: impl AsRef<[u8]>, count: usize) -> Vec<&Member> {
        let score = scores(key.as_ref());
        let mut replicas: Vec<&Member> = self.members().collect();
        replicas.sort_by_cached_key(|member| Reverse(score(member.id())));
        let mut seen_by_zone: BTreeMap<&str, usize> = BTreeMap::new();
        let mut ranked: Vec<(usize, &Member)> = Vec::with_capacity(replicas.len());
        for member in replicas {
            let seen = seen_by_zone.entry(member.zone()).or_default();
            ranked.push((*seen, member));
            *seen += 1;
        }
        // The sort is stable, so the best member of each zone comes first, in the order of the
        // scores.
        ranked.sort_by_key(|(rank_in_zone, _)| *rank_in_zone);
        ranked.into_iter().take(count).map(|(_, member)| member).collect()
    }

    fn has(&self, id: MemberId) -> bool {
        self.members.iter().any(|(member, _)| *member == id)
    }

    fn get(&self, name: &Name) -> Option<&Member> {
        let at = self.members.binary_search_by(|(_, member)| member.name().cmp(name)).ok()?;
        self.members.get(at).map(|(_, member)| &**member)
    }
}

/// All that the owner of a key depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct KeyHash(u64);

impl KeyHash {
    fn of(key: &[u8]) -> KeyHash {
        KeyHash(xxh3_64_with_seed(key, KEY_SEED))
    }
}

impl<T: AsRef<str> + ?Sized> From<&T> for KeyHash {
    fn from(key: &T) -> KeyHash {
        KeyHash::of(key.as_ref().as_bytes())
    }
}

/// The score of each member for `key`. The id breaks ties. Scores are the same on all platforms and
/// in all versions.
pub(crate) fn scores(key: &[u8]) -> impl Fn(MemberId) -> (u64, MemberId) + use<> {
    scores_of(KeyHash::of(key))
}

fn scores_of(KeyHash(key): KeyHash) -> impl Fn(MemberId) -> (u64, MemberId) {
    move |id| {
        // SplitMix64's finaliser: every bit of the score depends on all bits of both hashes.
        let mut mixed = key ^ id.as_u64();
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31), id)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A change in the assignment of keys to members. See [`Node::watch_assignment`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Change {
    /// The assignment of keys to members before this change. In a stream's first item, this
    /// assignment has no members.
    pub old: Assignment,
    /// The current assignment.
    pub new: Assignment,
    /// Every member that had keys at some time from `old` to `new`.
    all: Assignment,
    /// The members that had keys all that time, without a restart.
    steady: BTreeSet<MemberId>,
    /// The members of `old` that had no keys at some time since. `None` if events were missed.
    dropped: Option<BTreeSet<MemberId>>,
}

impl Change {
    /// An assignment that gives a member only the keys that it had throughout this change. `None`
    /// if `old` and `new` tell those.
    fn kept_by(&self, id: MemberId) -> Option<Assignment> {
        let is_back = |dropped: &BTreeSet<MemberId>| dropped.contains(&id) && self.new.has(id);
        if self.dropped.as_ref().is_none_or(is_back) {
            return Some(Assignment::default());
        }
        let is_guest = |it: &Member| self.old.get(it.name()).or(self.new.get(it.name())).is_none();
        self.all.members().any(is_guest).then(|| self.all.clone())
    }

    /// The members that need a copy of `key` after this change, given `count` replicas per key.
    /// These members are replicas of the key in the new assignment, but were not replicas in the
    /// old assignment. A replica also counts as new if it has restarted, or was removed from the
    /// assignment and added again.
    pub fn new_replicas(&self, key: impl AsRef<[u8]>, count: usize) -> Vec<&Member> {
        // A replica among all members is also a replica among any part of them.
        let before = [&self.old, &self.all].map(|assignment| assignment.replicas(&key, count));
        let stayed = |id| {
            self.steady.contains(&id) && before.iter().all(|it| it.iter().any(|old| old.id() == id))
        };
        let mut replicas = self.new.replicas(&key, count);
        replicas.retain(|replica| !stayed(replica.id()));
        replicas
    }
}

/// A stream of changes in the assignment of keys to members. See [`Node::watch_assignment`].
pub struct Changes {
    events: Events,
    shared: Arc<Shared>,
    select: Box<dyn Fn(&Member) -> bool + Send + Sync>,
    reported: Assignment,
    /// The latest snapshot that is known to give the reported assignment.
    compared: Option<Members>,
    unreported: Unreported,
    runtime: Handle,
    /// Ends when the next change may be reported. It is a task, so that any executor can poll the
    /// stream.
    pause: Option<JoinHandle<()>>,
}

/// What the events since the last report have shown. A snapshot would hide changes that were
/// undone.
#[derive(Default)]
struct Unreported {
    added: BTreeMap<MemberId, Arc<Member>>,
    dropped: BTreeSet<MemberId>,
    has_gap: bool,
}

impl Changes {
    /// The next change; `None` once the node has stopped. Cancel safe.
    pub async fn next(&mut self) -> Option<Change> {
        std::future::poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }

    fn add_event(&mut self, event: &Event) {
        let Unreported { added, dropped, has_gap } = &mut self.unreported;
        *has_gap |= matches!(event, Event::Gap { .. });
        let Some(member) = event.member() else { return };
        match (self.reported.get(member.name()), takes_keys(member) && (self.select)(member)) {
            (None, true) => {
                _ = added.entry(member.id()).or_insert_with(|| Arc::new(member.clone()))
            }
            // The event about an earlier life may come after the snapshot that has the present one.
            (Some(old), false) if member.life() >= old.life() => _ = dropped.insert(old.id()),
            _ => {}
        }
    }

    /// Whether there may be something to report. Looks only at the members that have changed.
    fn may_have_changed(&self, members: &Members) -> bool {
        let Unreported { added, dropped, has_gap } = &self.unreported;
        let differs = |name: &&Name| {
            let new = members.get(name.as_str()).filter(|it| (self.select)(it) && takes_keys(it));
            new.map(placement) != self.reported.get(name).map(placement)
        };
        *has_gap
            || !added.is_empty()
            || !dropped.is_empty()
            || self.compared.as_ref().is_none_or(|it| members.changed_since(it).iter().any(differs))
    }

    fn take_change(&mut self, new: Assignment) -> Option<Change> {
        let Unreported { added, dropped, has_gap } = std::mem::take(&mut self.unreported);
        let is_steady = |old: &&Member| {
            let is_same = new.get(old.name()).map(placement) == Some(placement(old));
            !has_gap && !dropped.contains(&old.id()) && is_same
        };
        let steady: BTreeSet<MemberId> =
            self.reported.members().filter(is_steady).map(Member::id).collect();
        let all = new.members.iter().chain(self.reported.members.iter()).cloned().chain(added);
        let all = Assignment::sorted(all.collect());
        if steady.len() == all.members.len() {
            return None;
        }
        let old = std::mem::replace(&mut self.reported, new.clone());
        Some(Change { old, new, all, steady, dropped: (!has_gap).then_some(dropped) })
    }
}

/// A member keeps its keys and their copies as long as this stays the same.
fn placement(member: &Member) -> (Life, &str) {
    (member.life(), member.zone())
}

impl Stream for Changes {
    type Item = Change;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Change>> {
        // Reads all waiting events first, so that a burst of them costs one comparison.
        while let Poll::Ready(event) = Pin::new(&mut self.events).poll_next(context) {
            let Some(event) = event else { return Poll::Ready(None) };
            self.add_event(&event);
        }
        if let Some(pause) = &mut self.pause {
            // Fails only if the runtime has shut down.
            let _ = ready!(Pin::new(pause).poll(context));
            self.pause = None;
        }
        let reading = self.shared.read();
        let (is_joining, members) = (reading.is_joining(), reading.members.clone());
        drop(reading);
        let change = if is_joining {
            self.unreported = Unreported::default();
            self.take_change(Assignment::default())
        } else if self.may_have_changed(&members) {
            let new = Assignment::select(KeyHolders::default().of(&members), &self.select);
            self.take_change(new)
        } else {
            None
        };
        let pause = pause_after(&members);
        self.compared = (!is_joining).then_some(members);
        let Some(change) = change else { return Poll::Pending };
        self.pause =
            Some(self.runtime.spawn(boxed(async move { tokio::time::sleep(pause).await })));
        Poll::Ready(Some(change))
    }
}

impl fmt::Debug for Changes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Changes").field("reported", &self.reported).finish_non_exhaustive()
    }
}

impl Node {
    /// Returns the current assignment of keys to members, for sharding and replication. The filter
    /// `select` chooses which members may own keys. See [`Assignment::of`].
    ///
    /// All nodes must use the same `select` filter. Filter by name, tags or zone, because all nodes
    /// see the same values for these attributes. Select the members that do the work: with
    /// `|_| true`, an agent that joins gets keys too.
    ///
    /// The assignment is empty while the node is [joining](crate::Doubt::Joining). It ignores the other
    /// doubts, so use [`Node::owns`] to decide whether to act on a key.
    pub fn assignment(&self, select: impl Fn(&Member) -> bool) -> Assignment {
        let (reading, holders) = self.shared().key_holders();
        if reading.is_joining() {
            Assignment::default()
        } else {
            Assignment::select(holders, select)
        }
    }

    /// Whether this node owns `key` in [`Node::assignment`], and has no [doubt](Node::doubt) about
    /// its member list. Call it for each request: it takes time proportional to the number of
    /// members, and copies no list. For long-running work, use [`Node::watch_ownership`].
    ///
    /// This is not a lock. While member lists differ, as in a partition with several members on
    /// each side, a key can have two owners.
    ///
    /// A service that prefers to go on [alone](crate::Doubt::Alone) can use this assignment
    /// instead. A network partition then gives a key two owners:
    ///
    /// ```
    /// use headcount::{Doubt, Member, Node, ownership::Assignment};
    ///
    /// fn go_on_alone(node: &Node, is_worker: fn(&Member) -> bool) -> Assignment {
    ///     let is_this_node = |member: &Member| member.name().as_str() == node.name();
    ///     match node.doubt() {
    ///         None => node.assignment(is_worker),
    ///         Some(Doubt::Alone { .. }) => {
    ///             node.assignment(|member| is_worker(member) && is_this_node(member))
    ///         }
    ///         Some(_) => Assignment::default(),
    ///     }
    /// }
    /// ```
    #[must_use]
    pub fn owns(&self, key: impl AsRef<[u8]>, select: impl Fn(&Member) -> bool) -> bool {
        let (reading, holders) = self.shared().key_holders();
        if reading.presence.doubt().is_some() {
            return false;
        }
        let score = scores(key.as_ref());
        let selected = holders.iter().filter(|(_, member)| select(member));
        let owner = selected.max_by_key(|(id, _)| score(*id));
        owner.is_some_and(|(_, owner)| owner.name().as_str() == self.name())
            && reading.doubt().is_none()
    }

    /// Returns a stream of changes to [`Node::assignment`], which maps keys to members for
    /// sharding. Use the stream to move data to its new owners.
    ///
    /// The assignment changes when a member is added or removed, restarts, or moves to another
    /// zone. The stream first reports the current assignment, as a change from an empty assignment.
    /// On a node that is joining, that item comes at the join. The stream does not keep the node
    /// running.
    ///
    /// If changes come in a burst or you read the stream slowly, several changes are merged into
    /// one. For example, if a member leaves and returns, you may get one change with the same
    /// members before and after.
    ///
    /// If you fall too far behind, the stream [misses membership events](Event::Gap) and cannot
    /// tell which replicas kept their data. The next change then reports that every replica needs a
    /// new copy of its keys.
    pub fn watch_assignment(
        &self,
        select: impl Fn(&Member) -> bool + Send + Sync + 'static,
    ) -> Changes {
        Changes {
            events: self.events(),
            shared: Arc::clone(self.shared()),
            select: Box::new(select),
            reported: Assignment::default(),
            compared: None,
            unreported: Unreported::default(),
            runtime: self.runtime().clone(),
            pause: None,
        }
    }
}
