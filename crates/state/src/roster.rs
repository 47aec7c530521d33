//! The last addresses of failed members. A node tries them to heal a network partition.

use std::net::SocketAddr;

use crate::delay_map::DelayMap;
use crate::id::MemberId;
use crate::time::Time;

/// Each address is due when it expires.
#[derive(Clone, Debug, Default)]
pub(crate) struct Roster {
    /// The member may still run behind a partition.
    pub(crate) silent: DelayMap<MemberId, SocketAddr>,
    /// The host has shown that the member's process is gone.
    pub(crate) refused: DelayMap<MemberId, SocketAddr>,
}

impl Roster {
    pub(crate) fn len(&self) -> usize {
        self.silent.len() + self.refused.len()
    }

    /// A further claim about the same loss does not make the loss newer. A full roster drops its
    /// oldest refused address first, so that crashes do not displace the other side of a partition.
    pub(crate) fn add(&mut self, id: MemberId, address: SocketAddr, expiry: Time, capacity: usize) {
        if self.silent.get(id).or(self.refused.get(id)) == Some(&address) {
            return;
        }
        self.refused.remove(id);
        self.silent.insert(id, address, expiry);
        if self.len() > capacity && self.refused.pop_due(Time::MAX).is_none() {
            self.silent.pop_due(Time::MAX);
        }
    }

    pub(crate) fn mark_refused(&mut self, id: MemberId) {
        if let Some((expiry, address)) = self.silent.due_at(id).zip(self.silent.remove(id)) {
            self.refused.insert(id, address, expiry);
        }
    }

    pub(crate) fn remove(&mut self, id: MemberId) {
        self.silent.remove(id);
        self.refused.remove(id);
    }

    /// The first member whose id is at least `at`, wrapping around.
    pub(crate) fn near(&self, at: u64) -> Option<(MemberId, &SocketAddr)> {
        let nearest = self.silent.near(at).into_iter().chain(self.refused.near(at));
        nearest.min_by_key(|(id, _)| id.as_u64().wrapping_sub(at))
    }

    pub(crate) fn expire(&mut self, now: Time) {
        while self.silent.pop_due(now).or_else(|| self.refused.pop_due(now)).is_some() {}
    }

    pub(crate) fn next_due(&self) -> Option<Time> {
        self.silent.next_due().into_iter().chain(self.refused.next_due()).min()
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.silent.heap_bytes() + self.refused.heap_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn crashes_do_not_displace_an_older_silent_loss() {
        let (mut roster, address) = (Roster::default(), ([10, 0, 0, 1], 1).into());
        roster.add(MemberId::of("cut off"), address, Time::ZERO, 4);
        for number in 1..10 {
            let id = MemberId::of(&number.to_string());
            roster.add(id, address, Time::from_millis(number), 4);
            roster.mark_refused(id);
        }
        assert!(roster.silent.contains(MemberId::of("cut off")));
        assert_eq!(roster.len(), 4);
    }
}
