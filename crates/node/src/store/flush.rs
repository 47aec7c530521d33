//! Delivers the last messages, and the entries of shared maps that only this node holds, before this node leaves.

use std::sync::atomic::Ordering;
use std::time::Duration;

use headcount_store::HandOver;
use headcount_swim::Member;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::store::{ASK_INTERVAL, Store};

/// A flush takes this long at most, whatever the deadline of the leave.
const FLUSH_TIME_MAX: Duration = Duration::from_secs(30);

/// How often members are asked to confirm the last message. It is short, because the leave waits for them.
const CONFIRM_INTERVAL: Duration = Duration::from_millis(20);

/// This node's own writes are handed over to this many peers, which pass them on to the others.
const PEERS: usize = 8;

/// The other entries are offered to this many peers at once. It is enough that one has them all.
const HOLDERS_ASKED: usize = 3;

impl Store {
    /// Changes with each message of this node, and with each of its writes to a shared map.
    pub(crate) fn last_writes(&self) -> (u64, u64) {
        (self.lock().message_revision(), self.inner.map_writes.load(Ordering::Relaxed))
    }

    /// Waits until all live members have this node's messages, enough of them have its writes to shared maps,
    /// and one has all other entries.
    /// Messages must reach each member now, because nobody passes on the keys of a member that has left. Returns
    /// false if some may lack them.
    pub(crate) async fn flush(&self, time: Duration) -> bool {
        let (own, revision) = {
            let store = self.lock();
            (store.owner().member, store.message_revision())
        };
        let shared = &self.inner.shared;
        // Peers ignore a node that has left already, or was evicted.
        if !shared.is_running() || shared.directory.get(&own).is_none_or(|own| !own.is_live()) {
            return self.last_writes() == (0, 0);
        }
        let messages = self.until_confirmed(revision, CONFIRM_INTERVAL);
        let (own, others) = {
            let store = self.lock();
            (HandOver::new(&store), HandOver::of_others(&store))
        };
        if self.nearest_peers().is_empty() && self.lock().maps().next().is_some() {
            // Not a `Problem`: the node is about to stop.
            tracing::event!(
                tracing::Level::WARN,
                "no other member is live, so the shared maps may be lost when this node stops"
            );
        }
        let own = self.hand_over_entries(own, PEERS, PEERS);
        let others = self.hand_over_entries(others, HOLDERS_ASKED, 1);
        let all = async { tokio::join!(messages, own, others) };
        timeout(time.min(FLUSH_TIME_MAX), all).await.is_ok() && shared.is_running()
    }

    /// The live peers, in an order that differs between members, so that those that leave together choose different ones.
    pub(super) fn nearest_peers(&self) -> Vec<Member> {
        let own = self.lock().owner().member.as_u64();
        let (mut peers, members) = (self.live_peers(), self.inner.shared.members());
        // A session ends with its agent, so it holds no independent copy.
        peers.retain(|peer| !members.is_session(peer));
        peers.sort_by_key(|peer| (peer.is_unreachable(), peer.id().as_u64().wrapping_sub(own)));
        peers
    }

    /// Gives entries to `asked` peers at once, until `needed` peers have them, or all that stay.
    async fn hand_over_entries(&self, hand_over: Option<HandOver>, asked: usize, needed: usize) {
        let Some(hand_over) = hand_over else { return };
        let (mut transfers, mut done) = (JoinSet::new(), 0);
        let mut peers = self.nearest_peers().into_iter();
        while done < needed {
            for peer in peers.by_ref().take(asked - done - transfers.len()) {
                transfers.spawn(self.clone().hand_over_to(peer, hand_over.clone()));
            }
            let Some(result) = transfers.join_next().await else { return };
            done += usize::from(result.unwrap_or(false));
        }
    }

    /// Returns whether the peer has all entries. False if it has died or left first.
    async fn hand_over_to(self, peer: Member, mut hand_over: HandOver) -> bool {
        let shared = &self.inner.shared;
        let (mut next, mut has_compared) = (Some(self.lock().comparison()), false);
        while let Some(request) = next.clone() {
            let member = shared.member(peer.name().as_str());
            if !shared.is_running() || member.is_none_or(|member| !member.is_live()) {
                return false;
            }
            match self.ask(peer.id(), request).await {
                Some(reply) if !std::mem::replace(&mut has_compared, true) => {
                    let mut store = self.lock();
                    hand_over.skip_equal(&mut store, &reply);
                    next = hand_over.next_request(&store, None);
                }
                Some(reply) => next = hand_over.next_request(&self.lock(), Some(&reply)),
                None => sleep(ASK_INTERVAL).await,
            }
        }
        true
    }
}
