//! A bounded wait for the first synchronization, for callers that would take "not yet received" for
//! "absent".
//!
//! [`Store::complete`] takes ten seconds in a new cluster, where no peer can confirm that it has
//! all data. Here it is also enough that the nearest peers have nothing that this node lacks.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::doubt::Doubt;
use crate::store::{LOOK_INTERVAL, Store};
use crate::task::boxed;

const COMPARE_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug, Default)]
pub(super) struct FirstSync {
    /// Compares this node with its peers, once for all callers. After its end, no caller waits any
    /// more.
    comparisons: OnceLock<JoinHandle<()>>,
    has_matched_peers: AtomicBool,
    /// When this node first knew another host.
    first_host: OnceLock<Instant>,
    /// The store counts as complete only because its peers were silent. It catches up when a peer
    /// answers.
    pub(super) is_provisional: AtomicBool,
}

impl Store {
    /// The time limit of [`Store::first_sync`].
    #[doc(hidden)]
    pub const FIRST_SYNC_TIMEOUT: Duration = Duration::from_secs(10);

    /// Whether this node has received the data of its peers since its start, or expects no peer.
    #[doc(hidden)]
    pub fn is_synchronized(&self) -> bool {
        let shared = &self.inner.shared;
        let has_caught_up = {
            let store = self.lock();
            store.has_caught_up() && !self.is_provisional()
        };
        has_caught_up
            || self.inner.first_sync.has_matched_peers.load(Ordering::Acquire)
            || (shared.doubt().is_none() && !shared.knows_other_host())
    }

    pub(super) fn is_provisional(&self) -> bool {
        self.inner.first_sync.is_provisional.load(Ordering::Acquire)
    }

    /// Waits until [`Store::is_synchronized`], for at most ten seconds. A node that has not found
    /// its peers waits only in its first ten seconds. Cancel safe.
    #[doc(hidden)]
    pub async fn first_sync(&self) {
        let waiting = async {
            while !self.is_synchronized() && self.may_synchronize_soon() {
                sleep(LOOK_INTERVAL).await;
            }
        };
        // After the time limit, the caller answers from the local copy.
        let _ = timeout(Store::FIRST_SYNC_TIMEOUT, waiting).await;
    }

    pub(super) fn note_first_host(&self) {
        if self.inner.shared.knows_other_host() {
            self.inner.first_sync.first_host.get_or_init(Instant::now);
        }
    }

    /// Starts the comparisons once the node has peers.
    fn may_synchronize_soon(&self) -> bool {
        let shared = &self.inner.shared;
        if let Some(doubt) = shared.doubt() {
            // A node that has just met a host is alone until that host acknowledges a ping.
            self.note_first_host();
            let met = self
                .inner
                .first_sync
                .first_host
                .get()
                .filter(|_| matches!(doubt, Doubt::Alone { .. }));
            let waited = met.map_or(self.inner.clock.uptime(), Instant::elapsed);
            return shared.is_running() && waited < Store::FIRST_SYNC_TIMEOUT;
        }
        let start = || tokio::spawn(boxed(self.clone().compare_until_synchronized()));
        !self.inner.first_sync.comparisons.get_or_init(start).is_finished()
    }

    /// Nodes that restart together would confirm each other's empty stores, although a slower peer
    /// has the data.
    fn awaits_saved_peer(&self) -> bool {
        let shared = &self.inner.shared;
        self.inner.clock.uptime() < Store::FIRST_SYNC_TIMEOUT
            && shared.presence.load().lacks_saved_peer(&shared.members())
    }

    async fn compare_until_synchronized(self) {
        let comparing = async {
            while self.inner.shared.is_running() && !self.is_synchronized() {
                // Comparisons would take bandwidth from a transfer.
                let is_downloading = self.downloads().progress().is_some();
                if !is_downloading && !self.awaits_saved_peer() && self.has_all_of_peers().await {
                    return self.inner.first_sync.has_matched_peers.store(true, Ordering::Release);
                }
                sleep(COMPARE_INTERVAL).await;
            }
        };
        // A node that stays behind reports the problem `keys_differ`.
        let _ = timeout(Store::FIRST_SYNC_TIMEOUT, comparing).await;
    }
}
