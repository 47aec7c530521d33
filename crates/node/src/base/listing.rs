//! The members that documents and metrics list.

use std::cmp::Reverse;
use std::ops::RangeInclusive;
use std::sync::{Arc, OnceLock};

use headcount_state::{MemberId, Name, Reason, Time};
use headcount_swim::{Engine, Member, Members};
use rpds::RedBlackTreeMapSync;

/// The failed members that have not returned. Successive versions share all but their changes.
#[derive(Debug, Default)]
pub(crate) struct Missing {
    by_id: RedBlackTreeMapSync<MemberId, MissingMember>,
    /// Built for the first reader of the whole list.
    sorted: OnceLock<Sorted>,
}

#[derive(Debug, PartialEq)]
struct MissingMember {
    member: Arc<Member>,
    lost_at: Time,
    has_record: bool,
    /// The name of the member that has taken its place.
    successor: Option<Name>,
}

#[derive(Debug)]
struct Sorted {
    members: Vec<Arc<Member>>,
    /// The positions of those members that still have a record.
    recorded: Vec<usize>,
    /// When those members failed that may still run. Without sessions, which fall silent with their
    /// agent.
    silent_hosts: Vec<Time>,
}

impl Missing {
    pub(crate) fn of(engine: &Engine) -> Missing {
        let ids: Vec<MemberId> = engine.missing().map(|(name, _)| name.id()).collect();
        Missing::default().updated(engine, &ids).unwrap_or_default()
    }

    /// A copy with the present state of these members. `None` if none of them has changed.
    pub(crate) fn updated(&self, engine: &Engine, ids: &[MemberId]) -> Option<Missing> {
        let mut changed = None;
        for &id in ids {
            let present = engine.missing_member(id).map(|(member, lost_at)| MissingMember {
                member,
                lost_at,
                has_record: engine.table().get(id).is_some(),
                successor: engine.successor_of(id).cloned(),
            });
            if present.as_ref() != self.by_id.get(&id) {
                let by_id = changed.get_or_insert_with(|| self.by_id.clone());
                match present {
                    Some(present) => by_id.insert_mut(id, present),
                    None => _ = by_id.remove_mut(&id),
                }
            }
        }
        changed.map(|by_id| Missing { by_id, sorted: OnceLock::new() })
    }

    pub(crate) fn len(&self) -> usize {
        self.by_id.size()
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Member> {
        let member = &self.by_id.get(&MemberId::of(name))?.member;
        (member.name().as_str() == name).then_some(member)
    }

    pub(crate) fn name_of(&self, id: MemberId) -> Option<&Name> {
        Some(self.by_id.get(&id)?.member.name())
    }

    /// The name of the member that has taken the place of a missing member.
    pub(crate) fn successor_of(&self, id: MemberId) -> Option<&Name> {
        self.by_id.get(&id)?.successor.as_ref()
    }

    /// Whether a failed member was only silent: its port has not refused, and no member has taken
    /// its place.
    pub(crate) fn may_run(&self, member: &Member) -> bool {
        member.evidence().is_none_or(|evidence| evidence.reason != Reason::Refused)
            && self.successor_of(member.id()).is_none()
    }

    /// The number of hosts that failed within these times, and may still run.
    pub(crate) fn silent_hosts(&self, times: RangeInclusive<Time>) -> usize {
        let latest_first = &self.sorted().silent_hosts;
        latest_first.partition_point(|at| at >= times.start())
            - latest_first.partition_point(|at| at > times.end())
    }

    /// The latest failure comes first.
    pub(crate) fn members(&self) -> &[Arc<Member>] {
        &self.sorted().members
    }

    fn sorted(&self) -> &Sorted {
        self.sorted.get_or_init(|| {
            let mut all: Vec<&MissingMember> = self.by_id.values().collect();
            all.sort_by_cached_key(|it| Reverse((it.member.since(), it.lost_at, it.member.id())));
            let hosts =
                all.iter().map(|it| &it.member).filter(|it| self.may_run(it) && !it.is_session());
            Sorted {
                silent_hosts: hosts.map(|member| member.since()).collect(),
                members: all.iter().map(|it| Arc::clone(&it.member)).collect(),
                recorded: (0..all.len()).filter(|index| all[*index].has_record).collect(),
            }
        })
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
        Listing { recorded, listed: missing.len(), missing }
    }

    /// Omits the members without a record whose time of failure is not recent.
    pub(crate) fn only(self, is_recent: impl Fn(Time) -> bool) -> Listing {
        Listing {
            listed: self.missing.members().partition_point(|it| is_recent(it.since())),
            ..self
        }
    }

    /// Each member once: first those with a record.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Member> {
        self.recorded.iter().chain(self.expired())
    }

    /// Looks up a member by name, also among those that are omitted.
    pub(crate) fn get(&self, name: &str) -> Option<&Member> {
        self.recorded.get(name).or_else(|| self.missing.get(name))
    }

    /// The name of a member with an id in this range, also among those that are omitted.
    pub(crate) fn name_in(&self, ids: RangeInclusive<MemberId>) -> Option<&Name> {
        let missing = || Some(self.missing.by_id.range(ids.clone()).next()?.1.member.name());
        self.recorded.first_name_in(ids.clone()).or_else(missing)
    }

    /// The listed members without a record, the latest failure first.
    pub(crate) fn expired(&self) -> impl Iterator<Item = &Member> {
        let listed = self.missing.members().iter().take(self.listed).map(Arc::as_ref);
        listed.filter(|member| self.recorded.get(member.name().as_str()).is_none())
    }

    /// The listed members that are replaced, and their successors.
    pub(crate) fn replaced(&self) -> impl Iterator<Item = (&Name, &Name)> {
        let failed = self.iter().filter(|member| !member.is_live());
        failed.filter_map(|member| Some((member.name(), self.missing.successor_of(member.id())?)))
    }

    /// The number of [`Listing::expired`] members, without a pass over them.
    pub(crate) fn expired_len(&self) -> usize {
        self.listed - self.missing.sorted().recorded.partition_point(|index| *index < self.listed)
    }
}
