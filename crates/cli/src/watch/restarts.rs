//! Keeps members in the file while most agents restart together, because their services still run.
//!
//! An agent that leaves in order to restart says so with [`RESTART_TAG`]. Its member is *restarting*
//! from that leave until it has returned and is no longer `starting`. A member that leaves without
//! the tag, as in a scale-in, is not kept.
//!
//! The exception: while the local agent restarts, `watch` sees no leaves. So the members that served
//! before, sessions included, count as restarting until the new process lists them as live or failed.
//!
//! The agent sets the tag when it gets SIGQUIT. Sessions announce no restart, and neither does an
//! agent whose tags leave no room for 18 more bytes. The restarting members are kept only while
//! they are over half of the selected members, and each for at most a minute.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use headcount::internal::RESTART_TAG;
use headcount::view::{MemberView, View};
use tokio::time::Instant;

use super::recent::find;
use super::selection::Selector;
use crate::assessment::{Absence, State, absent_for};
use crate::filter::is_serving;

/// An agent that is away for longer may not return.
const RESTART_MAX: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Restarts {
    /// The restarting members, each with its last record and the end of its time.
    members: BTreeMap<String, (MemberView, Instant)>,
    last_view: Option<LastView>,
}

struct LastView {
    at: Instant,
    /// That of the local agent.
    generation: u64,
    serving: Vec<MemberView>,
}

impl Restarts {
    /// Follows any view, trusted or not, and removes the tag from it.
    pub(super) fn follow(&mut self, view: &mut View, now: Instant) {
        for member in &mut view.members {
            let is_marked = member.tags.remove(RESTART_TAG).is_some();
            if is_marked && State::of(member) == State::Left {
                let age = Duration::try_from_secs_f64(member.since_s).unwrap_or_default();
                let until = now + RESTART_MAX.saturating_sub(age);
                self.members.insert(member.name.clone(), (member.clone(), until));
            }
        }

        if let Some(&MemberView { generation, .. }) = find(view, &view.node) {
            let serving = serving(view).cloned().collect();
            let last = self.last_view.replace(LastView { at: now, generation, serving });
            if let Some(LastView { at, serving, .. }) =
                last.filter(|it| it.generation != generation)
            {
                let unseen =
                    serving.into_iter().map(|it| (it.name.clone(), (it, at + RESTART_MAX)));
                self.members.extend(unseen);
            }
        }

        // Without a peer, the new process cannot have heard of a leave, so an operator has removed these.
        let removed =
            absent_for(&[Absence::Removed], &view.absent_peers).filter(|_| view.live <= 1);
        let removed = BTreeSet::from_iter(removed);
        self.members
            .retain(|name, (before, _)| !(State::of(before).is_live() && removed.contains(name)));

        self.members.retain(|name, (before, until)| {
            let is_restarting = |member: &MemberView| match member.generation > before.generation {
                true => State::of(member).is_live() && member.serving == "starting",
                false => State::of(member) == State::Left,
            };
            now < *until && find(view, name).is_none_or(is_restarting)
        });
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.members.contains_key(name)
    }

    /// If over half of the matching members that serve or restart are restarting, shows those as
    /// serving in the view, and returns their names.
    pub(super) fn put_back(
        &self,
        view: &mut View,
        selector: &Selector,
        evicted: &BTreeSet<String>,
    ) -> Vec<String> {
        let as_serving = |(left, _): &(MemberView, Instant)| {
            let returned = find(view, &left.name).filter(|it| it.generation > left.generation);
            let member = returned.unwrap_or(left).clone();
            MemberView { status: "alive".to_owned(), serving: "serving".to_owned(), ..member }
        };
        let restarting = self.members.values().map(as_serving);
        let restarting = Vec::from_iter(
            restarting.filter(|it| selector.has_its_tags(it) && !evicted.contains(&it.name)),
        );
        if restarting.len() <= serving(view).filter(|it| selector.has_its_tags(it)).count() {
            return Vec::new();
        }

        let names = Vec::from_iter(restarting.iter().map(|member| member.name.clone()));
        for member in restarting {
            match view.members.binary_search_by(|it| it.name.cmp(&member.name)) {
                Ok(index) => view.members[index] = member,
                Err(index) => view.members.insert(index, member),
            }
        }
        names
    }
}

fn serving(view: &View) -> impl Iterator<Item = &MemberView> {
    view.members.iter().filter(|member| State::of(member).is_live() && is_serving(member))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::show::summary::tests::{member, view};

    /// `R` has left to restart, and `L` for good. `S` has returned as `starting`, `N` as serving, and
    /// `D` drained. `F` has returned and failed, and `K` has only failed. The view lacks `-`.
    fn member_in_state(name: char, state: char) -> Option<MemberView> {
        let (status, serving, generation) = match state {
            '+' => ("alive", "serving", 1),
            'R' | 'L' => ("left", "serving", 1),
            'S' => ("alive", "starting", 2),
            'N' => ("alive", "serving", 2),
            'D' => ("alive", "draining", 2),
            'K' => ("failed", "serving", 1),
            'F' => ("failed", "starting", 2),
            _ => return None,
        };
        let tags = (state == 'R').then(|| (RESTART_TAG.to_owned(), "1".to_owned()));
        let (tags, serving) = (tags.into_iter().collect(), serving.to_owned());
        Some(MemberView { generation, serving, tags, ..member(&name.to_string(), status) })
    }

    /// Each step is `SECOND STATES KEPT`. All leaves are at second 0, the local agent is a,
    /// and e is evicted.
    fn assert_steps(steps: &str) {
        let (mut restarts, start) = (Restarts::default(), Instant::now());
        for step in steps.split(", ") {
            let words = Vec::from_iter(step.split(' '));
            let since_s: f64 = words[0].parse().unwrap();
            let members =
                ('a'..).zip(words[1].chars()).filter_map(|it| member_in_state(it.0, it.1));
            let mut view = view(members.map(|member| MemberView { since_s, ..member }).collect());
            view.node = "a".to_owned();
            restarts.follow(&mut view, start + Duration::from_secs_f64(since_s));
            let kept = restarts.put_back(&mut view, &Selector::default(), &["e".to_owned()].into());
            assert_eq!(kept.concat(), words[2].replace('-', ""), "at {step} of {steps}");
            assert!(kept.iter().all(|name| find(&view, name).is_some_and(is_serving)));
            assert!(view.members.iter().all(|member| member.tags.is_empty()));
        }
    }

    #[test]
    fn restarting_members_are_kept_while_they_are_over_half() {
        assert_steps("0 R+++ -, 0 RR++ -, 0 RRR+ abc, 4 SSS+ abc, 5 NSS+ -");
        assert_steps("0 RRRR abcd, 2 --RR abcd, 4 DF-- cd");
    }

    #[test]
    fn members_that_vanish_while_the_local_agent_restarts_count_as_restarting() {
        assert_steps("0 ++++ -, 4 N--- bcd, 5 NS-L bcd, 6 NN+- -");
        assert_steps("0 ++++ -, 60 N--- -");
        assert_steps("0 ++++ -, 4 N--- bcd, 9 NKKK -, 10 N--- -");
    }

    #[test]
    fn a_member_is_not_kept_without_the_tag_after_a_minute_or_when_it_is_evicted() {
        assert_steps("0 LLL+ -");
        assert_steps("0 RRR+ abc, 59 R-S+ abc, 60 R-S+ -");
        assert_steps("0 RRR+R abc");
    }
}
