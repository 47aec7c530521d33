//! The end of a node: its graceful leave, and its shutdown.

use std::time::Duration;

use headcount_state::Serving;
use headcount_swim::Member;
use tokio::time::{Instant, timeout, timeout_at};
use tracing::Instrument;

use crate::base::task::BoxedCall;
use crate::handle::{Inner, Node};
use crate::published::command::Command;
#[cfg(doc)]
use crate::store::Store;
use crate::store::{FLUSH_TIME_MAX, Flushed, Holder};

/// Upper bound of a shutdown, even if the driver hangs.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// After a long hand-over, peers get this long to confirm the keys.
const KEYS_TIME: Duration = Duration::from_millis(500);

/// The outcome of [`Node::leave`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Leave {
    /// Number of peers that acknowledged the leave. These peers gossip it to the rest of the
    /// cluster.
    pub acknowledged: usize,
    /// Whether enough peers acknowledged the leave: 8 peers, or all peers in a smaller cluster.
    /// Also true if this node was the only member. False if the deadline passed first or the node
    /// has stopped.
    pub complete: bool,
    /// Whether the peers have received all of this node's writes: all of them its keys and
    /// [messages](Store::publish), and at least one the entries of [shared maps](Store::map). Also
    /// true if there are no live peers.
    ///
    /// If false, some writes may be lost. The possible causes: a peer did not confirm the writes in
    /// time, this node was no longer a member, the application wrote more data while the node was
    /// leaving, or all peers left together with a node that does not
    /// [save its maps](crate::Builder::save_maps).
    pub writes_delivered: bool,
}

impl Node {
    /// Leaves the cluster gracefully, so that peers mark this node as `left` instead of `failed`.
    /// Returns by the deadline. The node keeps answering its peers until it is shut down. Call
    /// this method within a tokio runtime. It takes four steps:
    ///
    /// 1. It waits for running [service handlers](Node::serve) to finish, for at most a quarter of
    ///    the deadline.
    /// 2. It delivers pending writes to its peers: keys of the key-value store,
    ///    [messages](Store::publish), and entries of [shared maps](Store::map). It also waits
    ///    for a peer to confirm the last [`Node::evict`] or similar change. This step takes at most
    ///    half the deadline.
    /// 3. It announces the departure, and waits until enough peers have acknowledged. If all peers
    ///    are dead, but not yet declared failed, this step lasts until the deadline.
    /// 4. It waits until all handlers have finished and 250 ms have passed without a new service
    ///    call. A node that has never received a call skips this step.
    ///
    /// Steps 1 and 4 each wait no longer than the timeout of a service call. Step 2 spends at most
    /// one protocol period on keys, and does not wait for suspect or unreachable peers.
    ///
    /// Pass four times your slowest handler's time, or that handler's writes may be lost. The
    /// method does not wait for the calls that your own tasks make.
    ///
    /// Step 2 takes at most 30 s. It sends messages to all live members, and writes to shared maps
    /// to eight members, which pass them on. Peers must confirm the keys of the last three protocol
    /// periods. Older keys are normally assumed to have arrived by gossip; call [`Store::spread`]
    /// first to have every peer confirm them. The node logs a warning if keys or messages may be
    /// lost, or if neither a remaining peer nor its file has the shared maps.
    pub async fn leave(&self, deadline: Duration) -> Leave {
        self.leave_boxed(deadline, false).await
    }

    /// As [`Node::leave`], but takes half the deadline and 30 s more if that is needed to get the
    /// shared maps to a peer.
    pub(crate) async fn leave_keeping_maps(&self, deadline: Duration) -> Leave {
        self.leave_boxed(deadline, true).await
    }

    fn leave_boxed(&self, deadline: Duration, keeps_maps: bool) -> BoxedCall<'_, Leave> {
        Box::pin(self.flush_and_leave(deadline, keeps_maps).instrument(self.span().clone()))
    }

    async fn flush_and_leave(&self, deadline: Duration, keeps_maps: bool) -> Leave {
        let Inner { shared, store, requester, .. } = &*self.inner;
        if keeps_maps && store.has_entries() && !shared.knows_other_host() {
            // A seed may have restarted a moment ago.
            let seeds = self.execute(Command::Seeds).await.unwrap_or_default();
            let _ = self.join(seeds, deadline / 2).await;
        }
        let mut start = Instant::now();
        let handler_time = requester.handler_time();
        let members = self.members();
        let had_peers = shared.knows_other_host();

        // Before the flush, because peers ignore what a handler writes after the departure.
        let _ = timeout(handler_time.min(deadline / 4), self.requester().calls.running.finished())
            .await;
        let writes = store.last_writes();
        let calls = keeps_maps.then(|| store.call_nearest_peers());
        let (mut flushed, mut is_saved, _) = tokio::join!(
            store.flush(deadline / 2),
            store.save_within(deadline / 2),
            self.share_change(deadline / 2)
        );

        if let Some(mut calls) = calls.filter(|_| flushed.maps != Holder::Staying) {
            let began = Instant::now();
            let answered = std::iter::from_fn(|| calls.try_join_next()).flatten().flatten();
            flushed = self.hand_over_slowly(answered.collect(), flushed).await;
            if flushed.maps != Holder::Staying && !is_saved {
                is_saved = store.save_within(FLUSH_TIME_MAX.saturating_sub(began.elapsed())).await;
            }
            start += began.elapsed();
        }

        let time_left = || deadline.saturating_sub(start.elapsed());
        let announce = self.execute(|reply| Command::Leave(members, reply));
        let (acknowledged, complete) = match timeout(time_left(), announce).await {
            Ok(Ok(acknowledged)) => (acknowledged, true),
            _ => (shared.read().departed_acks, false),
        };
        let _ =
            timeout(handler_time.min(time_left()), self.requester().calls.running.quiet()).await;

        flushed.keys &= store.last_writes().keys == writes.keys;
        if store.last_writes().maps != writes.maps {
            flushed.maps = Holder::None;
        }
        let writes_delivered = self.report_losses(flushed, is_saved, had_peers);
        Leave { acknowledged, complete, writes_delivered }
    }

    /// Goes on with a flush that has run out of time, if any of its peers has answered.
    async fn hand_over_slowly(&self, peers: Vec<Member>, flushed: Flushed) -> Flushed {
        let store = self.store();
        if peers.is_empty() {
            return flushed;
        }
        tracing::info!("this node hands its shared maps to a peer, for up to {FLUSH_TIME_MAX:?}");
        let end = Instant::now() + FLUSH_TIME_MAX;
        // Fails only if this node is no member any more.
        let _ = self.set_serving(Serving::Draining).await;
        let is_held = timeout_at(end, store.hand_over_to_one(peers)).await.unwrap_or(false);
        let maps = if is_held { Holder::Staying } else { flushed.maps };
        // The transfers may have held up the confirmations.
        let time = KEYS_TIME.min(end.saturating_duration_since(Instant::now()));
        Flushed { keys: flushed.keys || store.flush_keys_and_messages(time).await, maps }
    }

    /// Warns of all that may be lost. Returns [`Leave::writes_delivered`].
    fn report_losses(&self, flushed: Flushed, is_saved: bool, had_peers: bool) -> bool {
        // Not a `Problem`: the node is about to stop.
        let warn = |text: &str| tracing::event!(tracing::Level::WARN, "{text}");
        if !flushed.keys {
            warn(
                "not all peers have confirmed this node's last keys and messages, so some may be lost; stop \
                 writing before the leave, and allow more time for it",
            );
        }

        let loses_maps = self.store().has_entries() && !is_saved;
        if self.inner.shared.knows_other_host() {
            let is_held = match flushed.maps {
                Holder::None => false,
                Holder::Leaving => !loses_maps,
                Holder::Staying => true,
            };
            if !is_held && !is_saved {
                warn(
                    "no peer that stays has confirmed all entries of the shared maps, so some may be lost; stop writing \
                     before the leave, wait until restarted members have caught up, and let this node save its maps",
                );
            }
            return flushed.keys && is_held;
        }
        if loses_maps {
            warn(
                "no other member is live, and this node has not saved the shared maps, so they may be lost; \
                 give each member a state file, on a disk that has room",
            );
        }
        flushed.keys && !(loses_maps && had_peers)
    }

    /// Waits until the node has stopped for any reason and its port is free. Cancel safe.
    pub async fn stopped(&self) {
        self.inner.shared.stopped().await;
    }

    /// Stops the node, frees its port, and writes its state, maps and history files. Takes at most 5
    /// seconds. Call [`Node::leave`] first, or peers will declare this node failed. Call this
    /// method within a tokio runtime.
    pub async fn shutdown(&self) {
        self.shutdown_boxed().await
    }

    fn shutdown_boxed(&self) -> BoxedCall<'_, ()> {
        Box::pin(async move {
            let stopped = async {
                // Fails only if the driver has already ended.
                let _ = self.command(Command::Shutdown).await;
                self.inner.shared.stopped().await;
                let mut written = self.inner.written.clone();
                while written.changed().await.is_ok() {}
            };
            if timeout(SHUTDOWN_TIMEOUT, stopped).await.is_err() {
                self.inner.driver.abort();
            }
        })
    }
}
