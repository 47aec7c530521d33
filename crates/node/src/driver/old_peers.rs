//! The peers of the last run. Their addresses serve as seeds until an operator forgets them through this node.
//!
//! A peer that has left stays a seed, because it may return without seeds of its own. Other members cannot tell a
//! forgotten peer from one that has left, so they drop it only from their state files.

use std::net::SocketAddr;

use headcount_state::{Name, Time, Version};
use headcount_swim::Engine;

use crate::shared::Shared;
use crate::state_file::Saved;

/// Each peer's name, address and last known version.
#[derive(Debug)]
pub(crate) struct OldPeers(Vec<(Name, SocketAddr, Option<Version>)>);

impl OldPeers {
    pub(crate) fn new(saved: &Saved, shared: &Shared) -> OldPeers {
        let peers = OldPeers(saved.named_peers().collect());
        peers.publish(shared);
        peers
    }

    /// Forgets the peers with these names, even if only the state file knows them. Returns their addresses, except those
    /// that live members have now.
    pub(super) fn forget(
        &mut self,
        names: &[Name],
        engine: &mut Engine,
        now: Time,
        shared: &Shared,
    ) -> Vec<SocketAddr> {
        let mut addresses = Vec::new();
        for (name, address, version) in self.0.extract_if(.., |(name, ..)| names.contains(name)) {
            engine.forget_remembered(now, name.id(), version);
            if engine.table().live().all(|member| member.attributes.address != address) {
                addresses.push(address);
            }
        }
        self.publish(shared);
        addresses
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn publish(&self, shared: &Shared) {
        let names = Vec::from_iter(self.0.iter().map(|(name, ..)| name.to_string()));
        shared.remembered_peers.store(names.into());
    }
}
