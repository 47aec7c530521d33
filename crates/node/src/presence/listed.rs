//! Which peers the configured seeds have listed in this run.
//!
//! Seeds that once listed a peer, and later list only this node, show that the peer has stopped. Seeds
//! that never listed a peer say nothing about it.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use crate::presence::saved::SavedPeer;

#[derive(Debug, Default)]
pub(super) struct Listed {
    latest: Vec<SocketAddr>,
    /// A name drops an instance that begins to stop, so the earlier addresses count too.
    earlier: BTreeSet<SocketAddr>,
}

impl Listed {
    pub(super) fn set_seeds(&mut self, configured: &[SocketAddr]) {
        self.earlier.extend(std::mem::replace(&mut self.latest, configured.to_vec()));
    }

    /// Marks the listed peers, and forgets the earlier addresses of all other hosts.
    pub(super) fn mark(&mut self, peers: &mut [SavedPeer]) {
        let earlier = std::mem::take(&mut self.earlier);
        for peer in peers {
            if earlier.contains(&peer.address) || self.latest.contains(&peer.address) {
                peer.listed = true;
                self.earlier.insert(peer.address);
            }
        }
    }
}
