//! Gets an operator's `evict`, `unban`, `forget` or `set` to another host at once, and learns that
//! the host has it.
//!
//! # Rules
//! - While no host is known to have the change, a ping without a target has this node's epoch. Its
//!   recipient fetches the facts if that epoch is larger than its own.
//! - A host has the change if its hash of the facts is equal, or if it has fetched all differences
//!   since and then shows the epoch.
//!   - Why: A simultaneous command raises the epoch too, and the answer to a fetch may be lost.

use headcount_state::{MemberId, Time};
use headcount_wire::{Body, Heartbeat};
use rand::RngExt;
use rand::seq::IteratorRandom;

use crate::engine::Engine;
use crate::facts::fetch::nonce_for_hash;
use crate::shared::hosts::other_hosts;
use crate::shared::outbox::Outgoing;

/// This many hosts are told of a change at a time.
const HOSTS_TOLD: usize = 3;

impl Engine {
    /// Whether another host has the last `evict`, `unban`, `forget` or `set` of this node. If none
    /// is known to have it, pings a few, so that they fetch it.
    pub fn share_change(&mut self, now: Time) -> bool {
        self.wake(now);
        let Some(fetchers) = &self.facts.fetches.unshared else { return true };
        let others = other_hosts(&self.shared.table).filter(|host| !fetchers.contains(host));
        let others = others.sample(&mut self.shared.rng, HOSTS_TOLD);
        // One of the others too, in case the acks of the fetchers are lost.
        let hosts = fetchers.iter().take(HOSTS_TOLD - 1).chain(&others).take(HOSTS_TOLD);
        let cx = &mut self.shared.at(now);
        for &host in hosts {
            if let Some(address) = cx.table.peer_address(host) {
                let ping = Body::Ping { nonce: nonce_for_hash(cx.rng.random()), target: None };
                cx.send(Outgoing::new(address, Some(host), ping));
            }
        }
        false
    }

    /// An operator has changed the facts through this node.
    pub(in crate::engine) fn begin_sharing(&mut self) {
        self.facts.fetches.unshared = Some(Vec::new());
    }

    /// A peer has been sent all facts that it lacks, in one answer.
    pub(in crate::engine) fn note_fetcher(&mut self, peer: MemberId) {
        if self.is_on_other_host(peer)
            && let Some(fetchers) = &mut self.facts.fetches.unshared
        {
            fetchers.retain(|fetcher| *fetcher != peer);
            fetchers.insert(0, peer);
            fetchers.truncate(HOSTS_TOLD);
        }
    }

    /// Whether this message asks its recipient to fetch an operator's change.
    pub(in crate::engine) fn announces_change(&self, body: &Body, to: Option<MemberId>) -> bool {
        matches!(body, Body::Ping { target: None, .. })
            && self.facts.fetches.unshared.is_some()
            && to.is_some_and(|peer| self.shared.table.is_peer(peer))
    }

    /// A live member has sent a datagram with this hash of its facts, or 0.
    pub(in crate::engine) fn follow_change(
        &mut self,
        now: Time,
        heartbeat: &Heartbeat,
        body: &Body,
        hash: u32,
    ) {
        let peer = heartbeat.sender.id;
        if heartbeat.epoch > self.epoch() && matches!(body, Body::Ping { target: None, .. }) {
            self.compare_facts(now, heartbeat, 0);
        }
        if let Some(fetchers) = &self.facts.fetches.unshared
            && heartbeat.epoch >= self.epoch()
            && (fetchers.contains(&peer) || hash != 0 && hash == self.facts.hash())
            && self.is_on_other_host(peer)
        {
            self.facts.fetches.unshared = None;
        }
    }
}
