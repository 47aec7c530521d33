//! The members that documents and metrics list.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use headcount_state::{MemberId, Name, Time};
use headcount_swim::{Engine, Member, Members};

/// The failed members that have not returned.
#[derive(Debug, Default)]
pub(crate) struct Missing {
    /// The latest failure comes first.
    pub(crate) members: Vec<Arc<Member>>,
    /// The positions of those members that still have a record.
    recorded: Vec<usize>,
    /// The names of the members that have taken the places of missing ones, by the ids of the missing members.
    pub(crate) successors: BTreeMap<MemberId, Name>,
}

impl Missing {
    pub(crate) fn of(engine: &Engine) -> Missing {
        let mut members: Vec<_> = engine.shared_missing_members().collect();
        members.sort_by_key(|member| Reverse(member.since()));
        let has_record = |index: &usize| engine.table().get(members[*index].id()).is_some();
        let successor = |it: &Arc<Member>| Some((it.id(), engine.successor_of(it.id())?.clone()));
        Missing {
            recorded: (0..members.len()).filter(has_record).collect(),
            successors: members.iter().filter_map(successor).collect(),
            members,
        }
    }
}

/// The members that have a record, and the missing members whose records have expired.
#[derive(Debug)]
pub(crate) struct Listing {
    pub(crate) recorded: Members,
    pub(crate) missing: Arc<Missing>,
    /// Only this many of the missing members are listed without a record.
    listed: usize,
}

impl Listing {
    pub(crate) fn new(recorded: Members, missing: Arc<Missing>) -> Listing {
        Listing { recorded, listed: missing.members.len(), missing }
    }

    /// Omits the members without a record whose time of failure is not recent.
    pub(crate) fn only(self, is_recent: impl Fn(Time) -> bool) -> Listing {
        Listing { listed: self.missing.members.partition_point(|it| is_recent(it.since())), ..self }
    }

    /// Each member once: first those with a record.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Member> {
        self.recorded.iter().chain(self.expired())
    }

    /// The listed members without a record, the latest failure first.
    pub(crate) fn expired(&self) -> impl Iterator<Item = &Member> {
        let listed = self.missing.members.iter().take(self.listed).map(Arc::as_ref);
        listed.filter(|member| self.recorded.get(member.name().as_str()).is_none())
    }

    /// The listed members that are replaced, and their successors.
    pub(crate) fn replaced(&self) -> impl Iterator<Item = (&Name, &Name)> {
        let successors = &self.missing.successors;
        let listed = (!successors.is_empty()).then(|| self.iter()).into_iter().flatten();
        let failed = listed.filter(|member| !member.is_live());
        failed.filter_map(|member| Some((member.name(), successors.get(&member.id())?)))
    }

    /// The number of [`Listing::expired`] members, without a pass over them.
    pub(crate) fn expired_len(&self) -> usize {
        self.listed - self.missing.recorded.partition_point(|index| *index < self.listed)
    }
}
