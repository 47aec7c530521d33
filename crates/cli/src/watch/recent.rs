//! Reads views without the old failures that a `watch` does not need.

use std::collections::BTreeSet;
use std::time::Duration;

use headcount::view::{MemberView, View};

use super::fail_open::HOLD_MAX;
use crate::assessment::State;
use crate::client::Agent;
use crate::failure::Failure;

/// Failures grow older between two reads.
const MARGIN: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct RecentViews {
    /// The age of the oldest failure among the needed members.
    oldest_s: u64,
    /// The needed members that the agent does not know at all.
    unknown: BTreeSet<String>,
}

impl RecentViews {
    /// The query that selects the same members on other routes.
    pub(super) fn query(&self) -> String {
        format!(
            "failed_within={}s",
            self.oldest_s.max(HOLD_MAX.as_secs()).saturating_add(MARGIN.as_secs())
        )
    }

    /// A view with the live members, the recent failures and leaves, and all `needed` members that
    /// the agent knows.
    pub(super) async fn read(
        &mut self,
        agent: &Agent,
        needed: &BTreeSet<String>,
    ) -> Result<View, Failure> {
        let mut found: View = agent.get(&format!("/v1/view?{}", self.query())).await?;
        if !self.is_enough(&found, needed) {
            found = agent.get("/v1/view").await?;
        }
        self.follow(&found, needed);
        Ok(found)
    }

    fn is_enough(&self, view: &View, needed: &BTreeSet<String>) -> bool {
        needed.difference(&self.unknown).all(|name| find(view, name).is_some())
    }

    fn follow(&mut self, view: &View, needed: &BTreeSet<String>) {
        self.unknown = needed.iter().filter(|name| find(view, name).is_none()).cloned().collect();
        let down = needed
            .iter()
            .filter_map(|name| find(view, name))
            .filter(|it| State::of(it) == State::Down);
        self.oldest_s = down.map(|member| member.since_s as u64).max().unwrap_or(0);
    }
}

pub(super) fn find<'a>(view: &'a View, name: &str) -> Option<&'a MemberView> {
    view.members.get(view.members.binary_search_by(|member| member.name.as_str().cmp(name)).ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::show::summary::tests::{member, view};

    #[test]
    fn an_old_failure_is_read_for_as_long_as_it_is_needed() {
        let (mut views, needed) =
            (RecentViews::default(), ["a", "b", "gone"].map(String::from).into());
        assert!(!views.is_enough(&view(vec![member("a", "alive")]), &needed));
        let whole = view(vec![
            member("a", "alive"),
            MemberView { since_s: 3_600.0, ..member("b", "failed") },
        ]);
        views.follow(&whole, &needed);
        assert_eq!(views.query(), "failed_within=3660s");
        assert!(views.is_enough(&whole, &needed), "an unknown member costs one whole view");
        views.follow(&whole, &BTreeSet::new());
        assert_eq!(views.query(), "failed_within=660s");
    }
}
