//! Keeps the peers of an agent that is alone, but not isolated.
//!
//! With the default detector, an isolated agent declares no peer failed. An agent that hears its
//! own sessions does, and a restarted agent knows its silent peers without their tags, or not at
//! all. For up to ten minutes, `watch` then puts the peers of its last view back into each
//! view. So changes of the agent and its sessions still take effect.
//!
//! This protection has limits:
//!
//! - `watch` keeps peers only if at least two of them are silent.
//! - The agent must use the default failure detector.
//! - With `--status down`, `watch` keeps no peer.
//! - A peer is dropped when its host refuses a connection. Failing open can still keep that peer in
//!   the file.
//! - If `watch` starts while the peers are already silent, it may leave its existing file unchanged
//!   for the ten minutes. So if only one agent returns after a full stop, the file may list nothing
//!   but dead addresses for that time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use headcount::internal::SESSION_TAG;
use headcount::view::{MemberView, View};
use tokio::time::Instant;

use super::fail_open::HOLD_MAX;
use super::selection::Selector;
use crate::assessment::{State, has_failed_without_reason, is_peer, is_refused};

/// When the agent hears a peer again, the other peers get this long to return.
const RETURN_TIME: Duration = Duration::from_secs(10);

fn has_ended(member: &MemberView, view: &View) -> bool {
    State::of(member) == State::Left
        || is_refused(member)
        || has_failed_without_reason(member, view)
}

/// Whether a new `watch` of an agent that is alone keeps its file, which may list peers that the
/// view lacks. It does if the agent has started or lost a peer recently, unless failing open can
/// select the peers by their tags.
pub(super) fn keeps_file(view: &View, fails_open: bool) -> bool {
    let has_failed =
        |member: &MemberView| is_peer(member, view) && State::of(member) == State::Down;
    if fails_open && view.members.iter().any(|member| has_failed(member) && !member.tags.is_empty())
    {
        return false;
    }
    let mut changes =
        view.members.iter().filter(|member| member.name == view.node || has_failed(member));
    changes.any(|member| member.since_s < HOLD_MAX.as_secs_f64())
}

#[derive(Default)]
pub(super) struct KeptPeers {
    /// The peers as they were before the silence.
    peers: BTreeMap<String, MemberView>,
    /// The first and the latest view in which the agent was alone.
    silence: Option<(Instant, Instant)>,
}

impl KeptPeers {
    /// Follows a trusted view, and puts the kept peers into it. Returns the names of those that it
    /// had to put back.
    pub(super) fn apply(
        &mut self,
        view: &mut View,
        is_alone: bool,
        selector: &Selector,
        now: Instant,
    ) -> Vec<String> {
        if is_alone {
            self.silence = Some((self.silence.map_or(now, |(first, _)| first), now));
        }

        let ended = view.members.iter().filter(|member| has_ended(member, view));
        for member in ended {
            self.peers.remove(&member.name);
        }

        let kept = self.silent_names(view, now);
        if !is_alone {
            self.peers.retain(|name, _| kept.contains(name));
            let live = view
                .members
                .iter()
                .filter(|member| is_peer(member, view) && State::of(member).is_live());
            for peer in live {
                self.peers.entry(peer.name.clone()).or_insert_with(|| peer.clone());
            }
            self.silence.take_if(|_| kept.is_empty());
        }

        for before in kept.iter().filter_map(|name| self.peers.get(name)) {
            put_back(before, view, selector.fails_open);
        }
        kept
    }

    /// Stops keeping these peers and their sessions.
    pub(super) fn release(&mut self, gone: &BTreeSet<String>) {
        self.peers.retain(|name, peer| {
            !gone.contains(name)
                && peer.tags.get(SESSION_TAG).is_none_or(|agent| !gone.contains(agent))
        });
    }

    /// The peers that are missing only because of the silence.
    fn silent_names(&self, view: &View, now: Instant) -> Vec<String> {
        let Some((_, latest)) = self.silence.filter(|(first, _)| now < *first + HOLD_MAX) else {
            return Vec::new();
        };
        let is_kept = |name: &&String| match position(view, name).map(|index| &view.members[index])
        {
            Ok(member) if State::of(member).is_live() && !member.unreachable => member.recovering,
            _ => now < latest + RETURN_TIME,
        };
        self.peers.keys().filter(is_kept).cloned().collect()
    }
}

/// A `watch` that fails open holds silent members itself, and only needs their tags to select them.
fn put_back(before: &MemberView, view: &mut View, fails_open: bool) {
    match position(view, &before.name) {
        Ok(index) => {
            let member = &mut view.members[index];
            match (State::of(member).is_live(), fails_open) {
                (true, true) => {}
                (true, false) => {
                    member.unreachable &= before.unreachable;
                    member.recovering &= before.recovering;
                }
                (false, true) => {
                    member.tags.clone_from(&before.tags);
                    member.serving.clone_from(&before.serving);
                }
                (false, false) => member.clone_from(before),
            }
        }
        Err(index) => {
            let unreachable = fails_open || before.unreachable;
            view.members.insert(index, MemberView { unreachable, ..before.clone() });
        }
    }
}

fn position(view: &View, name: &str) -> Result<usize, usize> {
    view.members.binary_search_by(|member| member.name.as_str().cmp(name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::show::summary::tests::{member, view};

    /// Each step has a time, whether n1 is alone, the states of n2, n3 and its session n4, and the
    /// peers that get work.
    fn check(steps: &[(u64, bool, [&str; 3], &str)]) {
        let (mut kept, start) = (KeptPeers::default(), Instant::now());
        for &(at_s, is_alone, states, expected) in steps {
            let mut members = vec![member("n1", "alive")];
            for (name, state) in
                ["n2", "n3", "n4"].into_iter().zip(states).filter(|(_, state)| *state != "unknown")
            {
                let mut peer = member(name, &state.replace("recovering", "alive"));
                peer.recovering = state == "recovering";
                peer.tags.extend((name == "n4").then(|| (SESSION_TAG.to_owned(), "n1".to_owned())));
                members.push(peer);
            }
            let mut view = view(members);
            kept.apply(
                &mut view,
                is_alone,
                &Selector::default(),
                start + Duration::from_secs(at_s),
            );
            let working =
                view.members[1..].iter().filter(|peer| peer.status == "alive" && !peer.recovering);
            assert_eq!(
                Vec::from_iter(working.map(|peer| &*peer.name)).join(" "),
                expected,
                "at {at_s} s"
            );
        }
    }

    #[test]
    fn silent_peers_stay_for_ten_minutes_in_each_silence_and_sessions_do_not() {
        check(&[
            (0, false, ["alive", "alive", "alive"], "n2 n3 n4"),
            (5, true, ["failed", "unknown", "failed"], "n2 n3"),
            (604, true, ["failed", "unknown", "alive"], "n2 n3 n4"),
            (605, true, ["failed", "unknown", "alive"], "n4"),
            (700, false, ["alive", "alive", "alive"], "n2 n3 n4"),
            (705, true, ["failed", "left", "alive"], "n2 n4"),
            (1_005, true, ["failed", "unknown", "alive"], "n2 n4"),
        ]);
    }

    #[test]
    fn after_the_silence_a_peer_stays_through_its_recovery_and_a_dead_peer_goes() {
        check(&[
            (0, false, ["alive", "alive", "alive"], "n2 n3 n4"),
            (5, true, ["failed", "failed", "alive"], "n2 n3 n4"),
            (6, false, ["recovering", "failed", "alive"], "n2 n3 n4"),
            (15, false, ["recovering", "failed", "alive"], "n2 n4"),
            (16, false, ["alive", "recovering", "alive"], "n2 n4"),
            (17, false, ["failed", "alive", "alive"], "n3 n4"),
        ]);
    }
}
