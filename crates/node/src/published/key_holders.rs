//! The members that can own keys, as a list that follows the snapshots. A request that asks for the
//! assignment then copies nothing, however often members change.

use std::sync::Arc;

use headcount_state::{MemberId, Serving};
use headcount_swim::{Member, Members};

/// With more changes than this, a new list is cheaper than inserting each.
const CHANGES_MAX: usize = 256;

/// Members sorted by name. With the ids at hand, the search for an owner reads only this list.
pub(crate) type SortedMembers = Arc<Vec<(MemberId, Arc<Member>)>>;

/// Readers update this, so it costs nothing if there are none.
#[derive(Debug, Default)]
pub(crate) struct KeyHolders {
    /// The snapshot that the list is taken from.
    source: Option<Members>,
    list: SortedMembers,
}

impl KeyHolders {
    /// The members of this snapshot that can own keys.
    pub(crate) fn of(&mut self, members: &Members) -> SortedMembers {
        let source = self.source.replace(members.clone());
        let changed = source.as_ref().map(|source| members.changed_since(source));
        let Some(changed) = changed.filter(|changed| changed.len() <= CHANGES_MAX) else {
            self.list = Arc::new(members.iter_shared().filter_map(entry).collect());
            return Arc::clone(&self.list);
        };
        for name in changed {
            let list = Arc::make_mut(&mut self.list);
            let position = list.binary_search_by(|(_, member)| member.name().cmp(name));
            match (position, members.shared(name.id()).and_then(entry)) {
                (Ok(position), Some(entry)) => list[position] = entry,
                (Ok(position), None) => _ = list.remove(position),
                (Err(position), Some(entry)) => list.insert(position, entry),
                (Err(_), None) => {}
            }
        }
        Arc::clone(&self.list)
    }
}

fn entry(member: &Arc<Member>) -> Option<(MemberId, Arc<Member>)> {
    takes_keys(member).then(|| (member.id(), Arc::clone(member)))
}

/// Not `Member::is_serving`, which also depends on what this node has observed.
pub(crate) fn takes_keys(member: &Member) -> bool {
    member.is_live() && member.serving() == Serving::Serving
}
