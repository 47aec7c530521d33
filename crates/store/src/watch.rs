//! Following changes. A watch remembers what its reader has seen. It needs no queue: a slow reader
//! skips values that were overwritten meanwhile.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use headcount_state::{MemberId, Name};

use crate::content::{Entry, Key};
use crate::store::{Member, Store};

/// A change to a member's keys, as reported by a watch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// A member created or updated a key.
    Set {
        /// The member that owns the key.
        member: Name,
        /// The key.
        key: Key,
        /// The new value.
        value: Bytes,
    },
    /// A member deleted this key.
    Deleted {
        /// The member that owns the key.
        member: Name,
        /// The key.
        key: Key,
    },
    /// Tells you to discard your copy of one member's keys. A reset occurs when that member
    /// restarts, fails or leaves. A reset also occurs when you fall too far behind in reading
    /// changes. If the member still has keys, each key is then reported as a `Set` change.
    Reset {
        /// The member's name. Discard all keys that the watch has reported for this member so far.
        member: Name,
    },
}

/// A cursor over the changes to all members' keys with a given prefix.
#[derive(Clone, Debug)]
pub struct Watch {
    prefix: String,
    /// The number of the last change that was read: see [`Store::last_change`].
    position: u64,
    removals: u64,
    seen: BTreeMap<MemberId, Seen>,
    ready: VecDeque<Change>,
}

/// What a reader has seen of a member.
#[derive(Clone, Debug)]
struct Seen {
    name: Name,
    /// The value of [`Member::changed`] when the member was last read.
    change: u64,
    revision: u64,
    /// Whether the reader has learned of any key.
    reported: bool,
}

impl Watch {
    /// Watches the keys with this prefix. The existing keys are reported first.
    pub fn new(prefix: impl Into<String>) -> Watch {
        let seen = BTreeMap::new();
        let ready = VecDeque::new();
        Watch { prefix: prefix.into(), position: 0, removals: 0, seen, ready }
    }

    /// The next change, if there is one.
    pub fn next(&mut self, store: &Store) -> Option<Change> {
        loop {
            if let Some(change) = self.ready.pop_front() {
                return Some(change);
            }
            if self.removals != store.removals() {
                self.removals = store.removals();
                self.seen.retain(|id, seen| {
                    let is_known = store.knows(*id);
                    if !is_known && seen.reported {
                        self.ready.push_back(Change::Reset { member: seen.name.clone() });
                    }
                    is_known
                });
                continue;
            }
            let (id, member) = store.changed_after(self.position)?;
            self.position = member.changed;
            self.queue_changes(id, member);
        }
    }

    fn queue_changes(&mut self, id: MemberId, member: &Member) {
        let seen = self.seen.get(&id);
        let continues =
            |seen: &Seen| seen.change >= member.replaced && seen.revision >= member.content.floor();
        let same = seen.filter(|seen| member.is_live && continues(seen));
        let after = same.map(|seen| seen.revision);
        let mut reported = seen.is_some_and(|s| s.reported);
        if after.is_none() && std::mem::take(&mut reported) {
            self.ready.push_back(Change::Reset { member: member.name.clone() });
        }

        self.seen.remove(&id);
        if !member.is_live {
            return;
        }

        let has_prefix = |entry: &Entry| entry.key.starts_with(&self.prefix);
        let entries = match after {
            Some(after) => member.content.changed_after(after).filter(has_prefix).collect(),
            None => member.content.with_prefix(&self.prefix),
        };
        let entries = entries.into_iter();
        let name = || member.name.clone();
        let before = self.ready.len();
        self.ready.extend(entries.filter_map(|Entry { key, value, .. }| match value {
            Some(value) => Some(Change::Set { member: name(), key, value }),
            None => after.map(|_| Change::Deleted { member: name(), key }),
        }));

        if member.content.revision() > 0 {
            let (change, revision) = (member.changed, member.content.revision());
            reported |= self.ready.len() > before;
            self.seen.insert(id, Seen { name: name(), change, revision, reported });
        }
    }
}
