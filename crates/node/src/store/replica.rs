//! This node's copy of the store, and its way to the peers. All other parts build on it.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use headcount_state::{MemberId, Time};
use headcount_store::{Message, Owner, SavedCopy};
use headcount_swim::Member;
use tokio::sync::Notify;

use crate::base::clock::Clock;
use crate::base::watch;
use crate::published::Shared;
use crate::store::downloads::Downloads;
use crate::store::link::Link;
use crate::transport::meter::Meter;

#[derive(Debug)]
pub(super) struct Replica {
    store: Mutex<headcount_store::Store>,
    downloads: Mutex<Downloads>,
    pub(super) clock: Clock,
    pub(super) shared: Arc<Shared>,
    pub(super) link: Link,
    /// Wakes the task that spreads keys.
    pub(super) work: Notify,
    /// Wakes all readers. True once the node has stopped.
    pub(super) changed: watch::Sender<bool>,
    /// The hash of all keys, for the driver.
    pub(super) hash: AtomicU32,
}

impl Replica {
    pub(super) fn new(
        store: headcount_store::Store,
        clock: Clock,
        shared: Arc<Shared>,
        link: Link,
    ) -> Replica {
        let (store, downloads) = (Mutex::new(store), Mutex::new(Downloads::new()));
        let (work, changed, hash) = Default::default();
        Replica { store, downloads, clock, shared, link, work, changed, hash }
    }

    /// The other live members, sorted by id. They come from the directory, because the store learns
    /// of a member later than the application does.
    pub(super) fn live_peers(&self) -> Vec<Member> {
        let own = self.lock().owner().member;
        let others = self.shared.directory.iter().filter(|it| it.is_live() && it.id() != own);
        let mut peers: Vec<Member> = others.map(|member| Member::clone(&member)).collect();
        peers.sort_by_key(Member::id);
        peers
    }

    /// The live peers, in an order that differs between members, so that those that leave together
    /// choose different ones.
    pub(super) fn nearest_peers(&self) -> Vec<Member> {
        let own = self.lock().owner().member.as_u64();
        let mut peers = self.live_peers();
        let members = self.shared.members();
        // A session ends with its agent, so it holds no independent copy.
        peers.retain(|peer| !members.is_session(peer));
        peers.sort_by_key(|peer| (peer.is_unreachable(), peer.id().as_u64().wrapping_sub(own)));
        peers
    }

    /// Sends a request to a member, and returns its reply.
    pub(super) async fn ask(&self, peer: MemberId, request: Message) -> Option<Message> {
        self.ask_metered(peer, request, Meter::default()).await
    }

    pub(super) async fn ask_metered(
        &self,
        peer: MemberId,
        request: Message,
        meter: Meter,
    ) -> Option<Message> {
        let name = self.shared.directory.get(&peer)?.name().clone();
        self.link.ask(&name, request, meter).await
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, headcount_store::Store> {
        self.store.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn downloads(&self) -> MutexGuard<'_, Downloads> {
        self.downloads.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes the store, and wakes its readers if that had an effect.
    pub(super) fn change<R>(&self, change: impl FnOnce(&mut headcount_store::Store) -> R) -> R {
        let mut store = self.lock();
        let before = store.last_change();
        let result = change(&mut store);
        let changed = store.last_change() != before;
        self.hash.store(store.sum(), Ordering::Relaxed);
        drop(store);
        if changed {
            self.wake_readers();
        }
        result
    }

    /// Changes the store, and lets its task send what follows.
    pub(super) fn change_and_send<R>(
        &self,
        change: impl FnOnce(&mut headcount_store::Store) -> R,
    ) -> R {
        let result = self.change(change);
        self.work.notify_one();
        result
    }

    /// Tells the locked store the Unix time, so that it never gets an older reading after a newer
    /// one. Returns the time.
    pub(super) fn set_time(&self, store: &mut headcount_store::Store) -> Time {
        let now = self.clock.now();
        store.set_unix_time(now, self.shared.unix_ms());
        now
    }

    pub(super) fn wake_readers(&self) {
        self.changed.send_modify(|_| {});
    }

    pub(super) fn saved_copy(&self) -> SavedCopy {
        self.lock().saved_copy()
    }

    pub(super) fn set_saved_copy(&self, saved_copy: SavedCopy) {
        self.change_and_send(|store| store.set_saved_copy(saved_copy));
    }
}

/// The process that a member is now.
pub(super) fn process(member: &Member) -> Owner {
    Owner { member: member.id(), instance: member.life().instance }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::sleep;

    use crate::testing::Cluster;

    #[tokio::test(start_paused = true)]
    async fn entries_are_handed_to_no_session_and_to_an_unreachable_peer_last() {
        let mut cluster = Cluster::new(0);
        // The tag of `c` names no member, so `c` is no session.
        for (name, agent) in [("a", ""), ("b", ""), ("c", "other"), ("own", "a"), ("foreign", "b")]
        {
            cluster
                .add(name, |it| if agent.is_empty() { it } else { it.tag("session", agent) })
                .await;
        }
        cluster.agreement().await;
        let peers = || {
            Vec::from_iter(
                cluster
                    .node("a")
                    .store()
                    .replica
                    .nearest_peers()
                    .iter()
                    .map(|peer| peer.name().to_string()),
            )
        };
        let before = peers();
        assert!(before == ["b", "c"] || before == ["c", "b"], "{before:?}");
        cluster.cut(["a"], [&before[0]]);
        sleep(Duration::from_secs(60)).await;
        assert!(peers().iter().eq(before.iter().rev()));
    }
}
