//! Maps keys to members by rendezvous hashing (Thaler and Ravishankar, 1998). Every member has a
//! score for every key, and the highest score wins. The hash is XXH3, whose values are the same on
//! all platforms and in all versions.
//!
//! Alternatives considered: `hrw-hash` sorts all members for each key. `mpchash` cannot name the
//! next member for a key, and adds eight crates.

use headcount::internal::scores;
use headcount::member::MemberId;
use headcount::{Member, Name};
use tower::discover::Change;

use crate::replica::Replica;

/// A consistent mapping from keys to members. The same members give the same mapping everywhere.
///
/// When one of N members comes or goes, only its own keys move, about one key in N. The second
/// member of [`Rendezvous::pick_n`] takes over a key when the first goes. A pick takes time
/// proportional to the number of members.
#[derive(Clone, Debug)]
pub struct Rendezvous<T> {
    /// Sorted by id.
    members: Vec<(MemberId, T)>,
}

impl<T> Default for Rendezvous<T> {
    fn default() -> Rendezvous<T> {
        Rendezvous { members: Vec::new() }
    }
}

impl Rendezvous<Member> {
    /// Maps keys to `members`: `Rendezvous::of(node.members().serving())`. That list depends on
    /// what each node can reach. If all nodes must agree on the owner, use
    /// [`headcount::Node::assignment`].
    pub fn of<'a>(members: impl IntoIterator<Item = &'a Member>) -> Rendezvous<Member> {
        members.into_iter().map(|member| (member.id(), member.clone())).collect()
    }
}

impl<E> Rendezvous<Replica<E>> {
    /// Applies a change from [`crate::ServingMembers`], so that its filter, zones and damping apply
    /// here too.
    pub fn follow(&mut self, change: Change<Name, Replica<E>>) {
        match change {
            Change::Insert(name, replica) => self.insert(name.id(), replica),
            Change::Remove(name) => self.remove(name.id()),
        };
    }
}

impl<T> Rendezvous<T> {
    /// Adds a member. Returns the one it replaces, if any.
    pub fn insert(&mut self, id: MemberId, member: T) -> Option<T> {
        match self.members.binary_search_by_key(&id, |(id, _)| *id) {
            Ok(at) => Some(std::mem::replace(&mut self.members[at].1, member)),
            Err(at) => {
                self.members.insert(at, (id, member));
                None
            }
        }
    }

    /// Removes a member.
    pub fn remove(&mut self, id: MemberId) -> Option<T> {
        let at = self.members.binary_search_by_key(&id, |(id, _)| *id).ok()?;
        Some(self.members.remove(at).1)
    }

    /// The member that owns `key`; `None` if there are no members.
    pub fn pick(&self, key: impl AsRef<[u8]>) -> Option<&T> {
        let score = scores(key.as_ref());
        let best = self.members.iter().max_by_key(|(id, _)| score(*id))?;
        Some(&best.1)
    }

    /// The first `count` members for `key`, the owner first; fewer if there are not enough.
    pub fn pick_n(&self, key: impl AsRef<[u8]>, count: usize) -> Vec<&T> {
        let score = scores(key.as_ref());
        let scored = self.members.iter().enumerate();
        let mut scored: Vec<_> = scored.map(|(at, (id, _))| (score(*id), at)).collect();
        let count = count.min(scored.len());
        if count < scored.len() {
            scored.select_nth_unstable_by(count, |a, b| b.cmp(a));
            scored.truncate(count);
        }
        scored.sort_unstable_by(|a, b| b.cmp(a));
        scored.into_iter().map(|(_, at)| &self.members[at].1).collect()
    }

    /// Number of members.
    pub fn len(&self) -> usize {
        self.members.len()
    }

    /// Whether there are no members.
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }
}

impl<T> FromIterator<(MemberId, T)> for Rendezvous<T> {
    fn from_iter<I: IntoIterator<Item = (MemberId, T)>>(members: I) -> Rendezvous<T> {
        let mut members: Vec<(MemberId, T)> = members.into_iter().collect();
        members.sort_by_key(|(id, _)| *id);
        members.dedup_by_key(|(id, _)| *id);
        Rendezvous { members }
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::btree_set;
    use proptest::prelude::*;

    use super::*;

    fn ring(names: impl IntoIterator<Item = u16>) -> Rendezvous<u16> {
        names.into_iter().map(|name| (id(name), name)).collect()
    }

    fn id(name: u16) -> MemberId {
        MemberId::of(&format!("node-{name}"))
    }

    fn owners(ring: &Rendezvous<u16>) -> Vec<Option<u16>> {
        (0..400u32).map(|key| ring.pick(key.to_le_bytes()).copied()).collect()
    }

    proptest! {
        #[test]
        fn only_keys_of_the_added_or_removed_member_move(
            names in btree_set(0..1_000u16, 1..40),
            newcomer in 1_000..2_000u16,
        ) {
            let mut with = ring(names.iter().copied());
            let before = owners(&with);
            with.insert(id(newcomer), newcomer);
            let after = owners(&with);
            let moved = before.iter().zip(&after).filter(|(old, new)| old != new);
            let mut count = 0.0;
            for (_, new) in moved {
                prop_assert_eq!(*new, Some(newcomer));
                count += 1.0;
            }
            // Of 400 keys, the standard deviation of a share is at most 10.
            let share = 400.0 / (names.len() as f64 + 1.0);
            prop_assert!((count - share).abs() < 6.0 * share.sqrt(), "{} of {}", count, share);
            with.remove(id(newcomer));
            prop_assert_eq!(owners(&with), before);
        }

        #[test]
        fn a_key_moves_to_the_next_member_when_its_owner_is_removed(
            names in btree_set(0..1_000u16, 2..40),
            key in any::<u64>(),
            count in 1..50usize,
        ) {
            let mut ring = ring(names.iter().copied());
            let line: Vec<u16> = ring.pick_n(key.to_le_bytes(), count).into_iter().copied().collect();
            prop_assert_eq!(line.len(), count.min(names.len()));
            for (place, name) in line.iter().enumerate() {
                prop_assert_eq!(ring.pick(key.to_le_bytes()), Some(name), "at place {}", place);
                ring.remove(id(*name));
            }
        }
    }

    #[test]
    fn keys_are_spread_evenly() {
        let ring = ring(0..10);
        let mut counts = [0u32; 10];
        for key in 0..100_000u32 {
            counts[usize::from(*ring.pick(key.to_le_bytes()).expect("there are some"))] += 1;
        }
        assert!(counts.iter().all(|count| (9_500..10_500).contains(count)), "{counts:?}");
    }

    #[test]
    fn the_owner_of_a_key_never_changes_between_versions() {
        let ring = ring(0..100);
        let owners = ["", "a", "order-7", "order-8"].map(|key| ring.pick(key).copied());
        assert_eq!(owners, [Some(41), Some(54), Some(58), Some(9)]);
    }

    #[test]
    fn without_members_a_key_has_no_owner() {
        let mut empty = ring([]);
        assert!(empty.pick("a").is_none() && empty.pick_n("a", 3).is_empty() && empty.is_empty());
        assert_eq!(empty.insert(id(1), 1), None);
        assert_eq!(empty.insert(id(1), 2), Some(1));
        assert_eq!((empty.pick("a"), empty.len()), (Some(&2), 1));
        assert_eq!(empty.remove(id(1)), Some(2));
        assert_eq!(empty.remove(id(1)), None);
    }
}
