//! The peers that a node expects while it hears none. See [`Doubt::Alone`](crate::Doubt::Alone).
//!
//! The engine's tables cannot serve as this list: a node drops its records after a long isolation, and after a graceful
//! restart, it knows its peers only as seeds.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use headcount_state::{MemberId, Name, Time};
use headcount_swim::Engine;

use crate::state_file::Saved;

#[derive(Debug)]
pub(crate) struct SilentPeers {
    /// `None` while this node hears a peer. The state files of the first release have only addresses.
    expected: Option<BTreeMap<SocketAddr, Option<MemberId>>>,
}

impl SilentPeers {
    /// Expects the peers of the last run, except at this node's own address.
    pub(crate) fn new(saved: &Saved, is_self: impl Fn(SocketAddr) -> bool) -> SilentPeers {
        let unnamed = saved.peers.iter().map(|address| (*address, None));
        let named = saved.named_peers().map(|(name, address, _)| (address, Some(name.id())));
        let mut expected = BTreeMap::new();
        for (address, id) in unnamed.chain(named).filter(|(address, _)| !is_self(*address)) {
            expected.insert(address, id);
        }
        SilentPeers { expected: Some(expected) }
    }

    pub(crate) fn len(&self) -> usize {
        self.expected.as_ref().map_or(0, BTreeMap::len)
    }

    /// Follows the engine. Passes over the peers only when a silence begins, or if `may_have_changed`.
    pub(super) fn update(&mut self, engine: &Engine, now: Time, may_have_changed: bool) {
        if engine.hears_other_host(now) {
            self.expected = None;
            return;
        }
        if self.expected.is_some() && !may_have_changed {
            return;
        }
        let expected = self.expected.get_or_insert_with(|| {
            let hosts = engine.hosts_of_last_contact().into_iter();
            hosts.map(|(id, address)| (address, Some(id))).collect()
        });
        let is_gone = engine.gone_members();
        expected.retain(|_, id| !id.is_some_and(&is_gone));
    }

    /// No peer listens at this address.
    pub(super) fn refused(&mut self, address: SocketAddr) {
        if let Some(expected) = &mut self.expected {
            expected.remove(&address);
        }
    }

    /// An operator has forgotten these members.
    pub(super) fn forget(&mut self, names: &[Name]) {
        if let Some(expected) = &mut self.expected {
            expected.retain(|_, id| names.iter().all(|name| Some(name.id()) != *id));
        }
    }
}
