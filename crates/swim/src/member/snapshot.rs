//! A snapshot of all members.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;

use headcount_health::Agreement;
use headcount_state::{Instance, MemberId, Name, Table};

use crate::member::Member;
use crate::member::list::MemberList;

/// A snapshot of all members that this node sees, itself included, sorted by name.
///
/// Immutable and cheap to clone. Reading it never waits for the protocol. [`Members::get`] takes
/// logarithmic time, and [`Members::len`] constant time. The first iteration after a change copies
/// the list, and later ones share that copy.
#[derive(Clone)]
pub struct Members {
    list: Arc<MemberList>,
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

    /// The live members that are neither this node nor a session, without copying the list.
    #[doc(hidden)]
    pub fn other_hosts(&self) -> impl Iterator<Item = &Member> {
        let members = self.iter_shared().map(|member| &**member);
        members.filter(|it| it.is_live() && !self.is_own(it) && !self.is_session(it))
    }

    /// The members in the order of their names, without copying the list.
    #[doc(hidden)]
    pub fn iter_shared(&self) -> impl ExactSizeIterator<Item = &Arc<Member>> {
        self.list.values()
    }

    /// Looks up a member by id.
    #[doc(hidden)]
    pub fn shared(&self, id: MemberId) -> Option<&Arc<Member>> {
        self.list.by_id(id)
    }

    /// The name of the first member with an id in this range.
    #[doc(hidden)]
    pub fn first_name_in(&self, ids: RangeInclusive<MemberId>) -> Option<&Name> {
        self.list.first_name_in(ids)
    }

    /// The members that may differ from another snapshot. Takes time in proportion to the
    /// changes if that snapshot is a recent predecessor, and otherwise names all members of both.
    #[doc(hidden)]
    pub fn changed_since<'a>(&'a self, earlier: &'a Members) -> BTreeSet<&'a Name> {
        self.list.changed_since(&earlier.list)
    }

    /// Whether both snapshots share one list, in constant time.
    #[doc(hidden)]
    pub fn shares_list_with(&self, other: &Members) -> bool {
        Arc::ptr_eq(&self.list, &other.list)
    }

    pub(crate) fn new(
        members: impl IntoIterator<Item = Member>,
        table: &Table,
        agreement: Agreement,
    ) -> Members {
        let mut list = MemberList::default();
        members.into_iter().for_each(|member| list.insert(member));
        Members::of(Arc::new(list), table, agreement)
    }

    fn of(list: Arc<MemberList>, table: &Table, agreement: Agreement) -> Members {
        let own = table.own_life().instance;
        let view_id = table.summary().view_id;
        Members { list, own, live: table.live_len(), view_id, agreement }
    }

    /// Replaces or removes these members. Clones of this snapshot stay as they are.
    pub(crate) fn update(
        &mut self,
        changes: Vec<(MemberId, Option<Member>)>,
        table: &Table,
        agreement: Agreement,
    ) {
        if !changes.is_empty() {
            let mut list = self.list.successor();
            for (id, member) in changes {
                match member {
                    Some(member) => list.insert(member),
                    None => list.remove(id),
                }
            }
            self.list = Arc::new(list);
        }
        *self = Members::of(Arc::clone(&self.list), table, agreement);
    }

    /// Iterates over all members: live members, and members that have recently failed or left.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Member> {
        self.list.as_slice().iter()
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

    /// Iterates over the members that may receive work from this node, as defined by
    /// [`Member::is_serving`]. The result can include this node.
    pub fn serving(&self) -> impl Iterator<Item = &Member> {
        self.iter().filter(|member| member.is_serving())
    }

    /// Iterates over the live members that have the tag `key` set to `value`.
    pub fn with_tag<'a>(&'a self, key: &str, value: &str) -> impl Iterator<Item = &'a Member> {
        self.live().filter(move |member| member.tags().get(key).is_some_and(|v| v == value))
    }

    /// Looks up a member by name, whatever its status.
    pub fn get(&self, name: &str) -> Option<&Member> {
        self.list.get(name).map(|member| &**member)
    }

    /// Number of members in the snapshot, in any status.
    pub fn len(&self) -> usize {
        self.list.len()
    }

    /// Whether the snapshot has no members.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Number of members that are alive or suspect.
    pub fn live_len(&self) -> usize {
        self.live
    }

    /// A hash of the live members' names, addresses, generation numbers and instance ids. A restart
    /// gives a member a new generation number and instance id. Nodes with equal hashes see the same
    /// live members. A suspicion does not change the hash.
    pub fn view_id(&self) -> u64 {
        self.view_id
    }

    /// Counts the peers that this node has recently heard from, and how many of those peers have
    /// the same member list as this node. Refreshed twice per protocol period. To compare member
    /// lists with every live member, use `Node::census`.
    pub fn agreement(&self) -> Agreement {
        self.agreement
    }
}

impl PartialEq for Members {
    fn eq(&self, other: &Members) -> bool {
        let summary = |it: &Members| (it.own, it.live, it.view_id, it.agreement);
        summary(self) == summary(other)
            && (self.shares_list_with(other) || self.iter_shared().eq(other.iter_shared()))
    }
}

impl Eq for Members {}

impl fmt::Debug for Members {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Members")
            .field("list", &self.list.as_slice())
            .field("own", &self.own)
            .field("live", &self.live)
            .field("view_id", &self.view_id)
            .field("agreement", &self.agreement)
            .finish()
    }
}

impl<'a> IntoIterator for &'a Members {
    type Item = &'a Member;
    type IntoIter = std::slice::Iter<'a, Member>;

    fn into_iter(self) -> Self::IntoIter {
        self.list.as_slice().iter()
    }
}
