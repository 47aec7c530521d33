//! The peers that have *ended*: they have left, or are forgotten, evicted or proven dead.
//!
//! Several rules make `watch` keep a peer that the agent no longer shows as live, because the fault
//! may be the agent's own. None of these rules may keep a peer that has ended, unless
//! it is [restarting](super::restarts).

use std::collections::BTreeSet;
use std::sync::Arc;

use headcount::internal::SESSION_TAG;
use headcount::view::{MemberView, View};

use super::recent::find;
use super::selection::Selection;
use crate::assessment::{Absence, AbsentPeers, State, absent_for};

#[derive(Default)]
pub(super) struct EndedPeers(BTreeSet<String>);

impl EndedPeers {
    pub(super) fn new(absent: &AbsentPeers, view: &View, selects_down: bool) -> EndedPeers {
        // Before the join, a proof comes from the state file, and the peer may have returned since.
        let reasons: &[Absence] = match view.joined && !selects_down {
            true => &[Absence::Removed, Absence::Dead],
            false => &[Absence::Removed],
        };
        EndedPeers(absent_for(reasons, absent).cloned().collect())
    }

    pub(super) fn names(&self) -> &BTreeSet<String> {
        &self.0
    }

    pub(super) fn without(&self, is_excepted: impl Fn(&str) -> bool) -> EndedPeers {
        EndedPeers(self.0.iter().filter(|name| !is_excepted(name)).cloned().collect())
    }

    /// A session ends with its agent.
    pub(super) fn contains(&self, member: &MemberView) -> bool {
        self.0.contains(&member.name)
            || member.tags.get(SESSION_TAG).is_some_and(|agent| self.0.contains(agent))
    }
}

fn is_live(view: &View, name: &str) -> bool {
    find(view, name).is_some_and(|member| State::of(member).is_live())
}

/// The selection of the last trusted view, which a `watch` keeps while it distrusts its agent.
pub(super) struct KeptSelection {
    trusted: Arc<Selection>,
    /// The peers that have ended since then, and are not back. The agent names an ended peer only
    /// for a while.
    ended: EndedPeers,
}

impl KeptSelection {
    pub(super) fn new(trusted: Arc<Selection>) -> KeptSelection {
        KeptSelection { trusted, ended: EndedPeers::default() }
    }

    /// The selection without the ended peers, if those have changed. Only their status is taken
    /// from the `untrusted` view.
    pub(super) fn update(&mut self, ended: &EndedPeers, untrusted: &View) -> Option<Selection> {
        let was_known = |name: &str| {
            self.trusted.members.contains_key(name) || find(&self.trusted.view, name).is_some()
        };
        let names = self
            .ended
            .0
            .union(&ended.0)
            .filter(|name| was_known(name) && !is_live(untrusted, name));
        let names = BTreeSet::from_iter(names.cloned());
        if names == self.ended.0 {
            return None;
        }
        self.ended = EndedPeers(names);

        // `--status left` selects a member because it has ended.
        let is_held = |it: &MemberView| self.ended.contains(it) && it.status != "left";
        let mut selection = Selection::clone(&self.trusted);
        selection.members.retain(|_, member| !is_held(&member.view));
        let records = self.trusted.view.members.iter().filter_map(|member| match is_held(member) {
            true => find(untrusted, &member.name).filter(|it| !State::of(it).is_live()),
            false => Some(member),
        });
        selection.view.members = records.cloned().collect();
        Some(selection)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::show::summary::tests::{member, view};
    use crate::watch::selection::tests::select;

    fn absent() -> AbsentPeers {
        let reasons = json!({
            "a": "dead", "b": "removed", "c": "refused", "d": "silent", "e": "saved", "f": "of a later release",
        });
        serde_json::from_value(reasons).unwrap()
    }

    #[test]
    fn only_a_removal_or_a_current_proof_ends_a_peer() {
        for (joined, selects_down, expected) in
            [(true, false, "ab"), (false, false, "b"), (true, true, "b")]
        {
            let view = View { joined, ..view(vec![member("a", "failed")]) };
            let ended = EndedPeers::new(&absent(), &view, selects_down);
            assert_eq!(String::from_iter(ended.0), expected);
        }
    }

    #[test]
    fn the_last_selection_loses_ended_peers_and_their_sessions() {
        let mut members = ["a", "b", "c", "job"].map(|name| member(name, "alive"));
        members[3].tags.insert(SESSION_TAG.to_owned(), "a".to_owned());
        let last = select(members.to_vec());
        let untrusted = view(vec![member("a", "failed"), member("b", "left")]);
        let ended = EndedPeers::new(&absent(), &untrusted, false);

        let mut kept = KeptSelection::new(Arc::new(last.clone()));
        let next = kept.update(&ended, &untrusted).unwrap();
        let removed = next.difference_from(&last.members).removed;
        let removed = Vec::from_iter(removed.iter().map(|it| (&*it.view.name, &*it.view.status)));
        assert_eq!(removed, [("a", "failed"), ("b", "left"), ("job", "forgotten")]);
        assert!(kept.update(&ended, &untrusted).is_none());
    }

    #[test]
    fn an_ended_peer_returns_to_the_kept_selection_only_when_it_is_live() {
        let last = select(["a", "b", "c"].map(|name| member(name, "alive")).to_vec());
        let mut kept = KeptSelection::new(Arc::new(last));
        let empty = view(vec![]);
        kept.update(&EndedPeers::new(&absent(), &empty, false), &empty);

        let untrusted = view(vec![member("b", "alive"), member("new", "alive")]);
        let next = kept.update(&EndedPeers::default(), &untrusted).unwrap();
        assert_eq!(Vec::from_iter(next.members.keys()), ["b", "c"]);
    }
}
