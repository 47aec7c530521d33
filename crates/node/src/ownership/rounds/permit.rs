//! What the rounds allow a map or a job runner at one moment.

use std::sync::Arc;

use headcount_state::MemberId;
use headcount_swim::Member;

use crate::ownership::{Assignment, KeyHash, scores_of};
use crate::published::drops::DropReason;

#[derive(Clone, Debug)]
pub(in crate::ownership) struct Permit {
    pub(super) own: MemberId,
    /// Grows unless only the records of the owners have changed.
    pub(in crate::ownership) number: u64,
    /// Ignores the doubt. A failed member stays in it until its verdict counts.
    pub(in crate::ownership) assignment: Assignment,
    pub(super) terms: Terms,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Terms {
    pub(super) serves: bool,
    /// No doubt and no lost quorum takes all keys away.
    pub(super) is_sure: bool,
    pub(super) goes_on_alone: bool,
    pub(super) uses_values: bool,
    /// All peers of the round have released this node.
    pub(super) is_released: bool,
    /// The peers that have stopped serving, and may still have entries.
    pub(super) draining: Vec<MemberId>,
    /// The owners that do not wait for this node's jobs.
    pub(super) impatient: Vec<MemberId>,
    pub(super) has_grace_ended: bool,
}

/// What happens to the values, in order.
#[derive(Clone, Debug)]
pub(in crate::ownership) enum Step {
    /// The keys have these owners now, or hidden values have resumed.
    Assigned(Assignment),
    Outdated(DropReason),
    /// This member may go on without the values that the permit assigns to it.
    NotFetched(MemberId, Arc<Permit>),
    /// Beside release 0.3.0, a value lasts only if this assignment gives its key to this node.
    Kept(Assignment),
}

impl Permit {
    pub(in crate::ownership) fn own(&self) -> MemberId {
        self.own
    }

    pub(in crate::ownership) fn serves(&self) -> bool {
        self.terms.serves
    }

    pub(in crate::ownership) fn is_sure(&self) -> bool {
        self.terms.is_sure
    }

    pub(in crate::ownership) fn goes_on_alone(&self) -> bool {
        self.terms.goes_on_alone
    }

    /// Otherwise the values are hidden: the node neither uses nor gives them.
    pub(in crate::ownership) fn uses_values(&self) -> bool {
        self.terms.uses_values
    }

    /// The owner in the member list, whatever this node doubts.
    pub(in crate::ownership) fn assignee(&self, key: impl Into<KeyHash>) -> Option<MemberId> {
        self.assignment.owner_of(key.into()).map(Member::id)
    }

    pub(in crate::ownership) fn is_assigned(&self, key: impl Into<KeyHash>) -> bool {
        // Most keys are another member's, and the first few scores show that.
        let score = scores_of(key.into());
        let own = score(self.own);
        self.assignment.members.iter().all(|(id, _)| score(*id) <= own)
            && self.assignment.has(self.own)
    }

    pub(in crate::ownership) fn owns(&self, key: &str) -> bool {
        self.is_sure() && self.is_assigned(key)
    }

    /// `None` also while a failed member keeps the key.
    pub(in crate::ownership) fn owner(&self, key: &str) -> Option<&Member> {
        self.assignment.owner(key).filter(|owner| self.is_sure() && owner.is_live())
    }

    pub(in crate::ownership) fn has_owners(&self) -> bool {
        self.is_sure() && self.assignment.members().any(Member::is_live)
    }

    /// Whether no peer can have an entry of a key that this node owns.
    pub(in crate::ownership) fn is_free(&self, key: &str) -> bool {
        self.terms.is_released
            && !self.terms.draining.iter().any(|peer| self.is_outranked(*peer, key))
    }

    pub(in crate::ownership) fn is_outranked(&self, by: MemberId, key: &str) -> bool {
        let score = scores_of(key.into());
        score(by) > score(self.own)
    }

    /// Whether the next owner of a lost key waits for its job.
    pub(in crate::ownership) fn gives_grace(&self, key: &str) -> bool {
        let Terms { impatient, has_grace_ended, .. } = &self.terms;
        !has_grace_ended && self.assignee(key).is_none_or(|owner| !impatient.contains(&owner))
    }
}
