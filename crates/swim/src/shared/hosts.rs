//! Tells independent peers from an agent's HTTP sessions, which share its process, its clock and
//! its fate.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use headcount_state::{Attributes, MemberId, Summary, Table};

use crate::member::agent_of;
use crate::shared::lost::LostMembers;

/// Whether a member is the session of a known agent.
pub(crate) fn is_session(table: &Table, member: &Attributes) -> bool {
    agent_of(member).is_some_and(|agent| table.get(MemberId::of(agent)).is_some())
}

/// The agent that a session names.
fn agent_of_session(table: &Table, session: MemberId) -> Option<MemberId> {
    agent_of(table.get(session)?.attributes).map(MemberId::of)
}

/// The agent of a session and its address, if that agent is live and on another host.
pub(crate) fn foreign_agent_of(table: &Table, session: MemberId) -> Option<(MemberId, SocketAddr)> {
    let agent = table.get(agent_of_session(table, session)?)?;
    let is_foreign = agent.is_live() && is_other_host(table, agent.attributes);
    is_foreign.then(|| (agent.id(), agent.attributes.address))
}

/// Whether a member is neither this node, nor a session, nor the agent of which this node is a
/// session.
pub(crate) fn is_other_host(table: &Table, member: &Attributes) -> bool {
    let own = table.own_attributes();
    member.name != own.name
        && !is_session(table, member)
        && agent_of(own) != Some(member.name.as_str())
}

/// The live members for which [`is_other_host`] holds.
pub(crate) fn other_hosts(table: &Table) -> impl Iterator<Item = MemberId> {
    table.live().filter(|record| is_other_host(table, record.attributes)).map(|record| record.id())
}

/// Whether a member has a vote in a link test of `subject`. Sessions share the links of their
/// agent, so each host votes once, and not on its own sessions.
pub(crate) fn has_vote(table: &Table, id: MemberId, subject: MemberId) -> bool {
    id != subject
        && Some(id) != agent_of_session(table, subject)
        && table.get(id).is_some_and(|record| !is_session(table, record.attributes))
}

/// Whether no member is live but this node and its own sessions.
pub(crate) fn has_only_own_sessions(table: &Table) -> bool {
    let own = table.own_attributes().name.as_str();
    table
        .live()
        .all(|record| record.id() == table.own_id() || agent_of(record.attributes) == Some(own))
}

/// Counts the sessions among the live and the missing members, without a pass over all members.
#[derive(Debug, Default)]
pub(crate) struct SessionCount {
    pub(crate) live: usize,
    pub(crate) missing: usize,
    /// The agent that each session names.
    agents: BTreeMap<MemberId, MemberId>,
    /// The table's summary and the number of missing members at the last count.
    counted: Option<(Summary, usize)>,
}

impl SessionCount {
    /// A member is new, or its attributes may have changed.
    pub(crate) fn note(&mut self, id: MemberId, member: &Attributes) {
        match agent_of(member) {
            Some(agent) => self.agents.insert(id, MemberId::of(agent)),
            None => self.agents.remove(&id),
        };
        self.counted = None;
    }

    /// Whether a live or missing member names an agent.
    pub(crate) fn contains(&self, id: MemberId) -> bool {
        self.agents.contains_key(&id)
    }

    /// Whether a live member names this agent.
    pub(crate) fn has_live_session_of(&self, table: &Table, agent: MemberId) -> bool {
        self.agents.iter().any(|(id, named)| *named == agent && table.live_life(*id).is_some())
    }

    pub(crate) fn update(&mut self, table: &Table, lost: &LostMembers) {
        let state = (table.summary(), lost.len());
        if self.counted.replace(state) == Some(state) {
            return;
        }
        let is_known = |id: MemberId| table.get(id).is_some() || lost.lost_at(id).is_some();
        self.agents.retain(|id, _| is_known(*id) || *id == table.own_id());
        let sessions =
            || self.agents.iter().filter(|(_, agent)| is_known(**agent)).map(|(id, _)| *id);
        self.live = sessions().filter(|id| table.live_life(*id).is_some()).count();
        self.missing = sessions().filter(|id| lost.lost_at(*id).is_some()).count();
    }
}

#[cfg(test)]
mod tests {
    use headcount_state::{Limits, Status, Trust, Update};

    use super::*;
    use crate::shared::fixture::{START, address, attributes, claim, id};

    /// Members 0 and 1 are agents. 2 and 3 are their sessions, and 4 names an unknown agent.
    fn table_of(own: usize) -> Table {
        let tagged = |place: usize| {
            let agent = [None, None, Some("n0"), Some("n1"), Some("n9")][place];
            let tags = agent.into_iter().map(|it| ("session".to_owned(), it.to_owned())).collect();
            Attributes { tags, ..attributes(place, 1) }
        };
        let mut table = Table::new(tagged(own), Limits::default(), START);
        for place in 0..5 {
            let alive = Update::claim(claim(place, Status::Alive));
            table.merge(
                START,
                &Update { attributes: Some(tagged(place).into()), ..alive },
                Trust::Accept,
            );
        }
        table
    }

    #[test]
    fn an_agent_and_its_sessions_are_one_host() {
        for table in [0, 2].map(table_of) {
            assert!(
                (0..5).filter(|place| other_hosts(&table).any(|it| it == id(*place))).eq([1, 4])
            );
            let agents = [1, 2, 3, 4].map(|place| foreign_agent_of(&table, id(place)));
            assert_eq!(agents, [None, None, Some((id(1), address(1))), None]);
        }
    }

    #[test]
    fn each_other_host_has_one_vote_on_an_agent_and_on_its_sessions() {
        let table = table_of(0);
        for subject in [1, 3] {
            assert!((0..5).filter(|place| has_vote(&table, id(*place), id(subject))).eq([0, 4]));
        }
    }

    #[test]
    fn only_sessions_of_known_agents_are_counted() {
        let (table, mut count) = (table_of(0), SessionCount::default());
        (0..5).for_each(|place| count.note(id(place), table.get(id(place)).unwrap().attributes));
        count.update(&table, &LostMembers::default());
        assert_eq!((count.live, count.missing), (2, 0));
    }
}
