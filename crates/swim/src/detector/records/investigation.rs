//! The state of the investigation of a silent member. `../observers/lost_ping.rs` takes it from
//! stage to stage.

use std::time::Duration;

use headcount_state::{Evidence, Life, MemberId, Reason, Time, Witnesses};
use headcount_wire::Finding;

use crate::shared::context::Context;

/// How far an investigation is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// The port of the member is tried.
    Port,
    /// A few observers are asked.
    First,
    /// The other observers are asked.
    Rest,
    /// No observer answered. The members heard last are asked instead.
    Fallback,
    /// Too early to tell the cluster.
    Private,
    /// The cluster knows. All observers are asked once more before the deadline.
    Suspected,
    /// All are asked for the last time.
    Last,
    /// Another process answers at its address. The member is gone, or news of its new address is on
    /// the way.
    Replaced,
}

/// One round of questions and its answers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Round {
    pub(crate) nonce: u32,
    /// Members that have not answered yet.
    pub(crate) asked: Vec<MemberId>,
    pub(crate) vouched: usize,
    pub(crate) confirmed: Vec<MemberId>,
    pub(crate) refused: usize,
    /// Nobody answered in time, so the round goes on: the questions are repeated, and late answers
    /// count.
    pub(crate) is_extended: bool,
}

impl Round {
    pub(crate) fn has_asked(&self, id: MemberId) -> bool {
        self.asked.contains(&id) || self.confirmed.contains(&id)
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Investigation {
    pub(crate) life: Life,
    /// When the first lost ping was sent. An ack to a later ping ends the investigation.
    pub(crate) silent_since: Time,
    /// The member's last ack to anyone who was asked. The silence counts from here.
    pub(crate) last_ack: Time,
    pub(crate) stage: Stage,
    pub(crate) round: Round,
    /// Whether a round ended in which nobody vouched.
    pub(crate) is_unvouched: bool,
    /// A member that keeps the subject's will has objected to a verdict from a refused connection
    /// alone.
    pub(crate) is_refusal_disputed: bool,
}

impl Investigation {
    pub(crate) fn new(
        life: Life,
        silent_since: Time,
        last_ack: Time,
        stage: Stage,
    ) -> Investigation {
        Investigation {
            life,
            silent_since,
            last_ack,
            stage,
            round: Round::default(),
            is_unvouched: false,
            is_refusal_disputed: false,
        }
    }

    pub(crate) fn has_asked_with(&self, nonce: u32) -> bool {
        self.round.nonce == nonce
    }

    /// Counts an opinion in the current round. Returns whether the round is over: every answer is
    /// there, or the last round is decided.
    pub(crate) fn count(&mut self, now: Time, from: MemberId, opinion: Opinion) -> bool {
        let round = &mut self.round;
        let Some(place) = round.asked.iter().position(|asked| *asked == from) else { return false };
        round.asked.swap_remove(place);
        match opinion.finding {
            Finding::Vouch => round.vouched += 1,
            Finding::Confirm => {
                round.confirmed.push(from);
                round.refused += usize::from(opinion.refused);
                // A member with a later ack would have vouched.
                let last_ack = (now - opinion.last_ack_age).min(self.silent_since);
                self.last_ack = self.last_ack.max(last_ack);
            }
            Finding::Abstain => self.is_refusal_disputed |= opinion.refused,
        }
        match self.stage {
            Stage::First | Stage::Rest | Stage::Fallback => round.asked.is_empty(),
            Stage::Last => round.vouched > 0,
            Stage::Port | Stage::Private | Stage::Suspected | Stage::Replaced => false,
        }
    }
}

/// What another member answered about a subject.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Opinion {
    pub(crate) finding: Finding,
    /// How long ago the subject last answered that member.
    pub(crate) last_ack_age: Duration,
    /// That member saw the subject's port refuse a stream. With an abstention: it does not take
    /// that for a death.
    pub(crate) refused: bool,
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
