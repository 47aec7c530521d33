//! Digests and sketches, which find the differences between two stores.

use std::ops::RangeInclusive;

use headcount_reconcile::{Decoder, Symbol};
use headcount_state::MemberId;

use crate::item::{Held, Item, ids_with_key, member_ids};
use crate::message::Update;
use crate::shared::SharedEntry;
use crate::store::Store;

impl Store {
    /// The local digest of the item with this id. `None` if the item is unknown, or its owner is
    /// dead.
    pub(super) fn digest_by_id(&self, id: u64) -> Option<Held> {
        let member = MemberId::from_u64(id).and_then(|id| Some((id, self.members.get(&id)?)));
        match member.filter(|(_, member)| member.is_live) {
            Some((id, member)) => Some(member.advertised(id)),
            None => self.shared.get(id).map(SharedEntry::held),
        }
    }

    /// The local digest of an item. An unknown entry has revision 0. `None` for the keys of an
    /// unknown or dead process.
    pub(super) fn local_digest(&self, item: Item) -> Option<Held> {
        let held = self.digest_by_id(item.id()).filter(|held| held.item == item);
        held.or(matches!(item, Item::Entry(_)).then_some(Held { item, revision: 0, sum: 0 }))
    }

    /// The update for a peer whose digest is `theirs`. `None` if this member has nothing newer.
    pub(super) fn update_for(&self, theirs: &Held) -> Option<Update> {
        match theirs.item {
            Item::Keys(owner) => {
                let member = self.members.get(&owner.member).filter(|member| member.is_live)?;
                let is_same = member.owner(owner.member) == owner;
                member.content.since(owner, theirs.revision).filter(|_| is_same).map(Update::Keys)
            }
            Item::Entry(id) => {
                let entry = self.shared.get(id)?;
                let is_sent = theirs.lacks(&entry.held()) && !self.is_withheld(id);
                is_sent.then(|| Update::Entry(entry.clone()))
            }
        }
    }

    /// The ids in `range` of the shared entries and of the live members that have written keys, in
    /// ascending order.
    pub(super) fn ids(&self, range: &RangeInclusive<u64>) -> impl Iterator<Item = u64> {
        let members = self.members.range(member_ids(range));
        let live = members.filter(|(_, it)| it.is_live && it.content.revision() > 0);
        let mut members = live.map(|(id, _)| id.as_u64()).peekable();
        let mut entries = self.shared.range(range.clone()).map(|(id, _)| id).peekable();
        // Lazy, because each part of a long transfer reads only the start of its range.
        std::iter::from_fn(move || {
            let next_entry = entries.peek().copied().unwrap_or(u64::MAX);
            members.next_if(|id| *id <= next_entry).or_else(|| entries.next())
        })
    }

    /// The digests of the dead and forgotten members in `range`. A peer may already see them as
    /// live again, and would otherwise send their full state.
    pub(super) fn digests_of_dead(
        &self,
        range: &RangeInclusive<u64>,
    ) -> impl Iterator<Item = Held> {
        let dead = self.members.range(member_ids(range)).filter(|(_, member)| !member.is_live);
        let dead = dead.map(|(id, member)| member.advertised(*id)).filter(|held| held.revision > 0);
        dead.chain(self.forgotten.held(member_ids(range)))
    }

    /// The first `count` symbols of this store's sketch.
    pub(super) fn symbols(&mut self, count: usize) -> Vec<Symbol> {
        let members = self.members.iter().filter_map(|(id, member)| member.element(*id));
        let entries = self.shared.range(..).filter_map(|(_, entry)| entry.held().element());
        self.sketch.grow(count, members.chain(entries));
        self.sketch.symbols().iter().take(count).copied().collect()
    }

    /// The local digests of the items that differ from a peer's sketch. `None` if there are too
    /// many to decode.
    pub(super) fn differing(&mut self, theirs: &[Symbol]) -> Option<Vec<Held>> {
        let mut decoder = Decoder::new();
        decoder.extend(theirs, &self.symbols(theirs.len()));
        if !decoder.is_complete() {
            return None;
        }
        let ids = decoder.found().iter().flat_map(|difference| ids_with_key(difference.key));
        // Includes members at revision 0, whose keys only the peer has.
        let members = |ids: &RangeInclusive<u64>| self.members.range(member_ids(ids));
        let held = ids.flat_map(|ids| {
            let live = members(&ids).filter(|(_, member)| member.is_live);
            let keys = live.map(|(id, member)| member.advertised(*id));
            let entries = self.shared.range(ids).map(|(_, entry)| entry.held());
            keys.chain(entries).collect::<Vec<Held>>()
        });
        Some(held.collect())
    }
}
