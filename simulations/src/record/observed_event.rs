//! Events of engines, in a form that is small enough to keep.

use std::collections::VecDeque;

use headcount_state::{Life, MemberId, Reason, Time};
use headcount_swim::{Engine, Event, Member};
use serde::{Deserialize, Serialize};

/// The kind of an engine event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum EventKind {
    /// A new member joined.
    Joined,
    /// A member changed its attributes.
    Updated,
    /// A member is suspected.
    #[serde(alias = "suspect")]
    Suspected,
    /// A suspicion was refuted.
    Refuted,
    /// A member was declared failed.
    #[serde(alias = "down")]
    Failed,
    /// A failed member is back, with the same process.
    Recovered,
    /// A member is back with a new process.
    Restarted,
    /// A member left.
    Left,
    /// The record of a dead member was removed.
    Forgotten,
    /// The observer hears no peer.
    Isolated,
    /// The observer hears a peer again.
    Reconnected,
    /// A partition healed.
    Healed,
    /// All peers heard agree.
    Agreed,
    /// A peer heard disagrees.
    Diverged,
    /// The observer lost a name conflict.
    Displaced,
    /// The observer is a member again.
    Returned,
    /// An operator evicted the observer.
    Evicted,
    /// A join through a seed succeeded.
    SeedJoined,
    /// A join through a seed failed.
    SeedFailed,
    /// The observer has left.
    Departed,
    /// A bounded part of the engine is nearly full.
    NearlyFull,
    /// The cluster health changed.
    HealthChanged,
    /// Early warning: a member is degrading.
    Degrading,
    /// A member is no longer degrading.
    Steady,
    /// The observer gained or lost its majority.
    QuorumChanged,
    /// A recovering member can take work again.
    RecoveryEnded,
    /// The observer cannot reach a member that others can reach.
    Unreachable,
    /// The observer can reach such a member again.
    Reachable,
    /// The set of members that cannot reach a member changed.
    ReachabilityChanged,
    /// An event without a kind of its own. In a rule, also the kinds from
    /// [`EventKind::NameTaken`] to [`EventKind::ParametersChanged`].
    Other,
    // The order of the variants affects trace hashes, so new kinds come last.
    /// No datagram passes between the observer and a member.
    DatagramsLost,
    /// Datagrams pass again.
    DatagramsPass,
    /// Large datagrams of the observer get lost, and small ones arrive.
    LargeDatagramsLost,
    /// No member reaches the observer at its address.
    NotReached,
    /// A new process has taken the name of a member.
    NameTaken,
    /// Several members went silent at once, so a partition is likely.
    CutOff,
    /// A second process tries to join under the name of a live member.
    NameWanted,
    /// The observer still hears a member that was declared failed.
    StillHeard,
    /// The observer's wall clock differs from those of its peers.
    ClockDiffers,
    /// Fast crash detection has wrongly declared the observer dead.
    WillUsed,
    /// The observer waits before it rejoins.
    BackingOff,
    /// The parameters of the cluster changed.
    ParametersChanged,
    /// Only in rules: both [`EventKind::SeedJoined`] and [`EventKind::SeedFailed`].
    Seed,
}

impl EventKind {
    fn of(event: &Event) -> EventKind {
        match event {
            Event::Joined(_) => EventKind::Joined,
            Event::Updated(_) => EventKind::Updated,
            Event::Suspected(_) => EventKind::Suspected,
            Event::Refuted(_) => EventKind::Refuted,
            Event::Failed(_) => EventKind::Failed,
            Event::Recovered(_) => EventKind::Recovered,
            Event::Restarted(_) => EventKind::Restarted,
            Event::Left(_) => EventKind::Left,
            Event::Forgotten(_) => EventKind::Forgotten,
            Event::Isolated => EventKind::Isolated,
            Event::Reconnected => EventKind::Reconnected,
            Event::Healed { .. } => EventKind::Healed,
            Event::HealthChanged { .. } => EventKind::HealthChanged,
            Event::Degrading { .. } => EventKind::Degrading,
            Event::Steady(_) => EventKind::Steady,
            Event::DatagramsLost { .. } => EventKind::DatagramsLost,
            Event::LargeDatagramsLost { .. } => EventKind::LargeDatagramsLost,
            Event::NotReached { .. } => EventKind::NotReached,
            Event::DatagramsPass(_) => EventKind::DatagramsPass,
            Event::RecoveryEnded(_) => EventKind::RecoveryEnded,
            Event::Unreachable(_) => EventKind::Unreachable,
            Event::Reachable(_) => EventKind::Reachable,
            Event::ReachabilityChanged(_) => EventKind::ReachabilityChanged,
            Event::Agreed { .. } => EventKind::Agreed,
            Event::Diverged { .. } => EventKind::Diverged,
            Event::Displaced(_) => EventKind::Displaced,
            Event::Returned => EventKind::Returned,
            Event::Evicted => EventKind::Evicted,
            Event::Seed { result: Ok(_), .. } => EventKind::SeedJoined,
            Event::Seed { result: Err(_), .. } => EventKind::SeedFailed,
            Event::Departed { .. } => EventKind::Departed,
            Event::NearlyFull { .. } => EventKind::NearlyFull,
            Event::QuorumChanged { .. } => EventKind::QuorumChanged,
            Event::NameTaken { .. } => EventKind::NameTaken,
            Event::CutOff { .. } => EventKind::CutOff,
            Event::NameWanted { .. } => EventKind::NameWanted,
            Event::StillHeard { .. } => EventKind::StillHeard,
            Event::ClockDiffers { .. } => EventKind::ClockDiffers,
            Event::WillUsed => EventKind::WillUsed,
            Event::BackingOff { .. } => EventKind::BackingOff,
            Event::ParametersChanged { .. } => EventKind::ParametersChanged,
            _ => EventKind::Other,
        }
    }

    /// The kind that also stands for this one in a rule, or else this kind itself.
    pub(crate) fn group(self) -> EventKind {
        match self {
            EventKind::SeedJoined | EventKind::SeedFailed => EventKind::Seed,
            _ if self.is_other() => EventKind::Other,
            _ => self,
        }
    }

    fn is_other(self) -> bool {
        (EventKind::NameTaken..EventKind::Seed).contains(&self)
    }
}

/// The member that an event is about, if it is a single one.
pub(super) fn subject(event: &Event) -> Option<MemberId> {
    match event {
        Event::Forgotten(id) => Some(*id),
        _ => event.member().map(Member::id),
    }
}

/// One event at one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ObservedEvent {
    /// When it happened.
    pub at: Time,
    /// The node that reported it.
    pub observer: usize,
    /// The process that reported it, numbered over all nodes.
    pub process: usize,
    /// What happened.
    pub kind: EventKind,
    /// The member that it is about; `None` if it is about no single one.
    pub subject: Option<MemberId>,
    /// The life of the subject, if known.
    pub life: Option<Life>,
    /// The incarnation of the subject.
    pub incarnation: u32,
    /// Why it was suspected or declared failed.
    pub reason: Option<Reason>,
    /// Whether the observer knows no other live member after it.
    pub alone: bool,
    /// Whether the observer is a member. A non-member reaches no verdicts, and accepts the claims
    /// that it receives.
    pub by_member: bool,
}

impl ObservedEvent {
    /// An event of the engine of `observer`.
    pub(crate) fn of(
        event: &Event,
        engine: &Engine,
        at: Time,
        observer: usize,
        process: usize,
    ) -> ObservedEvent {
        let member = event.member();
        ObservedEvent {
            at,
            observer,
            process,
            kind: EventKind::of(event),
            subject: subject(event),
            life: member.map(Member::life),
            incarnation: member.map_or(0, Member::incarnation),
            reason: member.and_then(Member::evidence).map(|evidence| evidence.reason),
            alone: engine.table().live_len() == 1,
            by_member: engine.table().is_member(),
        }
    }

    /// Its bytes in the trace hash. The recorded hashes do not tell the kinds of `Other` apart.
    pub(crate) fn bytes(&self) -> [u8; 29] {
        let mut bytes = [0; 29];
        bytes[0] = if self.kind.is_other() { EventKind::Other } else { self.kind } as u8;
        bytes[1..9].copy_from_slice(&self.subject.map_or(0, MemberId::as_u64).to_le_bytes());
        let life = self.life.map_or((0, 0), |life| (life.generation, life.instance.as_u64()));
        bytes[9..17].copy_from_slice(&life.0.to_le_bytes());
        bytes[17..25].copy_from_slice(&life.1.to_le_bytes());
        bytes[25..].copy_from_slice(&self.incarnation.to_le_bytes());
        bytes
    }
}

#[derive(Debug)]
pub(crate) struct Journal {
    latest: VecDeque<ObservedEvent>,
    limit: usize,
}

impl Journal {
    pub(crate) fn new(limit: usize) -> Journal {
        Journal { latest: VecDeque::new(), limit }
    }

    pub(crate) fn set_limit(&mut self, limit: usize) {
        self.limit = limit;
        self.latest.drain(..self.latest.len().saturating_sub(limit));
        self.latest.shrink_to(limit);
    }

    pub(crate) fn add(&mut self, event: ObservedEvent) {
        if self.latest.len() >= self.limit {
            self.latest.pop_front();
        }
        if self.limit > 0 {
            self.latest.push_back(event);
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &ObservedEvent> {
        self.latest.iter()
    }
}

#[cfg(test)]
pub(crate) mod fixture {
    use super::*;
    use crate::ground_truth::fixture::{at, life, member};

    /// An event at node `observer`, in its first process, about the first life of `subject`.
    pub(crate) fn event(
        secs: u64,
        observer: usize,
        kind: EventKind,
        subject: usize,
    ) -> ObservedEvent {
        ObservedEvent {
            at: at(secs),
            observer,
            process: observer,
            kind,
            subject: Some(member(subject)),
            life: Some(life(subject)),
            incarnation: 0,
            reason: None,
            alone: false,
            by_member: true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::fixture::event;
    use super::*;

    #[test]
    fn the_journal_keeps_the_latest_events() {
        let mut journal = Journal::new(2);
        (1..=3).for_each(|secs| journal.add(event(secs, 0, EventKind::Joined, 1)));
        let kept: Vec<u64> = journal.iter().map(|s| s.at.as_millis() / 1_000).collect();
        assert_eq!(kept, [2, 3]);
        journal.set_limit(1);
        assert_eq!(journal.iter().count(), 1);
        journal.set_limit(0);
        journal.add(event(4, 0, EventKind::Joined, 1));
        assert_eq!(journal.iter().count(), 0);
    }

    #[test]
    fn every_part_of_an_event_reaches_the_trace() {
        let base = event(1, 0, EventKind::Joined, 1);
        let other_life = event(1, 0, EventKind::Joined, 2).life;
        for other in [
            ObservedEvent { kind: EventKind::Failed, ..base },
            ObservedEvent { subject: None, ..base },
            ObservedEvent { life: other_life, ..base },
            ObservedEvent { incarnation: 1, ..base },
        ] {
            assert_ne!(base.bytes(), other.bytes());
        }
    }
}
