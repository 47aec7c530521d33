//! The state of investigations: one for each member that has fallen silent. `lost_ping.rs` takes them
//! from stage to stage.

use std::net::SocketAddr;
use std::time::Duration;

use headcount_state::{DelayMap, Evidence, Life, MemberId, Reason, Status, Time, Witnesses};
use headcount_wire::Finding;

use crate::ground::context::Context;
use crate::lifecycle::{LifeCycle, MemberChange, Size};
use crate::timers::{Timer, Timers};

/// The most investigations open at one node.
pub(crate) const INVESTIGATIONS_MAX: usize = 1_024;

/// How far an investigation is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// The port of the member is tried.
    Port,
    /// A few observers are asked.
    First,
    /// The other observers are asked.
    Rest,
    /// No observer answered. The members heard last are asked instead.
    Deputies,
    /// Too early to tell the cluster.
    Private,
    /// The cluster knows. All observers are asked once more before the deadline.
    Suspected,
    /// All are asked for the last time.
    Last,
    /// Another process answers at this address. The member is gone, or news of its new address is on
    /// the way.
    Replaced(SocketAddr),
}

/// One round of questions and its answers.
#[derive(Clone, Debug, Default)]
pub(super) struct Round {
    pub(super) nonce: u32,
    /// Members that have not answered yet.
    pub(super) asked: Vec<MemberId>,
    pub(super) answered: usize,
    pub(super) vouched: usize,
    pub(super) confirmed: Vec<MemberId>,
    pub(super) refused: usize,
}

#[derive(Clone, Debug)]
pub(super) struct Investigation {
    pub(super) life: Life,
    /// When the first lost ping was sent. An ack to a later ping ends the investigation.
    pub(super) silent_since: Time,
    /// The silence counts from here at the earliest.
    pub(super) floor: Time,
    /// The member's last ack to anyone who was asked.
    pub(super) last_ack: Time,
    /// Extra time for the member's observers, if this node is none of them.
    pub(super) patience: Duration,
    pub(super) stage: Stage,
    pub(super) round: Round,
    /// Whether a round ended in which nobody vouched.
    pub(super) silent: bool,
    /// A round got no answer, so the later ones use streams as well.
    pub(super) by_tunnel: bool,
    /// A member that keeps the subject's will has objected to a verdict from a refused connection alone.
    pub(super) refusal_disputed: bool,
}

impl Investigation {
    pub(super) fn new(life: Life, silent_since: Time, floor: Time, stage: Stage) -> Investigation {
        let (patience, round) = (Duration::ZERO, Round::default());
        let last_ack = floor;
        Investigation {
            life,
            silent_since,
            floor,
            last_ack,
            patience,
            stage,
            round,
            silent: false,
            by_tunnel: false,
            refusal_disputed: false,
        }
    }
}

/// What another member answered about a subject.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Opinion {
    pub(crate) finding: Finding,
    /// How long ago the subject last answered that member.
    pub(crate) last_ack_age: Duration,
    /// That member saw the subject's port refuse a stream. With an abstention: it does not take that for a death.
    pub(crate) refused: bool,
}

/// The open investigations, by subject.
#[derive(Clone, Debug, Default)]
pub(crate) struct Investigations {
    open: DelayMap<MemberId, Investigation>,
}

impl Investigations {
    pub(crate) fn contains(&self, subject: MemberId) -> bool {
        self.open.contains(subject)
    }

    /// Whether nobody vouched for the subject of an open investigation.
    pub(crate) fn is_silent(&self, subject: MemberId) -> bool {
        self.open.get(subject).is_some_and(|open| open.silent)
    }

    pub(super) fn is_replaced(&self, subject: MemberId) -> bool {
        self.open.get(subject).is_some_and(|open| matches!(open.stage, Stage::Replaced(_)))
    }

    /// The subject answered a ping that was sent at this time.
    pub(crate) fn answered(&mut self, subject: MemberId, sent: Time) {
        if self.open.get(subject).is_some_and(|open| sent >= open.silent_since) {
            self.close(subject);
        }
    }

    pub(crate) fn close(&mut self, subject: MemberId) {
        self.open.remove(subject);
    }

    pub(crate) fn clear(&mut self) {
        self.open.clear();
    }

    pub(super) fn open(&mut self, subject: MemberId, investigation: Investigation, due: Time) {
        if self.open.len() < INVESTIGATIONS_MAX && !self.open.contains(subject) {
            self.open.insert(subject, investigation, due);
        }
    }

    /// Takes out one investigation whose next step is due.
    pub(super) fn pop_due(&mut self, now: Time) -> Option<(MemberId, Investigation)> {
        self.open.pop_due(now)
    }

    /// The subject of the round with this nonce.
    pub(crate) fn asked_with(&self, nonce: u32) -> Option<MemberId> {
        self.open.iter().find(|(_, open)| open.round.nonce == nonce).map(|(subject, _)| subject)
    }

    /// Counts an opinion in the current round. The subject is judged at once when every
    /// answer is there, or the last round is decided.
    pub(crate) fn count(&mut self, now: Time, subject: MemberId, from: MemberId, opinion: Opinion) {
        let Some(open) = self.open.get_mut(subject) else { return };
        let round = &mut open.round;
        let Some(place) = round.asked.iter().position(|asked| *asked == from) else { return };
        round.asked.swap_remove(place);
        round.answered += usize::from(opinion.finding != Finding::Abstain);
        match opinion.finding {
            Finding::Vouch => round.vouched += 1,
            Finding::Confirm => {
                round.confirmed.push(from);
                round.refused += usize::from(opinion.refused);
                // A member with a later ack would have vouched.
                let last_ack = (now - opinion.last_ack_age).min(open.silent_since);
                open.last_ack = open.last_ack.max(last_ack);
            }
            Finding::Abstain => open.refusal_disputed |= opinion.refused,
        }
        let decided = match open.stage {
            Stage::First | Stage::Rest | Stage::Deputies => round.asked.is_empty(),
            Stage::Last => round.vouched > 0,
            Stage::Port | Stage::Private | Stage::Suspected | Stage::Replaced(_) => false,
        };
        if decided {
            self.open.reschedule(subject, now);
        }
    }
}

impl LifeCycle for Investigations {
    fn forget(&mut self, id: MemberId) {
        self.close(id);
    }

    fn member_changed(&mut self, change: &MemberChange) {
        if change.is_new_process() || change.claim.status() != Status::Suspect {
            self.close(change.id);
        }
    }

    fn set_timers(&self, timers: &mut Timers) {
        timers.set(Timer::Investigation, self.open.next_due());
    }

    fn measure(&self, size: &mut Size) {
        size.bounded("investigations", self.open.len(), INVESTIGATIONS_MAX);
        size.add_heap(self.open.heap_bytes());
    }
}

/// What an accusation rests on: this node's finding, and that of the members that confirm it.
pub(crate) fn evidence(
    cx: &Context<'_>,
    reason: Reason,
    last_ack: Time,
    confirmed: &[MemberId],
) -> Evidence {
    let witnesses = std::iter::once(cx.table.own_id()).chain(confirmed.iter().copied());
    let last_ack_age = cx.now.since(last_ack);
    Evidence { reason, last_ack_age, witnesses: Witnesses::of(witnesses) }
}
