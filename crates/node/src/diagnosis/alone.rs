//! The problem of a node that misses its peers: which peers are silent, and how an operator removes
//! them.

use std::collections::BTreeSet;

use headcount_swim::{Member, Members};

use crate::base::text;
use crate::diagnosis::{Part, Problem, ProblemKind, Remedy};
use crate::presence::Snapshot;
use crate::presence::doubt::Doubt;
use crate::presence::saved::SavedPeer;

/// The problem names at most this many peers.
const NAMED_MAX: usize = 10;

pub(crate) fn of(presence: &Snapshot, members: &Members) -> Option<Problem> {
    let peers = presence.missed_peers();
    if peers.is_empty() {
        return None;
    }

    let named = &peers[..peers.len().min(NAMED_MAX)];
    // A name may have the form of an encryption key, and must not be redacted in the problem.
    for peer in named {
        text::spare(&peer.name);
    }
    let mut names = Vec::from_iter(named.iter().copied().map(label)).join(", ");
    if peers.len() > named.len() {
        names += &format!(" and {} more", peers.len() - named.len());
    }
    let (kind, finding) = match presence.has_met_peer() {
        true => (ProblemKind::Alone, "this node has lost contact with its peers"),
        false => (ProblemKind::OldPeersSilent, "no peer of the last run answers"),
    };
    let effect = match presence.doubt() {
        Some(Doubt::Alone { .. }) => "is in doubt and owns no key",
        _ => "is a cluster of one",
    };
    let message = format!("{finding} ({names}), so the node {effect}");

    let remedy = Remedy::from("check the network and the peers; once they are known to be dead, ");
    Some(kind.public(message, remedy + removal(named, presence, members)))
}

/// How an operator makes the node stop expecting these peers.
fn removal(peers: &[&SavedPeer], presence: &Snapshot, members: &Members) -> Remedy {
    if peers.iter().any(|peer| peer.name.is_empty()) {
        return "stop this node and delete its state file".into();
    }

    // `forget` refuses a member that is listed as live.
    let needs_eviction = |peer: &&SavedPeer| members.get(&peer.name).is_some_and(Member::is_live);
    let command = |peer: &&SavedPeer| match needs_eviction(peer) {
        true => ("evict --for 1s", Some(peer.name.clone())),
        false if presence.has_met_peer() => ("forget --all-down", None),
        false => ("forget", Some(peer.name.clone())),
    };
    let mut remedy = Remedy::default();
    for (place, (command, name)) in
        BTreeSet::from_iter(peers.iter().map(command)).iter().enumerate()
    {
        let command = name.iter().fold(Part::command(*command), |it, name| it.operand(name));
        remedy = remedy + if place == 0 { "run " } else { ", " } + command;
    }
    match peers.iter().any(needs_eviction) {
        true => {
            remedy
                + "; this removes each peer and bans its name for only one second, so its host can \
                   rejoin after a reboot"
        }
        false => remedy,
    }
}

/// The state files of the first release have only addresses.
fn label(peer: &SavedPeer) -> String {
    if peer.name.is_empty() { peer.address.to_string() } else { peer.name.clone() }
}

#[cfg(test)]
mod tests {
    use headcount_state::Time;

    use super::*;
    use crate::driver::publisher::tests::engine_with_peers;

    #[test]
    fn the_ban_is_explained_if_only_some_peers_need_an_eviction() {
        let members = engine_with_peers(1, Time::ZERO).snapshot(Time::ZERO);
        let live = SavedPeer::new(members.get("p0").unwrap(), 0);
        let unlisted = SavedPeer { name: "gone".to_owned(), ..live.clone() };
        let advice = removal(&[&live, &unlisted], &Snapshot::default(), &members);
        let advice = advice.render(crate::diagnosis::Reader::Embedder);
        let commands = "run `headcount evict --for 1s p0`, `headcount forget gone`; this removes";
        assert!(advice.starts_with(commands), "{advice}");
    }
}
