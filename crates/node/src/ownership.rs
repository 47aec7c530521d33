//! Which members own a key, for sharding and replication.
//!
//! Keys are assigned by rendezvous hashing (Thaler and Ravishankar, 1998): every member has a score for every key,
//! and the highest score wins. When one of N members joins or leaves, about one key in N gets a new owner.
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

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_core::Stream;
use headcount_state::{MemberId, Name, Serving};
use headcount_swim::{Event, Member};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::node::Node;
use crate::shared::events::Events;

/// Seed of the key hash, so that a key and a member's name of the same text have different hashes.
const KEY_SEED: u64 = 0x68ea_dc07;

/// An immutable assignment of keys to members. Cheap to clone.
///
/// The assignment depends only on gossiped state, so nodes with the same member list compute the same assignment.
/// Member lists are eventually consistent: during a change or a network partition, two members can both consider
/// themselves the owner of a key.
///
/// Even if this node cannot reach a member, that member keeps its keys until it is declared failed.
/// [`Member::is_unreachable`] tells whether this node could reach the member when the assignment was made.
#[derive(Clone, Debug, Default)]
pub struct Assignment {
    /// Sorted by name.
    members: Arc<[Member]>,
}

impl Assignment {
    /// Creates an assignment of keys to the given members. A member gets keys only if it is live (alive or suspect) and
    /// its serving state is [`Serving::Serving`].
    pub fn of<'a>(members: impl IntoIterator<Item = &'a Member>) -> Assignment {
        let mut members: Vec<Member> =
            members.into_iter().filter(|it| takes_keys(it)).cloned().collect();
        members.sort_by(|a, b| a.name().cmp(b.name()));
        members.dedup_by_key(|member| member.id());
        Assignment { members: members.into() }
    }

    /// A hash of the members' names and zones. Assignments with equal ids give every key the same replicas. The id is
    /// the same on all platforms and in all versions, so nodes can compare their ids.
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
        self.members.iter()
    }

    /// The owner of `key`; `None` if there are no members. Takes time proportional to the number of members.
    pub fn owner(&self, key: impl AsRef<[u8]>) -> Option<&Member> {
        let score = scores(key.as_ref());
        self.members().max_by_key(|member| score(member.id()))
    }

    /// Returns the members that should store a copy of the given key, starting with the key's owner. The list has
    /// `count` entries, or fewer if there are not enough members.
    ///
    /// Replicas are spread over the zones as evenly as possible. Members without a zone count as one zone. When one
    /// replica of a key fails or leaves, the key stays assigned to its other replicas.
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
        // The sort is stable, so the best member of each zone comes first, in the order of the scores.
        ranked.sort_by_key(|(rank_in_zone, _)| *rank_in_zone);
        ranked.into_iter().take(count).map(|(_, member)| member).collect()
    }

    fn get(&self, name: &Name) -> Option<&Member> {
        self.members.get(self.members.binary_search_by(|member| member.name().cmp(name)).ok()?)
    }
}

/// Not `Member::is_serving`, which also depends on what this node has observed.
fn takes_keys(member: &Member) -> bool {
    member.is_live() && member.serving() == Serving::Serving
}

/// The score of each member for `key`. The id breaks ties. Scores are the same on all platforms and in all versions.
#[doc(hidden)]
pub fn scores(key: &[u8]) -> impl Fn(MemberId) -> (u64, MemberId) + use<> {
    let key = xxh3_64_with_seed(key, KEY_SEED);
    move |id| {
        // SplitMix64's finaliser: every bit of the score depends on all bits of both hashes.
        let mut mixed = key ^ id.as_u64();
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31), id)
    }
}

/// A change in the assignment of keys to members. See [`Node::watch_assignment`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Change {
    /// The assignment of keys to members before this change. In a stream's first item, this assignment has no members.
    pub old: Assignment,
    /// The current assignment.
    pub new: Assignment,
    /// Every member that had keys at some time from `old` to `new`.
    all: Assignment,
    /// The members that had keys all that time, without a restart.
    steady: BTreeSet<MemberId>,
}

impl Change {
    /// The members that need a copy of `key` after this change, given `count` replicas per key. These members are
    /// replicas of the key in the new assignment, but were not replicas in the old assignment. A replica also counts as
    /// new if it has restarted, or was removed from the assignment and added again.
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
    select: Box<dyn Fn(&Member) -> bool + Send + Sync>,
    reported: Assignment,
}

impl Changes {
    /// The next change; `None` once the node has stopped. Cancel safe.
    pub async fn next(&mut self) -> Option<Change> {
        std::future::poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }
}

impl Stream for Changes {
    type Item = Change;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Change>> {
        let Changes { events, select, reported } = &mut *self;
        let (mut added, mut dropped, mut has_gap) = (Vec::new(), BTreeSet::new(), false);
        // Reads all waiting events first, so that a burst of them costs one comparison.
        while let Poll::Ready(event) = Pin::new(&mut *events).poll_next(context) {
            let Some(event) = event else { return Poll::Ready(None) };
            has_gap |= matches!(event, Event::Gap { .. });
            let Some(member) = event.member() else { continue };
            match (reported.get(member.name()), takes_keys(member) && select(member)) {
                (None, true) => added.push(member.clone()),
                // The event about an earlier life may come after the snapshot that has the present one.
                (Some(old), false) if member.life() >= old.life() => _ = dropped.insert(old.id()),
                _ => {}
            }
        }
        let new = Assignment::of(events.members().iter().filter(|member| select(member)));
        let is_steady = |old: &&Member| {
            let is_same = |new: &Member| (new.life(), new.zone()) == (old.life(), old.zone());
            !has_gap && !dropped.contains(&old.id()) && new.get(old.name()).is_some_and(is_same)
        };
        let steady: BTreeSet<MemberId> =
            reported.members().filter(is_steady).map(Member::id).collect();
        let all = Assignment::of(new.members().chain(reported.members()).chain(&added));
        if steady.len() == all.members.len() {
            return Poll::Pending;
        }
        let old = std::mem::replace(reported, new.clone());
        Poll::Ready(Some(Change { old, new, all, steady }))
    }
}

impl fmt::Debug for Changes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Changes").field("reported", &self.reported).finish_non_exhaustive()
    }
}

impl Node {
    /// Returns the current assignment of keys to members, for sharding and replication. The filter `select` chooses
    /// which members may own keys. See [`Assignment::of`].
    ///
    /// All nodes must use the same `select` filter. Filter by name, tags or zone, because all nodes see the same values
    /// for these attributes.
    pub fn assignment(&self, select: impl Fn(&Member) -> bool) -> Assignment {
        Assignment::of(self.members().iter().filter(|member| select(member)))
    }

    /// Returns a stream of changes to [`Node::assignment`], which maps keys to members for sharding. Use the stream to
    /// move data to its new owners.
    ///
    /// The assignment changes when a member is added or removed, restarts, or moves to another zone. The stream first
    /// reports the current assignment, as a change from an empty assignment. The stream does not keep the node running.
    ///
    /// If you read the stream slowly, several changes are merged into one. For example, if a member leaves and returns,
    /// you may get one change with the same members before and after.
    ///
    /// If you fall too far behind, the stream [misses membership events](Event::Gap) and cannot tell which replicas
    /// kept their data. The next change then reports that every replica needs a new copy of its keys.
    pub fn watch_assignment(
        &self,
        select: impl Fn(&Member) -> bool + Send + Sync + 'static,
    ) -> Changes {
        Changes { events: self.events(), select: Box::new(select), reported: Assignment::default() }
    }
}
