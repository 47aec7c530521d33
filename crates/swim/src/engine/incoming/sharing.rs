//! Gets an operator's `evict`, `unban`, `forget` or `set` to another host at once, and learns that
//! the host has it.
//!
//! # Rules
//! - While no host is known to have the change, a ping without a target has this node's epoch and
//!   its hash of the facts. The recipient fetches the facts if it lacks either.
//!   - Why: This node may not know the latest epoch, so its own need not be the largest.
//! - A host has the change if its hash of the facts is equal, or if it has fetched all differences
//!   since and then shows the epoch of the change.
//!   - Why: The answer to a fetch may be lost, and a larger epoch may be that of another command.

use headcount_state::{MemberId, Time};
use headcount_wire::{Body, Heartbeat};
use rand::RngExt;
use rand::seq::IteratorRandom;

use crate::engine::Engine;
use crate::facts::fetch::{Unshared, nonce_for_hash};
use crate::facts::source::is_incompatible;
use crate::shared::hosts::other_hosts;
use crate::shared::outbox::Outgoing;

/// This many hosts are told of a change at a time.
const HOSTS_TOLD: usize = 3;

impl Engine {
    /// Whether another host has the last `evict`, `unban`, `forget` or `set` of this node. If none
    /// is known to have it, pings a few, so that they fetch it.
    pub fn share_change(&mut self, now: Time) -> bool {
        self.wake(now);
        let Some(Unshared { fetchers, .. }) = &self.facts.fetches.unshared else { return true };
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

    /// Changes whenever this node may have received an operator's change, so that the driver saves
    /// it at once.
    pub fn changes_to_save(&self) -> (u32, u32) {
        (self.epoch(), self.facts.fetches.arrivals)
    }

    /// An operator has changed the facts through this node.
    pub(in crate::engine) fn begin_sharing(&mut self) {
        self.facts.fetches.unshared = Some(Unshared { epoch: self.epoch(), fetchers: Vec::new() });
    }

    /// A peer has been sent all facts that it lacks, in one answer.
    pub(in crate::engine) fn note_fetcher(&mut self, peer: MemberId) {
        if self.is_on_other_host(peer)
            && let Some(Unshared { fetchers, .. }) = &mut self.facts.fetches.unshared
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
        let is_equal = hash == self.facts.hash();
        let mut fetches = false;
        if matches!(body, Body::Ping { target: None, .. }) && heartbeat.epoch > 0 {
            // Gossip may have brought the change already.
            self.facts.fetches.count_arrival();
            fetches = !is_equal || heartbeat.epoch > self.epoch();
        }

        if let Some(Unshared { epoch, fetchers }) = &self.facts.fetches.unshared
            && hash != 0
            && self.is_on_other_host(peer)
        {
            let has_fetched = fetchers.contains(&peer);
            // If the peer has other news, only equal hashes can show that it has this change.
            fetches |= has_fetched && !is_equal && heartbeat.epoch > *epoch;
            if is_equal || has_fetched && heartbeat.epoch == *epoch {
                self.facts.fetches.unshared = None;
            }
        }

        if fetches
            && !is_incompatible(&self.shared.table, peer)
            && let Some(address) = self.shared.table.peer_address(peer)
        {
            self.facts.fetches.begin(&mut self.shared.at(now), peer, address);
        }
    }
}
