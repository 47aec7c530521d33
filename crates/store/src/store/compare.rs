//! Finds how what two members hold differs.

use std::ops::RangeInclusive;

use headcount_reconcile::{Decoder, Symbol};
use headcount_state::MemberId;

use crate::item::{Held, Item, ids_with_key, member_ids};
use crate::message::Update;
use crate::shared::SharedEntry;
use crate::store::Store;

impl Store {
    /// What this member holds of the item with this id. `None` if it knows none, or if its member is dead.
    pub(super) fn held_with_id(&self, id: u64) -> Option<Held> {
        let member = MemberId::from_u64(id).and_then(|id| Some((id, self.members.get(&id)?)));
        match member.filter(|(_, member)| member.is_live) {
            Some((id, member)) => Some(member.wanted(id)),
            None => self.shared.get(id).map(SharedEntry::held),
        }
    }

    /// What this member holds of an item. `None` if it knows no such process.
    pub(super) fn own_side(&self, item: Item) -> Option<Held> {
        let held = self.held_with_id(item.id()).filter(|held| held.item == item);
        held.or(matches!(item, Item::Entry(_)).then_some(Held { item, revision: 0, sum: 0 }))
    }

    /// What a peer lacks that holds this of an item.
    pub(super) fn since(&self, theirs: &Held) -> Option<Update> {
        match theirs.item {
            Item::Keys(owner) => {
                let member = self.members.get(&owner.member).filter(|member| member.is_live)?;
                let is_same = member.owner(owner.member) == owner;
                member.content.since(owner, theirs.revision).filter(|_| is_same).map(Update::Keys)
            }
            Item::Entry(id) => {
                let entry = self.shared.get(id)?;
                theirs.lacks(&entry.held()).then(|| Update::Entry(entry.clone()))
            }
        }
    }

    /// The ids in a range of all items of which this member holds something, in order.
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

    /// What this member holds of the dead and forgotten members with ids in a range. They may have returned at a peer.
    pub(super) fn held_of_dead(&self, range: &RangeInclusive<u64>) -> impl Iterator<Item = Held> {
        let dead = self.members.range(member_ids(range)).filter(|(_, member)| !member.is_live);
        let dead = dead.map(|(id, member)| member.wanted(*id)).filter(|held| held.revision > 0);
        dead.chain(self.forgotten.held(member_ids(range)))
    }

    /// The first symbols of a sketch of all that this member holds.
    pub(super) fn symbols(&mut self, count: usize) -> Vec<Symbol> {
        let members = self.members.iter().filter_map(|(id, member)| member.element(*id));
        let entries = self.shared.range(..).filter_map(|(_, entry)| entry.held().element());
        self.sketch.grow(count, members.chain(entries));
        self.sketch.symbols().iter().take(count).copied().collect()
    }

    /// What this member holds of the items that differ from a peer's. `None` if too many do.
    pub(super) fn differing(&mut self, theirs: &[Symbol]) -> Option<Vec<Held>> {
        let mut decoder = Decoder::new();
        decoder.extend(theirs, &self.symbols(theirs.len()));
        if !decoder.is_complete() {
            return None;
        }
        let ids = decoder.found().iter().flat_map(|difference| ids_with_key(difference.key));
        // Also members without keys here: the peer has some.
        let members = |ids: &RangeInclusive<u64>| self.members.range(member_ids(ids));
        let held = ids.flat_map(|ids| {
            let live = members(&ids).filter(|(_, member)| member.is_live);
            let keys = live.map(|(id, member)| member.wanted(*id));
            let entries = self.shared.range(ids).map(|(_, entry)| entry.held());
            keys.chain(entries).collect::<Vec<Held>>()
        });
        Some(held.collect())
    }
}
