//! The peers that must each give a proof while no member is complete: see [`super::catch_up`].

use std::collections::BTreeSet;

use headcount_state::MemberId;

/// The peers that had more data for this member than fit into one reply.
#[derive(Clone, Debug, Default)]
pub(super) struct Suppliers {
    /// The suppliers whose proof is still needed.
    pending: BTreeSet<MemberId>,
    /// These never become pending again, because constant writes could otherwise keep the catch-up
    /// from ending.
    finished: BTreeSet<MemberId>,
}

impl Suppliers {
    pub(super) fn add(&mut self, peer: MemberId) {
        if !self.finished.contains(&peer) {
            self.pending.insert(peer);
        }
    }

    /// Needs no proof from this peer until it is added again.
    pub(super) fn remove(&mut self, peer: MemberId) {
        self.pending.remove(&peer);
    }

    /// Needs no further proof from this peer, if it is a supplier.
    pub(super) fn finish(&mut self, peer: MemberId) {
        if self.pending.remove(&peer) {
            self.finished.insert(peer);
        }
    }

    pub(super) fn pending(&self) -> impl Iterator<Item = MemberId> {
        self.pending.iter().copied()
    }
}
