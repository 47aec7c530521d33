//! The members of a snapshot. Successive versions share all but their changes.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::{Arc, OnceLock};

use headcount_state::{MemberId, Name};
use rpds::{ListSync, RedBlackTreeMapSync};

use crate::member::Member;

/// A list remembers at least as many changes as it has members, within these bounds.
const REMEMBERED_MIN: usize = 8;
const REMEMBERED_MAX: usize = 1_024;

/// A change and a lookup take O(log n).
#[derive(Default)]
pub(super) struct MemberList {
    by_name: RedBlackTreeMapSync<Name, Arc<Member>>,
    names: RedBlackTreeMapSync<MemberId, Name>,
    /// Shared by all successors of one empty list.
    origin: Arc<()>,
    /// The number of changes since the empty list.
    version: u64,
    /// The members of the latest changes, newest first. The second part is dropped when the first
    /// one is full.
    changed: [ListSync<Name>; 2],
    /// Built for the first reader of the whole list.
    slice: OnceLock<Box<[Member]>>,
}

impl MemberList {
    /// A copy to be changed. Takes constant time.
    pub(super) fn successor(&self) -> MemberList {
        MemberList {
            by_name: self.by_name.clone(),
            names: self.names.clone(),
            origin: Arc::clone(&self.origin),
            version: self.version,
            changed: self.changed.clone(),
            slice: OnceLock::new(),
        }
    }

    pub(super) fn insert(&mut self, member: Member) {
        let name = member.name().clone();
        if !self.names.contains_key(&member.id()) {
            self.names.insert_mut(member.id(), name.clone());
        }
        self.by_name.insert_mut(name.clone(), Arc::new(member));
        self.remember(name);
    }

    pub(super) fn remove(&mut self, id: MemberId) {
        let Some(name) = self.names.get(&id).cloned() else { return };
        self.names.remove_mut(&id);
        self.by_name.remove_mut(&name);
        self.remember(name);
    }

    fn remember(&mut self, name: Name) {
        if self.changed[0].len() >= self.len().clamp(REMEMBERED_MIN, REMEMBERED_MAX) {
            self.changed[1] = std::mem::take(&mut self.changed[0]);
        }
        self.changed[0].push_front_mut(name);
        self.version += 1;
    }

    pub(super) fn len(&self) -> usize {
        self.by_name.size()
    }

    pub(super) fn get(&self, name: &str) -> Option<&Arc<Member>> {
        self.by_id(MemberId::of(name)).filter(|member| member.name().as_str() == name)
    }

    pub(super) fn by_id(&self, id: MemberId) -> Option<&Arc<Member>> {
        self.by_name.get(self.names.get(&id)?)
    }

    pub(super) fn first_name_in(&self, ids: RangeInclusive<MemberId>) -> Option<&Name> {
        self.names.range(ids).next().map(|(_, name)| name)
    }

    pub(super) fn values(&self) -> impl ExactSizeIterator<Item = &Arc<Member>> {
        self.by_name.iter().map(|(_, member)| member)
    }

    pub(super) fn as_slice(&self) -> &[Member] {
        self.slice.get_or_init(|| self.values().map(|member| Member::clone(member)).collect())
    }

    pub(super) fn changed_since<'a>(&'a self, earlier: &'a MemberList) -> BTreeSet<&'a Name> {
        let [newer, older] = &self.changed;
        let count = self.version.checked_sub(earlier.version).and_then(|it| it.try_into().ok());
        let is_related = Arc::ptr_eq(&self.origin, &earlier.origin);
        match count.filter(|count| is_related && *count <= newer.len() + older.len()) {
            Some(count) => newer.iter().chain(older).take(count).collect(),
            None => self.by_name.keys().chain(earlier.by_name.keys()).collect(),
        }
    }
}
