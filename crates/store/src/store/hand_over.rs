//! Before a member leaves, it gives its writes to shared maps to peers that stay.

use crate::item::{Held, Item};
use crate::message::{Message, Update};
use crate::news::Builder;
use crate::store::Store;
use crate::store::pull::{LONGEST_LIST, REPLY_BYTES};

/// The requests that give one peer the entries of shared maps that this process wrote, the latest first. A request lists
/// entries, the reply names those that the peer lacks, and the following requests carry them. The peer passes each
/// request to [`Store::answer_at`].
#[derive(Clone, Debug)]
pub struct HandOver {
    /// The ids that no request has listed yet, oldest first.
    unlisted: Vec<u64>,
    /// The ids that the peer lacks, oldest first.
    lacked: Vec<u64>,
}

impl HandOver {
    /// Hands over what this process has written so far. `None` if there is nothing.
    pub fn new(store: &Store) -> Option<HandOver> {
        let unlisted = store.shared.own_ids();
        (!unlisted.is_empty()).then_some(HandOver { unlisted, lacked: Vec::new() })
    }

    /// The next request, given the reply to the previous one. `None` once the peer has been given everything.
    pub fn next_request(&mut self, store: &Store, reply: Option<&Message>) -> Option<Message> {
        let named = reply.into_iter().flat_map(|reply| &reply.held).map(|held| held.item);
        self.lacked.extend(named.filter(|item| matches!(item, Item::Entry(_))).map(Item::id));
        let mut request = Builder::new(REPLY_BYTES);
        while let Some(id) = self.lacked.last() {
            let entry = store.shared.get(*id).cloned();
            if entry.is_some_and(|entry| !request.push_any(Update::Entry(entry))) {
                break;
            }
            self.lacked.pop();
        }
        if !request.message.updates.is_empty() {
            return Some(Message { is_news: true, ..request.message });
        }
        let ids = self.unlisted.split_off(self.unlisted.len().saturating_sub(LONGEST_LIST));
        let held = ids.iter().filter_map(|id| Some(store.shared.get(*id)?.held())).collect();
        (!ids.is_empty()).then(|| Message { held, confirm: true, ..Message::default() })
    }
}

impl Store {
    /// What this member holds of the entries of which a peer has a later write.
    pub(super) fn lacked_entries(&self, theirs: &[Held]) -> impl Iterator<Item = Held> {
        let entries = theirs.iter().filter(|theirs| matches!(theirs.item, Item::Entry(_)));
        entries.filter_map(|theirs| self.own_side(theirs.item).filter(|own| own.lacks(theirs)))
    }
}
