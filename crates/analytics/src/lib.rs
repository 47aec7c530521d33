//! History of the members over weeks, as seen by one observer, and their reliability.
//!
//! This crate is meant for users. It works without a node, and
//! [`headcount`](https://docs.rs/headcount) exports it as `headcount::analytics`.
//!
//! A [`History`] records events with wall-clock timestamps, which the caller supplies. It keeps
//! each member's recent events, and reduces older events to totals. Counts and durations therefore
//! stay exact in bounded memory.
//!
//! ```text
//!            joined, refuted, recovered, restarted            failed
//!   unseen ─────────────────────────────────────────> up ─────────────> down
//!     ^                                              │ ^                 │
//!     └── forgotten, or the observer stopped ────────┘ └─────────────────┘ a recovery
//!   left, from any state: ends the observation and is not a failure
//! ```
//!
//! Only observed time counts. Time in which the observer was stopped or isolated is neither uptime
//! nor downtime. A failure counts if the member was up before and the observer was not isolated. An
//! outage counts towards the mean time to recovery if the observer saw all of it.
//! This crate's README has the definitions as formulas, and a worked example.

#![doc(test(attr(allow(unused), deny(unused_must_use))))]

mod estimate;
mod event;
mod member;
mod poisson;
mod report;
mod saved;
mod tally;
mod watch;

use std::collections::{BTreeMap, BTreeSet};

pub use headcount_state::{Instance, MemberId, Name, NameError};

pub use estimate::{Confidence, Frequency, Mtbf, Mttr};
pub use event::{Happened, What};
pub use member::MemberHistory;
pub use report::{ClusterReliability, HistoryReport, OutageNow, Reliability};
pub use saved::{SavedHistory, SavedMember, Unusable};
pub use tally::{Presence, Totals};

use watch::Watch;

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

/// Bounds of a [`History`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryLimits {
    /// The maximum number of members with a history: at least 1, default 16,384. At the limit, the
    /// member that has been gone longest is dropped, but still counts in the cluster's totals. If
    /// all members are live, the events of a new member are refused and counted.
    pub members: usize,
    /// The number of recent events kept for each member: at least 1, default 64. Older events are
    /// reduced to totals.
    pub events: usize,
}

impl Default for HistoryLimits {
    fn default() -> HistoryLimits {
        HistoryLimits { members: 16_384, events: 64 }
    }
}

/// The history of the cluster's members, as observed by one node. Only the time in which that node
/// was running and connected counts as uptime or downtime.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    limits: HistoryLimits,
    watch: Watch,
    since_ms: Option<u64>,
    latest_ms: u64,
    members: BTreeMap<MemberId, MemberHistory>,
    /// Members that are no longer in the observer's view, by the time they left it.
    ended: BTreeSet<(u64, MemberId)>,
    /// Sums of the members whose history was dropped.
    dropped: Totals,
    members_dropped: u64,
    events_refused: u64,
}

impl History {
    /// Creates an empty history.
    pub fn new(limits: HistoryLimits) -> History {
        let HistoryLimits { members, events } = limits;
        let limits = HistoryLimits { members: members.max(1), events: events.max(1) };
        History { limits, ..History::default() }
    }

    /// Records that the observing node started at the given time.
    pub fn started(&mut self, at_ms: u64) {
        let at_ms = self.advance_to(at_ms);
        self.watch.end_gap(at_ms);
    }

    /// Records that the observing node stopped at the given time. Members that were up count as
    /// unseen until they are seen again. Members that were down stay down.
    pub fn stopped(&mut self, at_ms: u64) {
        let at_ms = self.advance_to(at_ms);
        self.watch.start_gap(at_ms);
        let shown = |member: &MemberHistory| member.ended_ms().is_none();
        let seen: Vec<(MemberId, Name)> = self
            .members
            .iter()
            .filter(|(_, member)| shown(member))
            .map(|(id, member)| (*id, member.name().clone()))
            .collect();
        for (id, name) in seen {
            self.record(at_ms, id, &name, None, What::Unseen);
        }
    }

    /// Records that the observing node lost contact with all members. The time until it reconnects
    /// counts as neither uptime nor downtime.
    pub fn isolated(&mut self, at_ms: u64) {
        let at_ms = self.advance_to(at_ms);
        self.watch.start_gap(at_ms);
    }

    /// Records that the observing node is in contact with other members again.
    pub fn reconnected(&mut self, at_ms: u64) {
        self.started(at_ms);
    }

    /// Records that the observing node is still running, so that the history shows when observation
    /// ended if the node crashes.
    pub fn watching(&mut self, at_ms: u64) {
        self.advance_to(at_ms);
    }

    /// Records an event of a member. `at_ms` is in Unix milliseconds.
    ///
    /// Events may be recorded out of order, and are sorted by time. An event that predates all
    /// retained events is treated as the oldest retained event. Events with equal times keep their
    /// order of arrival.
    pub fn record(
        &mut self,
        at_ms: u64,
        id: MemberId,
        name: &Name,
        instance: Option<Instance>,
        what: What,
    ) {
        self.start_at(at_ms);
        self.latest_ms = self.latest_ms.max(at_ms);
        if !self.members.contains_key(&id) && !self.make_room() {
            self.events_refused += 1;
            return;
        }
        let (watched_ms, in_gap) = self.watch.watched(at_ms);
        let event = Happened { at_ms, what, instance, watched_ms, in_gap };
        let member = self.members.entry(id).or_insert_with(|| MemberHistory::new(name.clone()));
        let before = member.ended_ms();
        member.insert(event, self.limits.events);
        let after = member.ended_ms();
        self.update_ended(id, before, after);
    }

    /// The history of one member.
    pub fn member(&self, id: MemberId) -> Option<&MemberHistory> {
        self.members.get(&id)
    }

    /// Reconstructs missed events: returns the events that would bring this history up to date with
    /// the current members, given in `shown`.
    pub fn missed<'a>(
        &self,
        shown: impl IntoIterator<Item = (&'a Name, Option<Instance>, Presence)>,
    ) -> Vec<(Name, Option<Instance>, What)> {
        let mut ids = BTreeSet::new();
        let mut missed = Vec::new();
        for (name, instance, now) in shown {
            let id = name.id();
            ids.insert(id);
            let member = self.members.get(&id);
            let tally = member.map(|m| m.tally(&self.watch, self.latest_ms)).unwrap_or_default();
            let other = instance.is_some() && tally.instance != instance;
            let what = match (tally.presence, now) {
                (Presence::Up, Presence::Up) if other => What::Restarted,
                (before, now) if before == now => continue,
                (_, Presence::Up) => What::Joined,
                (_, Presence::Down) => What::Failed,
                (_, Presence::Left) => What::Left,
                (_, Presence::Unseen) => What::Forgotten,
            };
            missed.push((name.clone(), instance, what));
        }
        let gone =
            self.members.iter().filter(|(id, m)| m.ended_ms().is_none() && !ids.contains(id));
        missed.extend(gone.map(|(_, member)| (member.name().clone(), None, What::Forgotten)));
        missed
    }

    /// All members with a history, sorted by id.
    pub fn members(&self) -> impl ExactSizeIterator<Item = (MemberId, &MemberHistory)> {
        self.members.iter().map(|(id, member)| (*id, member))
    }

    /// The latest time recorded; 0 if there is none.
    pub fn latest_ms(&self) -> u64 {
        self.latest_ms
    }

    /// Moves `at_ms` up to the latest time recorded, so that gaps never cover observed time.
    fn advance_to(&mut self, at_ms: u64) -> u64 {
        let at_ms = at_ms.max(self.latest_ms);
        self.latest_ms = at_ms;
        self.start_at(at_ms);
        at_ms
    }

    fn start_at(&mut self, at_ms: u64) {
        self.since_ms.get_or_insert(at_ms);
        self.watch.start(at_ms);
    }

    /// Makes room for one more member. Returns false if there is none.
    fn make_room(&mut self) -> bool {
        while self.members.len() >= self.limits.members {
            let Some((_, id)) = self.ended.pop_first() else { return false };
            if let Some(member) = self.members.remove(&id) {
                self.dropped.add(&member.tally(&self.watch, self.latest_ms).totals);
                self.members_dropped += 1;
            }
        }
        true
    }

    fn update_ended(&mut self, id: MemberId, before: Option<u64>, after: Option<u64>) {
        if before != after {
            before.map(|at| self.ended.remove(&(at, id)));
            after.map(|at| self.ended.insert((at, id)));
        }
    }
}
