//! What the readers of a node's presence see: its handles, the seed resolver, the store and the problems.

use std::net::SocketAddr;

use headcount_swim::Members;

use super::Contact;
use super::peers::{Cause, Fate, Peer, Peers, live_hosts};
use crate::doubt::Doubt;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Snapshot {
    /// Why the node is not ready.
    pub(super) obstacle: Option<Doubt>,
    pub(super) is_founder: bool,
    pub(super) contact: Contact,
    pub(super) peers: Peers,
}

impl Snapshot {
    pub(crate) fn doubt(&self) -> Option<Doubt> {
        let silent_peers = self.peers.expected_len();
        let is_alone = !self.contact.is_open() && silent_peers > 0;
        self.obstacle.or(is_alone.then_some(Doubt::Alone { silent_peers }))
    }

    /// The addresses from the state file that serve as seeds.
    pub(crate) fn seeds(&self) -> Vec<SocketAddr> {
        self.peers.seeds().map(|peer| peer.saved.address).collect()
    }

    pub(crate) fn seed_names(&self) -> Vec<String> {
        names(self.peers.seeds())
    }

    /// The peers that the node has stopped expecting during the current silence.
    pub(crate) fn gone_names(&self) -> Vec<String> {
        names(self.peers.iter().filter(|peer| peer.fate.is_gone_in_silence(self.contact)))
    }

    /// Whether the node has founded a cluster because no saved peer answers.
    pub(crate) fn misses_saved_peers(&self) -> bool {
        let is_missed = |peer: &Peer| {
            matches!(peer.fate, Fate::Expected | Fate::Gone { cause: Cause::Refused, .. })
        };
        self.is_founder && self.peers.seeds().any(is_missed)
    }

    /// Whether a saved peer may still run, and is not among these members.
    pub(crate) fn lacks_saved_peer(&self, members: &Members) -> bool {
        let hosts = live_hosts(members);
        let is_back = |peer: &Peer| hosts.iter().any(|host| host.address() == peer.saved.address);
        // Peers may come back at other addresses.
        hosts.len() < self.peers.seeds().count()
            && self.peers.seeds().any(|peer| peer.fate.cause().is_none() && !is_back(peer))
    }
}

/// Sorted. The state files of the first release have no names.
fn names<'a>(peers: impl Iterator<Item = &'a Peer>) -> Vec<String> {
    let mut names = Vec::from_iter(peers.map(|peer| peer.saved.name.clone()));
    names.retain(|name| !name.is_empty());
    names.sort_unstable();
    names.dedup();
    names
}
