//! The capacities that peers have told this node.
//!
//! A peer that gets more calls than it has room for refuses them, or closes their connections. That
//! costs far more than a queue at the caller. So a peer counts as having the least capacity until it
//! has told its own.

use dashmap::DashMap;
use headcount_state::{Instance, MemberId};
use headcount_swim::{Member, Members};

use crate::rpc::capacity::Capacity;

#[derive(Debug, Default)]
pub(crate) struct PeerCapacities(DashMap<MemberId, (Instance, Capacity)>);

impl PeerCapacities {
    /// `None` if this process of the member has not been asked.
    pub(crate) fn get(&self, member: &Member) -> Option<Capacity> {
        let (instance, capacity) = *self.0.get(&member.id())?;
        (instance == member.life().instance).then_some(capacity)
    }

    /// `None` lets the member be asked again. Forgets those that are no longer `members`.
    pub(crate) fn set(&self, member: &Member, capacity: Option<Capacity>, members: &Members) {
        self.0.retain(|id, _| *id != member.id() && members.shared(*id).is_some());
        if let Some(capacity) = capacity {
            self.0.insert(member.id(), (member.life().instance, capacity));
        }
    }
}
