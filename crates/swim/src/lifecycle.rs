//! The life cycle of state that is kept about members.
//!
//! A type with such state implements [`LifeCycle`], and its owner lists it in [`life_cycle_of`].

use std::collections::BTreeMap;
use std::time::Duration;

use headcount_fanout::Peers;
use headcount_health::PeerHeartbeats;
use headcount_state::{ChangeKind, Claim, Evidence, MemberId, Table, Time};

use crate::timers::{Timer, Timers};

/// The duties of a type that keeps state about members. It implements those that it has.
pub(crate) trait LifeCycle {
    /// The member is no longer live, or its name belongs to another process now.
    #[inline]
    fn forget(&mut self, _id: MemberId) {}

    /// The claim about a member changed.
    #[inline]
    fn member_changed(&mut self, _change: &MemberChange) {}

    /// Sets the timers that follow from the state. Runs after every input.
    #[inline]
    fn set_timers(&self, _timers: &mut Timers) {}

    /// Reports how full and how large the state is.
    #[inline]
    fn measure(&self, _size: &mut Size) {}

    /// When its earliest timer is due.
    #[cfg(test)]
    fn due(&self) -> Option<Time> {
        let mut timers = Timers::default();
        self.set_timers(&mut timers);
        timers.next()
    }
}

/// Implements [`LifeCycle`] for a struct by calling the listed fields in their order. The calls are
/// static, so a duty that a field does not have costs nothing.
macro_rules! life_cycle_of {
    ($owner:ty: $($field:ident),+) => {
        impl $crate::lifecycle::LifeCycle for $owner {
            fn forget(&mut self, id: headcount_state::MemberId) {
                $($crate::lifecycle::LifeCycle::forget(&mut self.$field, id);)+
            }

            fn member_changed(&mut self, change: &$crate::lifecycle::MemberChange) {
                $(self.$field.member_changed(change);)+
            }

            fn set_timers(&self, timers: &mut $crate::timers::Timers) {
                $(self.$field.set_timers(timers);)+
            }

            fn measure(&self, size: &mut $crate::lifecycle::Size) {
                $(self.$field.measure(size);)+
            }
        }
    };
}
pub(crate) use life_cycle_of;

/// A changed claim about a member, as the table now has it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MemberChange {
    pub(crate) now: Time,
    pub(crate) id: MemberId,
    pub(crate) kind: ChangeKind,
    pub(crate) claim: Claim,
    /// When the claim was made.
    pub(crate) since: Time,
    pub(crate) accuser: Option<MemberId>,
    pub(crate) evidence: Option<Evidence>,
    /// When this node last heard the member, if it did so lately.
    pub(crate) heard: Option<Time>,
    /// How many members are live.
    pub(crate) live: usize,
    pub(crate) detection_time: Duration,
    /// By how much the period may have grown.
    pub(crate) period_growth: Duration,
}

impl MemberChange {
    /// Whether the claim is about a process that was not a live member before.
    pub(crate) fn is_new_process(&self) -> bool {
        matches!(self.kind, ChangeKind::Joined | ChangeKind::Recovered | ChangeKind::Restarted)
    }
}

/// The usage and capacity of one of the protocol's internal queues or tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Part {
    /// The name of the queue or table.
    pub name: &'static str,
    /// The current number of entries.
    pub len: usize,
    /// The maximum number of entries in this internal queue or table.
    pub bound: usize,
}

/// How full and how large the parts of an engine are.
#[derive(Debug)]
pub(crate) struct Size {
    /// The bound of everything that is kept for each member.
    pub(crate) members_max: usize,
    pub(crate) parts: Vec<Part>,
    pub(crate) heap_bytes: usize,
}

impl Size {
    pub(crate) fn new(members_max: usize) -> Size {
        Size { members_max, parts: Vec::with_capacity(16), heap_bytes: 0 }
    }

    pub(crate) fn bounded(&mut self, name: &'static str, len: usize, bound: usize) {
        self.parts.push(Part { name, len, bound });
    }

    /// Adds bytes on the heap that grow with the cluster.
    pub(crate) fn add_heap(&mut self, bytes: usize) {
        self.heap_bytes += bytes;
    }
}

/// Makes room for `id` in a map of at most `max` entries, by removing the oldest one by `age`.
pub(crate) fn make_room<V, A: Ord>(
    map: &mut BTreeMap<MemberId, V>,
    id: MemberId,
    max: usize,
    age: impl Fn(&V) -> A,
) {
    if map.len() >= max && !map.contains_key(&id) {
        let oldest = map.iter().min_by_key(|(_, value)| age(value)).map(|(id, _)| *id);
        oldest.map(|oldest| map.remove(&oldest));
    }
}

impl LifeCycle for Table {
    fn set_timers(&self, timers: &mut Timers) {
        timers.set(Timer::Expire, self.next_expiry());
    }

    fn measure(&self, size: &mut Size) {
        let limits = self.limits();
        let held = self.occupancy();
        size.bounded("records", self.len(), limits.records);
        size.bounded("graveyard", held.graves, limits.graves);
        size.bounded("roster", held.roster, limits.roster);
        size.add_heap(self.heap_bytes());
    }
}

impl LifeCycle for Peers {
    fn forget(&mut self, id: MemberId) {
        self.remove(id);
    }

    fn measure(&self, size: &mut Size) {
        size.add_heap(self.heap_bytes());
    }
}

impl LifeCycle for PeerHeartbeats {
    fn forget(&mut self, id: MemberId) {
        PeerHeartbeats::forget(self, id);
    }

    fn measure(&self, size: &mut Size) {
        size.add_heap(self.heap_bytes());
    }
}
