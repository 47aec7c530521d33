//! Decides whether a view can be trusted, or only reflects a problem of the local agent.

use std::collections::BTreeMap;
use std::time::Duration;

use headcount::internal::ProblemKind;
use headcount::view::{MemberView, View};
use tokio::time::Instant;

use super::ended::EndedPeers;
use crate::assessment::{Distrust, State};

/// How long the cluster may take to find an agent that has restarted without seeds. Such an agent
/// counts as joined at once, although it is still alone.
const REJOIN_TIME: Duration = Duration::from_secs(30);

/// How long a restarted agent may take from its first peer to the whole member list.
const CATCH_UP_TIME: Duration = Duration::from_secs(2);

/// As long as an agent lists a failed member by default.
const FORGOTTEN_TTL: Duration = Duration::from_secs(24 * 3_600);

#[derive(Default)]
pub(super) struct Trust {
    /// Whether the view of an isolated agent can be used.
    accepts_isolation: bool,
    /// The other live members in the last trusted view.
    peers: Vec<MemberView>,
    /// The members that were down in that view, and the generation of its agent.
    down: Vec<MemberView>,
    generation: Option<u64>,
    /// While the agent's view lacks some of `peers`: the length of the grace period, and its start.
    grace: Option<(Duration, Instant)>,
    /// Members that were live or down, and then were not listed at all. A restarted agent does not
    /// learn of the members that failed or left before its start.
    forgotten: BTreeMap<String, (MemberView, Instant)>,
}

impl Trust {
    pub(super) fn new(accepts_isolation: bool) -> Trust {
        Trust { accepts_isolation, ..Trust::default() }
    }

    /// The error says why the view cannot be used.
    pub(super) fn check(&mut self, view: &View, now: Instant) -> Result<(), String> {
        let grace = self.grace.take();
        let (own, mut peers): (Vec<_>, Vec<_>) =
            view.members.iter().partition(|member| member.name == view.node);
        peers.retain(|peer| State::of(peer).is_live());
        let is_member = own.iter().any(|own| State::of(own).is_live());
        // An agent in rejoin back-off is no member, but still learns of every change.
        let waits_to_rejoin =
            view.problems.iter().any(|problem| ProblemKind::BackingOff.matches(problem));
        // The members and the problems of a view are not read at the same instant, so both are
        // checked.
        let reaches_none = !peers.is_empty() && peers.iter().all(|peer| peer.unreachable);
        let distrust = Distrust::all(view)
            .chain((!is_member).then_some(Distrust::NotJoined))
            .chain(reaches_none.then_some(Distrust::Isolated))
            .filter(|distrust| !(self.accepts_isolation && *distrust == Distrust::Isolated))
            .find(|distrust| !(waits_to_rejoin && *distrust == Distrust::NotJoined));
        if let Some(distrust) = distrust {
            return Err(format!("{}; run `headcount doctor`", distrust.sentence(view)));
        }

        let is_listed =
            |name: &String| view.members.binary_search_by(|member| member.name.cmp(name)).is_ok();
        let mut unlisted: Vec<_> =
            self.peers.iter().filter(|peer| !is_listed(&peer.name)).collect();
        if !unlisted.is_empty() {
            let time = if unlisted.len() == self.peers.len() { REJOIN_TIME } else { CATCH_UP_TIME };
            let since = grace.filter(|(earlier, _)| *earlier == time).map_or(now, |it| it.1);
            if now < since + time {
                self.grace = Some((time, since));
                return Err(format!("{} does not know all of its former peers yet", view.node));
            }
        }
        // Without a restart, a member that was down is gone on purpose, as after
        // `headcount forget`.
        let generation = own.first().map(|own| own.generation);
        if std::mem::replace(&mut self.generation, generation) != generation {
            unlisted.extend(self.down.iter().filter(|member| !is_listed(&member.name)));
        }
        self.forgotten.retain(|name, (_, since)| !is_listed(name) && now < *since + FORGOTTEN_TTL);
        self.forgotten.extend(unlisted.into_iter().map(|it| (it.name.clone(), (it.clone(), now))));
        self.peers = peers.into_iter().cloned().collect();
        let down = view.members.iter().filter(|member| State::of(member) == State::Down);
        self.down = down.cloned().collect();
        Ok(())
    }

    /// Stops waiting for these peers, and stops counting them as down.
    pub(super) fn release(&mut self, ended: &EndedPeers) {
        self.peers.retain(|peer| !ended.contains(peer));
        self.down.retain(|member| !ended.contains(member));
        self.forgotten.retain(|_, (member, _)| !ended.contains(member));
    }

    /// The names of the other live members in the last trusted view.
    pub(super) fn peers(&self) -> impl Iterator<Item = &String> {
        self.peers.iter().map(|peer| &peer.name)
    }

    pub(super) fn forgotten(&self) -> impl Iterator<Item = &MemberView> {
        self.forgotten.values().map(|(member, _)| member)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::show::summary::tests::{member, problem, view, with_problems};

    /// The view of n1 with this many live members.
    fn of(count: usize) -> View {
        view((1..=count).map(|n| member(&format!("n{n}"), "alive")).collect())
    }

    #[test]
    fn an_agent_that_is_not_joined_leaving_or_isolated_is_not_trusted() {
        let unreachable = MemberView { unreachable: true, ..member("n2", "alive") };
        for view in [
            View { joined: false, ..of(2) },
            with_problems(of(2), vec![problem("isolated", None, ["", ""])]),
            view(vec![member("n1", "left"), member("n2", "alive")]),
            view(vec![member("n1", "alive"), unreachable]),
        ] {
            assert!(Trust::default().check(&view, Instant::now()).is_err(), "{view:?}");
        }
    }

    #[test]
    fn an_agent_that_waits_to_rejoin_is_trusted_unless_it_is_isolated() {
        for (kinds, is_trusted) in
            [(&["backing_off"][..], true), (&["backing_off", "isolated"], false)]
        {
            let problems = kinds.iter().map(|kind| problem(kind, None, ["", ""])).collect();
            let mut view = with_problems(View { joined: false, ..of(3) }, problems);
            view.members[0].status = "failed".to_owned();
            assert_eq!(Trust::default().check(&view, Instant::now()).is_ok(), is_trusted);
        }
    }

    #[test]
    fn a_member_stays_down_when_a_restarted_agent_does_not_list_it() {
        for (generation, forgotten) in [(member("n1", "alive").generation, 0), (99, 1)] {
            let (mut trust, mut before, mut after) = (Trust::default(), of(2), of(2));
            before.members.push(member("n3", "failed"));
            after.members[0].generation = generation;
            for view in [before, after] {
                trust.check(&view, Instant::now()).unwrap();
            }
            assert_eq!(trust.forgotten().count(), forgotten);
        }
    }

    #[test]
    fn an_ended_peer_is_neither_awaited_nor_remembered() {
        let absent = serde_json::from_str(r#"{"n2": "removed"}"#).unwrap();
        let ended = EndedPeers::new(&absent, &of(1), false);
        for waited in [Duration::ZERO, REJOIN_TIME] {
            let (mut trust, start) = (Trust::default(), Instant::now());
            trust.check(&of(2), start).unwrap();
            trust.check(&of(1), start).unwrap_err();
            assert_eq!(trust.check(&of(1), start + waited).is_ok(), waited == REJOIN_TIME);
            trust.release(&ended);
            trust.check(&of(1), start + waited).unwrap();
            assert_eq!(trust.forgotten().count(), 0);
        }
    }

    #[test]
    fn a_restarted_agent_has_a_limited_time_to_learn_of_its_former_peers() {
        let (mut trust, start) = (Trust::default(), Instant::now());
        for (at_s, members, is_trusted, forgotten) in [
            (0, 3, true, 0),
            (1, 1, false, 0),
            (20, 2, false, 0),
            (22, 2, true, 1),
            (23, 1, false, 1),
            (52, 1, false, 1),
            (53, 1, true, 2),
            (54, 2, true, 1),
            (90_000, 2, true, 0),
        ] {
            let result = trust.check(&of(members), start + Duration::from_secs(at_s));
            assert_eq!(
                (result.is_ok(), trust.forgotten().count()),
                (is_trusted, forgotten),
                "{at_s}"
            );
        }
    }
}
