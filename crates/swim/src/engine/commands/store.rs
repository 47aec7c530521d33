//! The calls by which a driver connects its store of keys to the engine.

use bytes::Bytes;
use headcount_state::MemberId;
use headcount_wire::Body;

use crate::engine::Engine;
use crate::shared::outbox::Outgoing;
use crate::store_news::StoreInput;

impl Engine {
    /// Sets the hash of all keys that this node holds, for the heartbeats.
    pub fn set_store_hash(&mut self, hash: u32) {
        self.store_news.set_hash(hash);
    }

    /// Sends news about keys to a live member, in a datagram of their own. Nothing comes back, and
    /// a lost datagram is not repeated.
    pub fn send_store_news(&mut self, to: MemberId, news: Bytes) {
        if let Some(record) = self.shared.table.get(to).filter(|record| record.is_live()) {
            let news = Outgoing::new(record.attributes.address, Some(to), Body::Store(news));
            self.shared.outbox.push(news.without_gossip_if(true), &mut self.shared.stats);
        }
    }

    /// What a peer says about the members' keys.
    pub fn poll_store(&mut self) -> Option<StoreInput> {
        self.store_news.pop()
    }
}
