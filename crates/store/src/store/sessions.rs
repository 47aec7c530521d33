//! Sessions: members without a store of their own, for which their agent's store answers.

use headcount_state::{MemberId, Time};

use crate::message::Message;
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

    /// Handles a datagram that a session of this member has received. Returns the reply, which that
    /// session must send.
    pub fn hear_for_session(
        &mut self,
        now: Time,
        peer: MemberId,
        message: &Message,
    ) -> Option<Message> {
        let reply = self.handle_datagram(now, peer, message);
        if message.is_news && !self.answers_for(peer) {
            self.pass_on(peer, message);
        }
        reply
    }

    /// Release 0.1.12 gossips to sessions too. Each such datagram goes on to one host, or the news
    /// would die out among many sessions.
    fn pass_on(&mut self, from: MemberId, news: &Message) {
        // A digest tells the receiver that this member has the item.
        let held = news.held.iter().filter(|it| self.local_digest(it.item) == Some(**it));
        let held = Vec::from_iter(held.copied());
        if news.updates.is_empty() && held.is_empty() {
            return;
        }

        // Without digests, `more` would ask for a full pull.
        let news = Message { more: news.more && !held.is_empty(), held, ..news.clone() };
        let mut skipped = self.skipped_by_gossip();
        skipped.push(from);
        let exchange = &mut self.exchange;
        if let Some(host) = exchange.peers.pick(&mut exchange.random, &skipped) {
            exchange.send_datagram(host, news);
        }
    }
}
