//! The present permit of a map or a job runner, and the steps that some value has not seen yet.

use std::sync::Arc;

use headcount_swim::Member;

use super::rounds::{Permit, Step};
use super::term::Term;
use super::{Assignment, KeyHash};
use crate::published::drops::DropReason;

/// What has become of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    /// No other member has held its key. In a named map, it may be waiting for a new owner.
    Current,
    /// Its key has gone to a member that cannot fetch it, so it goes to `on_move`.
    Moved,
    Outdated(DropReason),
    /// Its new owner has it.
    Given,
    /// Its entry is no longer in the map.
    Retired,
}

#[derive(Clone)]
pub(super) struct History {
    pub(super) permit: Arc<Permit>,
    pub(super) term: Option<Arc<Term>>,
    /// The number of the first step in the list.
    pub(super) first: usize,
    pub(super) steps: Vec<Step>,
    pub(super) has_ended: bool,
}

impl History {
    /// The number of the next step.
    pub(super) fn end(&self) -> usize {
        self.first + self.steps.len()
    }

    /// Applies the steps from the one with the number `next` on.
    pub(super) fn follow(&self, key: KeyHash, is_named: bool, next: usize, fate: Fate) -> Fate {
        let owner = |assignment: &Assignment| assignment.owner_of(key).map(Member::id);
        let own = Some(self.permit.own());
        let apply = |fate: Fate, step: &Step| match step {
            _ if !matches!(fate, Fate::Current | Fate::Moved) => fate,
            Step::Outdated(reason) => Fate::Outdated(*reason),
            // A value that is only in use still goes to `on_move`.
            Step::NotFetched(peer, permit)
                if (fate == Fate::Current || !permit.uses_values())
                    && permit.assignee(key) == Some(*peer) =>
            {
                Fate::Outdated(DropReason::NotFetched)
            }
            Step::Kept(kept)
                if owner(kept).is_none_or(|it| fate == Fate::Current && Some(it) != own) =>
            {
                Fate::Outdated(DropReason::OldRelease)
            }
            Step::Assigned(assignment) => match assignment.owner_of(key) {
                None if !is_named => Fate::Outdated(DropReason::NoOwner),
                Some(it) if Some(it.id()) != own && !(is_named && it.asks_for_keys()) => {
                    Fate::Moved
                }
                _ => fate,
            },
            _ => fate,
        };
        self.steps.iter().skip(next.saturating_sub(self.first)).fold(fate, apply)
    }
}
