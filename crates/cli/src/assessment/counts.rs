//! The members of a view, counted by state.

use headcount::view::{MemberView, View};
use serde::Serialize;

use super::distrust::is_unreachable;
use super::state::{State, replaced_count, successor};

/// Numbers of members, without those that left. Replaced members count only in `replaced`.
#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct Counts {
    pub(crate) all: usize,
    pub(crate) up: usize,
    /// Alive, but not counted as `up`.
    pub(crate) unreachable: usize,
    pub(crate) suspect: usize,
    pub(crate) down: usize,
    pub(crate) replaced: usize,
}

impl Counts {
    pub(crate) fn of(view: &View) -> Counts {
        let count = |state| having(view, state).count();
        let (alive, suspect) = (count(State::Up) + count(State::Impaired), count(State::Suspect));
        let replaced = replaced_count(&view.problems);
        let down = count(State::Down).max(view.failed_lately.saturating_sub(replaced));
        let unreachable = unreachable_in(view).count();
        Counts {
            all: alive + suspect + down,
            up: alive - unreachable,
            unreachable,
            suspect,
            down,
            replaced,
        }
    }
}

/// The members of one state, without those that are replaced.
pub(crate) fn having(view: &View, state: State) -> impl Iterator<Item = &MemberView> {
    view.members.iter().filter(move |it| State::of(it) == state && successor(it, view).is_none())
}

pub(crate) fn unreachable_in(view: &View) -> impl Iterator<Item = &MemberView> {
    view.members.iter().filter(|member| is_unreachable(member, view))
}
