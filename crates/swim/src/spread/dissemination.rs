//! The gossip queue: which claims a node still has to gossip, and in which order.
//!
//! ```text
//!   priority         refutations and leaves > failures > suspicions > joins > attributes
//!   equal priority   fewest copies first, then newest first
//! ```
//! The queue holds ids of members. Their claims are read from the table when a datagram is packed,
//! so they are up to date, and each member is in the queue only once.
//!
//! Each claim is sent a limited number of times (SWIM, section 4.1). Table exchanges repair what
//! gossip misses. If a join or an attribute change also arrives from another member, that counts as
//! a copy sent (Demers and others, 1987: feedback with a counter).

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use headcount_state::{MemberId, tree_bytes};

use crate::lifecycle::{LifeCycle, Size};

/// The priority of a claim. The smallest value goes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Priority {
    /// A member refutes a claim, returns, leaves, or is evicted.
    Urgent,
    /// A member is dead.
    Failed,
    /// A member is suspected.
    Suspect,
    /// A member is new.
    Join,
    /// The attributes of a member changed.
    Attributes,
}

/// What became of a claim that was to be packed into a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PackResult {
    Packed,
    /// The datagram has no room left for the claim.
    TooLarge,
    /// The claim leaves the queue: the member is forgotten, or no datagram can carry its record.
    Obsolete,
}

/// At most this many members in the queue.
pub(crate) const DISSEMINATION_MAX: usize = 16_384;

/// After this many claims that do not fit, a datagram counts as full. The others are hardly
/// smaller.
const TOO_LARGE_MAX: usize = 3;

/// The place of a member in the queue. The order of the fields matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    priority: Priority,
    /// Copies sent, and copies received that count as sent.
    copies: u32,
    /// Counts the members added, so that the newest goes first.
    sequence: Reverse<u64>,
}

/// The gossip queue. Adding a member and counting a copy cost O(log n).
#[derive(Clone, Debug, Default)]
pub(crate) struct Dissemination {
    ranks: BTreeMap<MemberId, Rank>,
    order: BTreeSet<(Rank, MemberId)>,
    next_sequence: u64,
    failed_extra_copies: u32,
}

impl Dissemination {
    /// An empty queue. Claims of failures get `failed_extra_copies` more copies than others.
    pub(crate) fn new(failed_extra_copies: u32) -> Dissemination {
        Dissemination { failed_extra_copies, ..Dissemination::default() }
    }

    /// Adds a member, or starts to count its copies anew. False if the queue was full, and dropped
    /// its last member.
    pub(crate) fn add(&mut self, id: MemberId, priority: Priority) -> bool {
        self.remove(id);
        let rank = Rank { priority, copies: 0, sequence: Reverse(self.next_sequence) };
        self.next_sequence += 1;
        self.insert(id, rank);
        if self.ranks.len() <= DISSEMINATION_MAX {
            return true;
        }
        if let Some((_, last)) = self.order.last().copied() {
            self.remove(last);
        }
        false
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.ranks.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.ranks.len()
    }

    /// Fills one datagram: calls `pack` for each member in order, down to the priority `lowest`,
    /// until the datagram is full. Members with `copies_max` copies leave the queue.
    pub(crate) fn fill_datagram(
        &mut self,
        copies_max: u32,
        lowest: Priority,
        mut pack: impl FnMut(MemberId) -> PackResult,
    ) {
        let mut too_large = 0;
        let mut packed = Vec::new();
        let mut obsolete = Vec::new();
        for (_, id) in self.order.iter().take_while(|(rank, _)| rank.priority <= lowest) {
            match pack(*id) {
                PackResult::Packed => packed.push(*id),
                PackResult::Obsolete => obsolete.push(*id),
                PackResult::TooLarge => too_large += 1,
            }
            if too_large == TOO_LARGE_MAX {
                break;
            }
        }
        for id in obsolete {
            self.remove(id);
        }
        for id in packed {
            self.count_copy(id, copies_max);
        }
    }

    /// Another member sent the same claim. A join or an attribute change then needs one copy less.
    pub(crate) fn copy_received(&mut self, id: MemberId, copies_max: u32) {
        if self.ranks.get(&id).is_some_and(|rank| rank.priority >= Priority::Join) {
            self.count_copy(id, copies_max);
        }
    }

    fn count_copy(&mut self, id: MemberId, copies_max: u32) {
        let Some(mut rank) = self.remove(id) else { return };
        let failed = rank.priority == Priority::Failed;
        let extra = if failed { self.failed_extra_copies } else { 0 };
        rank.copies += 1;
        if rank.copies < copies_max + extra {
            self.insert(id, rank);
        }
    }

    pub(crate) fn clear(&mut self) {
        self.ranks.clear();
        self.order.clear();
    }

    fn insert(&mut self, id: MemberId, rank: Rank) {
        self.ranks.insert(id, rank);
        self.order.insert((rank, id));
    }

    fn remove(&mut self, id: MemberId) -> Option<Rank> {
        let rank = self.ranks.remove(&id)?;
        self.order.remove(&(rank, id));
        Some(rank)
    }
}

impl LifeCycle for Dissemination {
    fn measure(&self, size: &mut Size) {
        size.bounded("dissemination", self.ranks.len(), DISSEMINATION_MAX);
        let ranks = tree_bytes(self.ranks.len(), size_of::<(MemberId, Rank)>());
        size.add_heap(ranks + tree_bytes(self.order.len(), size_of::<(Rank, MemberId)>()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(name: &str) -> MemberId {
        MemberId::of(name)
    }

    /// Fills a datagram that has room for `room` claims.
    fn pack(queue: &mut Dissemination, copies_max: u32, room: usize) -> Vec<MemberId> {
        let mut packed = Vec::new();
        queue.fill_datagram(copies_max, Priority::Attributes, |id| {
            if packed.len() == room {
                return PackResult::TooLarge;
            }
            packed.push(id);
            PackResult::Packed
        });
        packed
    }

    #[test]
    fn claims_go_by_priority_then_fewest_copies_then_newest() {
        let mut queue = Dissemination::default();
        queue.add(id("join"), Priority::Join);
        queue.add(id("failed"), Priority::Failed);
        queue.add(id("old"), Priority::Suspect);
        queue.add(id("new"), Priority::Suspect);
        let expected = [id("failed"), id("new"), id("old"), id("join")];
        assert_eq!(pack(&mut queue, 9, 9), expected);
        queue.add(id("old"), Priority::Suspect);
        assert_eq!(pack(&mut queue, 9, 2), [id("failed"), id("old")]);
    }

    #[test]
    fn a_claim_leaves_the_queue_after_its_last_copy() {
        let mut queue = Dissemination::default();
        queue.add(id("a"), Priority::Join);
        for _ in 0..3 {
            assert_eq!(pack(&mut queue, 3, 9), [id("a")]);
        }
        assert!(queue.is_empty());
    }

    #[test]
    fn a_full_queue_drops_its_last_claim() {
        let mut queue = Dissemination::default();
        queue.add(id("refutation"), Priority::Urgent);
        for i in 0..DISSEMINATION_MAX - 1 {
            assert!(queue.add(id(&format!("member-{i}")), Priority::Attributes));
        }
        assert!(!queue.add(id("late"), Priority::Join));
        assert_eq!(queue.len(), DISSEMINATION_MAX);
        assert_eq!(pack(&mut queue, 9, 2), [id("refutation"), id("late")]);
    }

    #[test]
    fn copies_from_others_count_for_joins_but_not_for_failures() {
        let mut queue = Dissemination::default();
        queue.add(id("join"), Priority::Join);
        queue.add(id("failed"), Priority::Failed);
        for _ in 0..3 {
            queue.copy_received(id("join"), 3);
            queue.copy_received(id("failed"), 3);
        }
        assert_eq!(pack(&mut queue, 3, 9), [id("failed")]);
    }

    #[test]
    fn obsolete_claims_leave_the_queue() {
        let mut queue = Dissemination::default();
        queue.add(id("a"), Priority::Join);
        queue.fill_datagram(3, Priority::Attributes, |_| PackResult::Obsolete);
        assert!(queue.is_empty());
    }

    #[test]
    fn a_datagram_is_full_after_three_claims_that_do_not_fit() {
        let (mut queue, mut tried) = (Dissemination::default(), 0);
        for name in ["a", "b", "c", "d"] {
            queue.add(id(name), Priority::Join);
        }
        queue.fill_datagram(1, Priority::Join, |_| {
            tried += 1;
            PackResult::TooLarge
        });
        assert_eq!((tried, queue.len()), (3, 4));
    }
}
