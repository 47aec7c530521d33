//! Which release each live member runs. Gossip does not carry that, so the members are asked.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use headcount::Problem;
use headcount::internal::{ProblemKind, release};
use headcount::view::{MemberView, View};
use serde::Serialize;
use tokio::time::{Instant, timeout_at};

use crate::api::restarts::ReleaseView;
use crate::assessment::State;
use crate::client::source::Source;
use crate::failure::Failure;
use crate::show::names::ranges;
use crate::show::table;
use crate::show::terminal::Terminal;

/// This many members are asked at a time.
const ASKED_AT_ONCE: usize = 16;

/// Lists of names in a sentence are at most this wide.
const NAMES_WIDTH: usize = 40;

/// The release of each member that was asked. `None`: it has not told its release.
#[derive(Debug, Serialize)]
pub(super) struct Releases(BTreeMap<String, Option<String>>);

/// What each member that was asked has answered, if anything.
pub(super) type Answers = BTreeMap<String, Option<ReleaseView>>;

/// Asks those of the members that are live. The time limit covers all requests together.
///
/// # Errors
/// The agent is too old to ask.
pub(super) async fn ask<'a>(
    source: &Source,
    view: &View,
    members: impl Iterator<Item = &'a MemberView>,
    time: Duration,
) -> Result<Answers, Failure> {
    let deadline = Instant::now() + time;
    let asked = members.filter(|it| State::of(it).is_live()).map(|member| async move {
        let answer = timeout_at(deadline, source.release_of(view, member)).await;
        Ok((member.name.clone(), answer.unwrap_or(Ok(None))?))
    });
    stream::iter(asked).buffer_unordered(ASKED_AT_ONCE).try_collect().await
}

impl Releases {
    pub(super) fn of(answers: &Answers) -> Releases {
        let release = |answer: &Option<ReleaseView>| answer.as_ref()?.release.clone();
        Releases(answers.iter().map(|(name, answer)| (name.clone(), release(answer))).collect())
    }

    pub(super) fn table(&self, terminal: &Terminal) -> String {
        let row = |(name, release): (&String, &Option<String>)| {
            vec![name.clone(), release.clone().unwrap_or_else(|| "unknown".to_owned())]
        };
        table::fit(["name", "release"], self.0.iter().map(row), terminal)
    }

    /// A sentence, if the members run different releases.
    pub(super) fn mixture(&self) -> Option<String> {
        let parts = self.parts(|_| true);
        (parts.len() > 1)
            .then(|| format!("the members run different releases: {}", parts.join("; ")))
    }

    /// The problem of members that run a release before the previous one. An agent that has not been
    /// upgraded yet does not report it.
    pub(super) fn problem(&self) -> Option<Problem> {
        let parts = self.parts(release::is_too_old);
        (!parts.is_empty()).then(|| {
            let message =
                format!("members run a release before {}: {}", release::PREVIOUS, parts.join("; "));
            ProblemKind::OldRelease.private(message, release::REMEDY.as_str())
        })
    }

    /// Each selected release with its members, the oldest first.
    fn parts(&self, is_selected: fn(&str) -> bool) -> Vec<String> {
        let mut members: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for (name, release) in &self.0 {
            if let Some(release) = release.as_deref().filter(|release| is_selected(release)) {
                members.entry(release).or_default().push(name);
            }
        }

        let mut members = Vec::from_iter(members);
        members.sort_by_key(|(release, _)| release::numbers(release));

        let part = |(release, names): &(&str, Vec<&str>)| {
            format!("{release} on {}", ranges(names.iter().copied(), NAMES_WIDTH))
        };
        members.iter().map(part).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mixed_releases_are_reported_only_if_the_answers_differ() {
        let mixture = |releases: [Option<&str>; 3]| {
            let names = ["a", "b", "c"].map(String::from).into_iter();
            Releases(names.zip(releases.map(|it| it.map(String::from))).collect()).mixture()
        };
        assert_eq!(mixture([Some("0.1.3"), None, Some("0.1.3")]), None);
        assert_eq!(
            mixture([Some("0.1.10"), None, Some("0.1.9")]).as_deref(),
            Some("the members run different releases: 0.1.9 on c; 0.1.10 on a")
        );
    }
}
