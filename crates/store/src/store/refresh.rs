//! The read barrier: asks a member for its own keys.

use headcount_state::MemberId;

use crate::item::Held;
use crate::message::{Message, Update};
use crate::store::{Received, Store};

impl Store {
    /// Builds a request to `member` for the latest changes to its keys. `None` unless that member
    /// is live. Pass the reply to [`Store::refreshed`].
    pub fn refresh_request(&self, member: MemberId) -> Option<Message> {
        let held = vec![self.digest_by_id(member.as_u64())?];
        Some(Message { held, confirm: true, ..Message::default() })
    }

    /// Applies the reply to a [`Store::refresh_request`]. Returns whether this store has every
    /// write that the member made before it replied. If not, ask again.
    pub fn refreshed(&mut self, reply: &Message) -> bool {
        let applied = reply.updates.iter().all(|update| match update {
            Update::Keys(delta) => matches!(self.receive(delta), Received::Applied | Received::Old),
            Update::Entry(_) => false,
        });
        // The reply may come from a new process of the member, which has no keys yet.
        let holds =
            |theirs: &Held| self.local_digest(theirs.item).is_some_and(|own| !own.lacks(theirs));
        applied && reply.held.iter().all(holds)
    }
}
