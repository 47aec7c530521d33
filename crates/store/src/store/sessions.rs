//! Sessions: members without a store of their own, for which their agent's store answers.

use headcount_state::MemberId;

use crate::store::Store;

impl Store {
    /// Sets the agent that a live member names, if it claims to be a session.
    pub fn set_agent(&mut self, id: MemberId, agent: Option<MemberId>) {
        match agent.filter(|_| self.exchange.peers.contains(id)) {
            Some(agent) => self.exchange.agents.insert(id, agent),
            None => self.exchange.agents.remove(&id),
        };
    }

    /// Whether a live peer is the session of a known agent.
    pub(super) fn is_session(&self, id: MemberId) -> bool {
        self.exchange.agents.get(&id).is_some_and(|agent| self.knows(*agent))
    }

    pub(super) fn sessions(&self) -> impl Iterator<Item = MemberId> {
        self.exchange.agents.iter().filter(|(_, agent)| self.knows(**agent)).map(|(id, _)| *id)
    }

    /// Whether a live peer has a store of its own.
    pub(super) fn has_other_host(&self) -> bool {
        let peers = self.exchange.peers.len();
        peers > self.exchange.agents.len() || peers > self.sessions().count()
    }

    /// Whether a member is this one, or one of its sessions.
    pub(super) fn answers_for(&self, id: MemberId) -> bool {
        id == self.own.member || self.exchange.agents.get(&id) == Some(&self.own.member)
    }
}
