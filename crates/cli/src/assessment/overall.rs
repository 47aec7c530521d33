//! The most serious finding in a view. `show/overview.rs` has its words.

use headcount::view::{MemberView, View};

use super::counts::{Counts, having, unreachable_in};
use super::distrust::Distrust;
use super::state::State;

/// What a view says about its cluster. The first variant that applies is chosen.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Assessment<'a> {
    Distrusted(Distrust),
    /// Some members are not up, and the node reports a likely partition.
    Partition,
    /// Some members are down, suspect or unreachable.
    NotAllUp {
        /// Down if any member is, and otherwise suspect.
        worst: State,
        /// The member to look at first. `None` if several are down, or if the view lists none.
        first: Option<&'a MemberView>,
    },
    /// All members are up, but the node reports this many problems.
    Problems(usize),
    /// All members are up, but this one needs attention.
    Impaired(&'a MemberView),
    /// All members are up, but some peers have another view.
    ViewsDiffer,
    Healthy,
}

impl<'a> Assessment<'a> {
    pub(crate) fn of(view: &'a View) -> Assessment<'a> {
        if let Some(distrust) = Distrust::of(view) {
            return Assessment::Distrusted(distrust);
        }
        match Counts::of(view) {
            Counts { unreachable: 0, suspect: 0, down: 0, .. } => Assessment::all_up(view),
            _ if view.condition().cut_off => Assessment::Partition,
            Counts { down, .. } => {
                let worst = if down > 0 { State::Down } else { State::Suspect };
                let first = having(view, worst).chain(unreachable_in(view)).next();
                Assessment::NotAllUp { worst, first: first.filter(|_| down <= 1) }
            }
        }
    }

    fn all_up(view: &'a View) -> Assessment<'a> {
        if !view.problems.is_empty() {
            Assessment::Problems(view.problems.len())
        } else if let Some(member) = having(view, State::Impaired).next() {
            Assessment::Impaired(member)
        } else if view.agree < view.of {
            Assessment::ViewsDiffer
        } else {
            Assessment::Healthy
        }
    }

    /// How serious the finding is: down, suspect or up.
    pub(crate) fn severity(self) -> State {
        match self {
            Assessment::Distrusted(_) | Assessment::Partition => State::Down,
            Assessment::NotAllUp { worst, .. } => worst,
            Assessment::Problems(_) | Assessment::Impaired(_) | Assessment::ViewsDiffer => {
                State::Suspect
            }
            Assessment::Healthy => State::Up,
        }
    }
}
