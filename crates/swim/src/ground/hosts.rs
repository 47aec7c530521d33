//! Tells independent peers from an agent's HTTP sessions, which share its process, its clock and its fate.

use headcount_state::{Attributes, MemberId, Table};

use crate::member::agent_of;

/// Whether a member is neither this node, nor a session, nor the agent of which this node is a session.
pub(crate) fn is_other_host(table: &Table, member: &Attributes) -> bool {
    let own = table.own_attributes();
    let is_session = agent_of(member).is_some_and(|agent| table.get(MemberId::of(agent)).is_some());
    member.name != own.name && !is_session && agent_of(own) != Some(member.name.as_str())
}

/// The live members for which [`is_other_host`] holds.
pub(crate) fn other_hosts(table: &Table) -> impl Iterator<Item = MemberId> {
    table.live().filter(|record| is_other_host(table, record.attributes)).map(|record| record.id())
}
