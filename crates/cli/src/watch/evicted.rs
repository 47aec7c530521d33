//! The members that an operator has evicted. A ban may last only a second, so a name is remembered
//! until its member is back.

use std::collections::BTreeSet;

use headcount::internal::inspector::BanView;
use headcount::view::View;

use super::recent::find;
use crate::assessment::State;
use crate::client::Agent;

#[derive(Default)]
pub(super) struct Evicted(BTreeSet<String>);

impl Evicted {
    /// Asks the agent for its bans, unless all members are live. `needed` has the names that matter
    /// although the view may lack them.
    pub(super) async fn follow(&mut self, agent: &Agent, view: &View, needed: &BTreeSet<String>) {
        self.0.retain(|name| match find(view, name) {
            Some(member) => !State::of(member).is_live(),
            None => needed.contains(name),
        });
        if view.members.len() > view.live || needed.iter().any(|name| find(view, name).is_none()) {
            // Without an answer, the file stays until the next read.
            let bans: Vec<BanView> = agent.get("/v1/bans").await.unwrap_or_default();
            self.0.extend(bans.into_iter().map(|ban| ban.name));
        }
    }

    pub(super) fn names(&self) -> &BTreeSet<String> {
        &self.0
    }
}
