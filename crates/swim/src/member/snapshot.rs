//! A snapshot of all members.

use std::sync::Arc;

use headcount_health::Agreement;
use headcount_state::{Instance, Table};

use crate::member::Member;

/// A snapshot of all members that this node sees, itself included, sorted by name.
///
/// Immutable and cheap to clone. Reading it never waits for the protocol. A snapshot lags behind the protocol by at
/// most 20 microseconds per member: 2 ms at 100 members, 200 ms at 10,000. The delay lets one new snapshot cover a
/// burst of changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Members {
    list: Arc<[Member]>,
    own: Instance,
    live: usize,
    view_id: u64,
    agreement: Agreement,
}

impl Members {
    /// Whether a member is an agent's HTTP session, which ends with that agent.
    #[doc(hidden)]
    pub fn is_session(&self, member: &Member) -> bool {
        super::agent_of(&member.attributes).is_some_and(|agent| self.get(agent).is_some())
    }

    pub(crate) fn new(mut list: Vec<Member>, table: &Table, agreement: Agreement) -> Members {
        list.sort_unstable_by(|a, b| a.name().cmp(b.name()));
        Members {
            live: list.iter().filter(|member| member.is_live()).count(),
            list: list.into(),
            own: table.own_life().instance,
            view_id: table.summary().view_id,
            agreement,
        }
    }

    pub(crate) fn with_agreement(&self, agreement: Agreement) -> Members {
        Members { agreement, ..self.clone() }
    }

    /// Iterates over all members: live members, and members that have recently failed or left.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Member> {
        self.list.iter()
    }

    /// Members that are alive or suspect.
    pub fn live(&self) -> impl Iterator<Item = &Member> {
        self.iter().filter(|member| member.is_live())
    }

    /// Iterates over the live members other than this node.
    pub fn others(&self) -> impl Iterator<Item = &Member> {
        self.live().filter(|member| !self.is_own(member))
    }

    /// Whether the given member is this node itself.
    pub fn is_own(&self, member: &Member) -> bool {
        member.life().instance == self.own
    }

    /// Iterates over the members that may receive work from this node, as defined by [`Member::is_serving`]. The result
    /// can include this node.
    pub fn serving(&self) -> impl Iterator<Item = &Member> {
        self.iter().filter(|member| member.is_serving())
    }

    /// Iterates over the live members that have the tag `key` set to `value`.
    pub fn with_tag<'a>(&'a self, key: &str, value: &str) -> impl Iterator<Item = &'a Member> {
        self.live().filter(move |member| member.tags().get(key).is_some_and(|v| v == value))
    }

    /// Looks up a member by name, whatever its status.
    pub fn get(&self, name: &str) -> Option<&Member> {
        let at = self.list.binary_search_by(|member| member.name().as_str().cmp(name)).ok()?;
        self.list.get(at)
    }

    /// Number of members in the snapshot, in any status.
    pub fn len(&self) -> usize {
        self.list.len()
    }

    /// Whether the snapshot has no members.
    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// Number of members that are alive or suspect.
    pub fn live_len(&self) -> usize {
        self.live
    }

    /// A hash of the live members' names, addresses, generation numbers and instance ids. A restart gives a member a
    /// new generation number and instance id. Nodes with equal hashes see the same live members. A suspicion does not
    /// change the hash.
    pub fn view_id(&self) -> u64 {
        self.view_id
    }

    /// Counts the peers that this node has recently heard from, and how many of those peers have the same member list
    /// as this node. Refreshed twice per protocol period. To compare member lists with every live member, use
    /// `Node::census`.
    pub fn agreement(&self) -> Agreement {
        self.agreement
    }
}

impl<'a> IntoIterator for &'a Members {
    type Item = &'a Member;
    type IntoIter = std::slice::Iter<'a, Member>;

    fn into_iter(self) -> Self::IntoIter {
        self.list.iter()
    }
}
