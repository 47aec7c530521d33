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
use std::collections::BTreeMap;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_core::Stream;
use headcount_state::{MemberId, Serving};
use headcount_swim::Member;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::events::Events;
use crate::node::Node;

/// Seed of the key hash, so that a key and a member's name of the same text have different hashes.
const KEY_SEED: u64 = 0x68ea_dc07;

/// An immutable assignment of keys to members. Cheap to clone.
///
/// It depends only on gossiped state, so nodes with equal member tables have equal assignments. Tables are eventually
/// consistent: during a change or a network partition, two members can both consider themselves the owner of a key.
///
/// A member that this node cannot reach keeps its keys until the cluster declares it failed.
/// [`Member::is_unreachable`] tells whether this node could reach it when the assignment was made.
#[derive(Clone, Debug, Default)]
pub struct Assignment {
    /// Sorted by name.
    members: Arc<[Member]>,
}

impl Assignment {
    /// Assigns keys to those of `members` that are live and in the state [`Serving::Serving`].
    pub fn of<'a>(members: impl IntoIterator<Item = &'a Member>) -> Assignment {
        // Not `Member::is_serving`, which also depends on what this node has observed.
        let takes_keys =
            |member: &&Member| member.is_live() && member.serving() == Serving::Serving;
        let mut members: Vec<Member> = members.into_iter().filter(takes_keys).cloned().collect();
        members.sort_by(|a, b| a.name().cmp(b.name()));
        members.dedup_by_key(|member| member.id());
        Assignment { members: members.into() }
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

    /// The `count` members that hold `key`, the owner first; fewer if there are not enough members.
    ///
    /// No zone gets another replica while a zone with fewer replicas has a member left. Members without a zone
    /// count as one zone. When a member fails or leaves, the other replicas of its keys remain replicas.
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

    /// Whether every key has the same replicas in both, and these are the same processes.
    fn is_equivalent(&self, other: &Assignment) -> bool {
        let same = |(a, b): (&Member, &Member)| is_same_process(a, b) && a.zone() == b.zone();
        self.members.len() == other.members.len() && self.members().zip(other.members()).all(same)
    }
}

fn is_same_process(a: &Member, b: &Member) -> bool {
    a.id() == b.id() && a.life().instance == b.life().instance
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

/// A change of the assignment. See [`Node::watch_assignment`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Change {
    /// The `new` assignment of the previous change. It has no members in the first change.
    pub old: Assignment,
    /// The current assignment.
    pub new: Assignment,
}

impl Change {
    /// Those of the `count` replicas of `key` that were not replicas before, and so need a copy of its value. A member
    /// that has restarted counts as new.
    pub fn new_replicas(&self, key: impl AsRef<[u8]>, count: usize) -> Vec<&Member> {
        let before = self.old.replicas(&key, count);
        let mut replicas = self.new.replicas(&key, count);
        replicas.retain(|replica| !before.iter().any(|old| is_same_process(old, replica)));
        replicas
    }
}

/// A stream of the changes of an assignment. See [`Node::watch_assignment`].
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
        // Reads all waiting events first, so that a burst of them costs one comparison.
        while let Poll::Ready(event) = Pin::new(&mut self.events).poll_next(context) {
            if event.is_none() {
                return Poll::Ready(None);
            }
        }
        let members = self.events.members();
        let new = Assignment::of(members.iter().filter(|member| (self.select)(member)));
        if new.is_equivalent(&self.reported) {
            return Poll::Pending;
        }
        let old = std::mem::replace(&mut self.reported, new.clone());
        Poll::Ready(Some(Change { old, new }))
    }
}

impl fmt::Debug for Changes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Changes").field("reported", &self.reported).finish_non_exhaustive()
    }
}

impl Node {
    /// The current assignment of keys to the members that `select` accepts: see [`Assignment::of`].
    ///
    /// All nodes must use the same selection. Base it on names, tags and zones, which are the same at all nodes.
    pub fn assignment(&self, select: impl Fn(&Member) -> bool) -> Assignment {
        Assignment::of(self.members().iter().filter(|member| select(member)))
    }

    /// Reports each change of [`Node::assignment`], so that the application can hand keys over.
    ///
    /// The assignment changes when a member is added or removed, restarts, or moves to another zone. The first change
    /// leads from an empty assignment to the current one. A slow reader gets one change that covers all that it has
    /// missed. The stream does not keep the node running.
    pub fn watch_assignment(
        &self,
        select: impl Fn(&Member) -> bool + Send + Sync + 'static,
    ) -> Changes {
        Changes { events: self.events(), select: Box::new(select), reported: Assignment::default() }
    }
}
