//! The evidence for a suspect or failed claim: reason, time without an ack, witnesses.

use std::fmt;
use std::time::Duration;

use crate::id::MemberId;

/// Why a member is suspected or declared dead.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Reason {
    /// The member did not answer any probe.
    Silent,
    /// The member's host refused a TCP connection: the host is up, but no process listens on the
    /// member's port.
    Refused,
    /// The link to the member loses too many packets.
    Link,
}

impl Reason {
    /// All reasons.
    pub const ALL: [Reason; 3] = [Reason::Silent, Reason::Refused, Reason::Link];

    /// The reason in one lower-case word.
    pub fn as_str(self) -> &'static str {
        match self {
            Reason::Silent => "silent",
            Reason::Refused => "refused",
            Reason::Link => "link",
        }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The members that confirmed a suspicion or failure, stored as the first 32 bits of their ids.
///
/// Holds at most [`Witnesses::MAX`] entries, without duplicates, in insertion order. Members whose
/// ids share the first 32 bits count as one witness.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Witnesses {
    /// Zeros from `len` on, so that the derived `Eq` and `Hash` are right.
    prefixes: [u32; Witnesses::MAX],
    len: u8,
}

impl Witnesses {
    /// The maximum number of witnesses stored. A witness is a member that confirmed a suspicion or
    /// failure. Witnesses beyond the maximum are dropped.
    pub const MAX: usize = 4;

    /// Creates a set of witnesses from member ids. A witness is a member that confirmed a suspicion
    /// or failure.
    pub fn of(ids: impl IntoIterator<Item = MemberId>) -> Witnesses {
        Witnesses::from_prefixes(ids.into_iter().map(prefix))
    }

    /// Creates a set of witnesses from id prefixes. A witness is a member that confirmed a
    /// suspicion or failure. Each prefix is the first 32 bits of a member id.
    pub fn from_prefixes(prefixes: impl IntoIterator<Item = u32>) -> Witnesses {
        let mut witnesses = Witnesses::default();
        for prefix in prefixes {
            witnesses.add(prefix);
        }
        witnesses
    }

    /// The first 32 bits of each witness's member id, in insertion order. A witness is a member
    /// that confirmed a suspicion or failure.
    pub fn prefixes(&self) -> &[u32] {
        &self.prefixes[..self.len()]
    }

    /// Whether the given member is one of the witnesses that confirmed the suspicion or failure.
    /// Only the first 32 bits of the id are compared.
    pub fn contains(&self, id: MemberId) -> bool {
        self.prefixes().contains(&prefix(id))
    }

    /// The number of witnesses, 0 to [`Witnesses::MAX`]. A witness is a member that confirmed a
    /// suspicion or failure.
    pub fn len(&self) -> usize {
        self.len.into()
    }

    /// Whether there are no witnesses. A witness is a member that confirmed a suspicion or failure.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    fn add(&mut self, prefix: u32) {
        let known = self.prefixes().contains(&prefix);
        let free = self.prefixes.get_mut(usize::from(self.len));
        if let Some(slot) = free.filter(|_| !known) {
            *slot = prefix;
            self.len += 1;
        }
    }
}

fn prefix(id: MemberId) -> u32 {
    (id.as_u64() >> u32::BITS) as u32
}

/// The evidence on which a member was suspected or declared failed.
///
/// The evidence travels in gossip updates, but does not affect which update takes precedence. If
/// two updates about a member have the same version, a node keeps the evidence that arrived first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Evidence {
    /// Why the member was suspected or declared failed.
    pub reason: Reason,
    /// How long the member had been silent when it was suspected or declared failed. The time
    /// starts at the member's last ack to any witness. A witness is a peer that confirmed the
    /// silence. Stored in whole milliseconds, up to 2^32 - 1 ms.
    pub last_ack_age: Duration,
    /// The members that confirmed the suspicion or failure.
    pub witnesses: Witnesses,
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_first_witnesses_are_kept_in_order_without_duplicates(
            raw in prop::collection::vec((0..6_u32, 1..3_u32), 0..12),
        ) {
            let id = |(upper, lower): (u32, u32)| {
                MemberId::from_u64(u64::from(upper) << 32 | u64::from(lower)).unwrap()
            };
            let ids: Vec<MemberId> = raw.iter().copied().map(id).collect();
            let witnesses = Witnesses::of(ids.iter().copied());
            let mut distinct: Vec<u32> = Vec::new();
            for (upper, _) in raw {
                if !distinct.contains(&upper) {
                    distinct.push(upper);
                }
            }
            let kept = &distinct[..distinct.len().min(Witnesses::MAX)];
            prop_assert_eq!(witnesses.prefixes(), kept);
            prop_assert_eq!(witnesses.len(), kept.len());
            prop_assert_eq!(witnesses.is_empty(), ids.is_empty());
            prop_assert_eq!(Witnesses::from_prefixes(distinct.iter().copied()), witnesses);
            for id in ids {
                prop_assert_eq!(witnesses.contains(id), kept.contains(&prefix(id)));
            }
        }
    }

    #[test]
    fn a_member_with_a_zero_prefix_is_a_witness_only_after_it_was_added() {
        let small = MemberId::from_u64(1).unwrap();
        assert!(!Witnesses::default().contains(small));
        let witnesses = Witnesses::of([small]);
        assert!(witnesses.contains(small));
        assert_eq!(witnesses.prefixes(), [0]);
    }
}
