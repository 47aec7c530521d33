//! The state of a member. `show/state.rs` has its words, signs and colours.

use headcount::view::{MemberView, View, VitalsView};
use headcount::{Problem, Status};
use serde::Serialize;

use super::distrust::is_sure;
use super::status::parse_status;

/// The state of a member, the most urgent first. In JSON, the class that colours it on the page.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum State {
    #[serde(rename = "failed")]
    Down,
    Suspect,
    /// Alive, but something about it needs attention.
    #[serde(rename = "strained")]
    Impaired,
    #[serde(rename = "alive")]
    Up,
    Left,
}

impl State {
    pub(crate) fn of(member: &MemberView) -> State {
        match parse_status(&member.status) {
            Some(Status::Failed) => State::Down,
            Some(Status::Suspect) => State::Suspect,
            Some(Status::Left) => State::Left,
            _ if member.conditions().is_empty() => State::Up,
            _ => State::Impaired,
        }
    }

    /// The state of a member in a view. No member counts as up if the view cannot be trusted.
    pub(crate) fn in_view(member: &MemberView, view: &View) -> State {
        match State::of(member) {
            State::Up if !is_sure(view) => State::Impaired,
            state => state,
        }
    }

    pub(crate) fn is_live(self) -> bool {
        !matches!(self, State::Down | State::Left)
    }
}

/// The vitals of a member of `view`. A suspect member has only a load, in its contact.
pub(crate) fn vitals(name: &str, view: &View) -> VitalsView {
    let mut vitals = view.vitals.get(name).copied().unwrap_or_default();
    vitals.load = vitals.load.or_else(|| view.contacts.iter().find(|it| it.name == name)?.load);
    vitals
}

/// Whether a member is accused because its host refuses connections.
pub(crate) fn is_refused(member: &MemberView) -> bool {
    member.accusation.as_ref().is_some_and(|it| it.reason.as_deref() == Some("refused"))
}

/// The member that has taken the place of a failed one.
pub(crate) fn successor<'a>(member: &MemberView, view: &'a View) -> Option<&'a str> {
    let mut problems = view.problems.iter().filter(|_| State::of(member) == State::Down);
    problems.find_map(|problem| problem.replaced_by.get(&member.name)).map(String::as_str)
}

/// The number of failed members whose places are taken, according to the problems of a node.
pub(crate) fn replaced_count(problems: &[Problem]) -> usize {
    problems.iter().map(|problem| problem.replaced_by.len()).sum()
}
