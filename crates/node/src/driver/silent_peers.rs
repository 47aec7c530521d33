//! The peers that a node expects while it hears none. See [`Doubt::Alone`](crate::Doubt::Alone).
//!
//! The engine's tables cannot serve as this list: a node drops its records after a long isolation, and after a graceful
//! restart, it knows its peers only as seeds.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use headcount_state::{Name, Time};
use headcount_swim::Engine;

use crate::state_file::Saved;

#[derive(Debug)]
pub(crate) struct SilentPeers {
    /// `None` while this node hears a peer. The state files of the first release have only addresses.
    expected: Option<BTreeMap<SocketAddr, Option<Name>>>,
    /// The peers that this node has stopped expecting during the current silence.
    gone: BTreeSet<Name>,
}

impl SilentPeers {
    /// Expects the peers of the last run, except at this node's own address.
    pub(crate) fn new(saved: &Saved, is_self: impl Fn(SocketAddr) -> bool) -> SilentPeers {
        let unnamed = saved.peers.iter().map(|address| (*address, None));
        let named = saved.named_peers().map(|(name, address, _)| (address, Some(name)));
        let mut expected = BTreeMap::new();
        for (address, name) in unnamed.chain(named).filter(|(address, _)| !is_self(*address)) {
            expected.insert(address, name);
        }
        SilentPeers { expected: Some(expected), gone: BTreeSet::new() }
    }

    pub(crate) fn len(&self) -> usize {
        self.expected.as_ref().map_or(0, BTreeMap::len)
    }

    pub(crate) fn addresses(&self) -> impl Iterator<Item = SocketAddr> {
        self.expected.iter().flat_map(BTreeMap::keys).copied()
    }

    /// Follows the engine. Passes over the peers only when a silence begins, or if `may_have_changed`.
    pub(super) fn update(&mut self, engine: &Engine, now: Time, may_have_changed: bool) {
        if engine.hears_other_host(now) {
            self.expected = None;
            self.gone.clear();
            return;
        }
        if self.expected.is_some() && !may_have_changed {
            return;
        }
        self.expected.get_or_insert_with(|| {
            let hosts = engine.hosts_of_last_contact().into_iter();
            hosts.map(|(name, address)| (address, Some(name))).collect()
        });
        let is_gone = engine.gone_members();
        self.remove(|_, name| name.is_some_and(|name| is_gone(name.id())));
    }

    /// No peer listens at this address.
    pub(super) fn refused(&mut self, refusing: SocketAddr) {
        self.remove(|address, _| address == refusing);
    }

    /// An operator has forgotten these members.
    pub(super) fn forget(&mut self, names: &[Name]) {
        self.remove(|_, name| name.is_some_and(|name| names.contains(name)));
    }

    pub(super) fn gone(&self) -> &BTreeSet<Name> {
        &self.gone
    }

    fn remove(&mut self, is_gone: impl Fn(SocketAddr, Option<&Name>) -> bool) {
        let Some(expected) = &mut self.expected else { return };
        expected.retain(|address, name| {
            let is_gone = is_gone(*address, name.as_ref());
            self.gone.extend(name.take_if(|_| is_gone));
            !is_gone
        });
    }
}
