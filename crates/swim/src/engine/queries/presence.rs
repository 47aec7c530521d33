//! What the node's `presence` asks: whether this node has [contact](crate::contact), and which of
//! the silent members may still run.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use headcount_state::{MemberId, Name, Reason, Status, Time};

use crate::contact::isolation;
use crate::engine::Engine;

/// What shows that a member's process has ended, or does not count any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MemberEnd {
    /// An operator has evicted the member.
    Banned,
    /// The member has left, or an operator has forgotten it.
    Left,
    /// The member's crash is proven.
    Crashed,
    /// The member's address refuses connections, as a firewall may do too.
    Refused,
}

impl Engine {
    /// When the latest ping was sent that another host has answered, with an ack or a nack.
    pub fn host_acked(&self) -> Time {
        self.host_contact.acked()
    }

    /// When contact ends unless more arrives. The time before `waiting_since` does not count.
    pub fn contact_deadline(&self, waiting_since: Time) -> Time {
        self.host_contact.deadline(&self.shared.config, waiting_since)
    }

    /// Whether another host is live, and this node hears at least one.
    pub fn hears_other_host(&self, now: Time) -> bool {
        self.host_contact.hears_other_host(&self.shared, now)
    }

    /// The other hosts that are live, or have failed since the latest acknowledged ping.
    pub fn hosts_of_last_contact(&self) -> Vec<(Name, SocketAddr)> {
        self.host_contact.last_hosts(&self.shared)
    }

    /// Whether a refused connection shows that a process has ended.
    pub fn trusts_refusals(&self) -> bool {
        isolation::trusts_refusals(&self.shared, |id| {
            self.missing_member(id).is_some_and(|(member, _)| member.is_proven_dead())
        })
    }

    /// Returns a function that gives the strongest sign of a member's end. A live member has none.
    pub fn member_ends(&self) -> impl Fn(MemberId) -> Option<MemberEnd> {
        let table = &self.shared.table;
        let refused = BTreeSet::from_iter(table.refused_losses().map(|(id, _)| id));
        move |id| {
            let claims = [table.get(id).map(|record| record.claim), self.facts.members.claim(id)];
            let missing = self.missing_member(id).map(|(member, _)| member);
            let reason = missing.as_ref().and_then(|member| Some(member.evidence()?.reason));

            if table.live_life(id).is_some() {
                None
            } else if self.facts.settings.is_banned(id) {
                Some(MemberEnd::Banned)
            } else if claims.iter().flatten().any(|claim| claim.status() == Status::Left) {
                Some(MemberEnd::Left)
            } else if missing.is_some_and(|member| member.is_proven_dead()) {
                Some(MemberEnd::Crashed)
            } else {
                (refused.contains(&id) || reason == Some(Reason::Refused))
                    .then_some(MemberEnd::Refused)
            }
        }
    }
}
