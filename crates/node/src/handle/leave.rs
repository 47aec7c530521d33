//! The graceful leave of a node.

use std::any::Any;
use std::mem::DropGuard;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use headcount_state::{MemberId, Serving};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tracing::Instrument;

use crate::base::task::BoxedCall;
use crate::handle::{Inner, Node};
use crate::published::command::Command;
use crate::store::{Flushed, Holder, Store};

/// How long a leave waits for silent peers. Half of it is for the writes, and the rest for the
/// announcement.
const PATIENCE: Duration = Duration::from_secs(3);

/// The announcement and the wait for late calls each get this long, as far as the deadline allows.
const STEP_TIME_MIN: Duration = Duration::from_millis(500);

/// How often a joining node looks whether it has met a host.
const JOIN_LOOK_INTERVAL: Duration = Duration::from_millis(5);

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
    /// Whether this node's writes are safe: all live peers have its keys and
    /// [messages](Store::publish), and at least one has the entries of [shared maps](Store::map). On
    /// the only host, those must be [in its file](crate::Builder::save_maps).
    ///
    /// If false, the node has logged a warning with the cause: a peer did not confirm the writes in
    /// time or has refused an entry, this node was no member or [in doubt](Node::doubt) without a
    /// peer, the application wrote keys during the leave, or nobody stays or saves the maps.
    pub writes_delivered: bool,
    /// Whether all values of [named maps](crate::ownership::OwnershipChanges::into_named_map) have reached
    /// their new owners since this node last served. If false, the node has logged a warning.
    pub values_moved: bool,
}

/// The owned maps and job runners of a node.
pub(crate) trait HoldsKeys: Any + std::fmt::Debug + Send + Sync {
    fn has_had_holdings(&self) -> bool;

    /// Waits for the jobs and the unnamed maps, whose last writes the leave must deliver.
    fn end_work(&self, time: Duration) -> BoxedCall<'_, ()>;

    /// Waits until the next owners have the values of the named maps, and for up to `writes_time` until they
    /// have this node's writes. Returns whether all values have moved.
    fn hand_over(
        self: Arc<Self>,
        writes_time: Duration,
        time: Duration,
    ) -> BoxedCall<'static, bool>;
}

/// Where a leave has brought the node's writes.
struct Outcome {
    flushed: Flushed,
    is_saved: bool,
    /// The node was in doubt, and had published a message or written an entry.
    is_stranded: bool,
}

/// The next peer that answers its call, and stays.
async fn next_answer(calls: &mut JoinSet<Option<MemberId>>) -> Option<MemberId> {
    loop {
        if let Ok(Some(peer)) = calls.join_next().await? {
            return Some(peer);
        }
    }
}

impl Node {
    /// Leaves the cluster gracefully, so that peers mark this node as `left` instead of `failed`.
    /// Returns by the deadline. The node keeps answering its peers until it is shut down. Call
    /// this method within a tokio runtime. It takes these steps:
    ///
    /// 1. A node that has entries or messages, but knows no other host, tries its seeds for up to
    ///    1.5 s. A node with [jobs](crate::ownership::Jobs) or an [owned map](crate::ownership::OwnedMap) then
    ///    stops serving, so its keys move. The jobs get their grace, within a third of the deadline.
    /// 2. It waits for running [service handlers](Node::serve), for at most a quarter of the deadline.
    ///    After a drain, it also waits for 250 ms without a new call. **Then writes to
    ///    [shared maps](Store::map) fail**, also if the leave is cancelled.
    /// 3. It delivers its keys and [messages](Store::publish) to all live members, and the entries of
    ///    shared maps to eight, for up to 1.5 s. It also waits for a peer to confirm the last
    ///    [`Node::evict`] or similar change. Meanwhile, the values of named maps move to their new owners,
    ///    for as long as that takes.
    /// 4. If no peer that stays has all entries by then, it hands them to one that answers. It leaves
    ///    only 0.5 to 1.5 s of the deadline for the next step. A serving node is
    ///    [not serving](Serving::NotServing) from then on. Saved maps that no peer has checked yet are
    ///    handed over after that check.
    /// 5. It announces the departure, and waits until enough peers have acknowledged.
    /// 6. It waits until all handlers have finished and 250 ms have passed without a new service
    ///    call. A node that has never received a call skips this step. Steps 2 and 6 together wait
    ///    about as long as one handler may take, at most.
    ///
    /// A healthy leave takes a few round trips. Silent peers get 3 s in all, or one detection time
    /// more to confirm a message. A peer that has to fetch values of a named map gets up to three detection
    /// times. Otherwise, only a slow peer that answers gets more. So **pass a long deadline**,
    /// such as the 33 s of agents, but a shorter one than your supervisor allows: Docker kills after 10 s.
    /// Pass at least four times your slowest handler's time. The method does not wait for the calls that
    /// your own tasks make.
    ///
    /// Peers must confirm the keys of the last three protocol periods, and get one period for that.
    /// Older keys are normally assumed to have arrived by gossip; call [`Store::spread`] first to have
    /// every peer confirm them.
    pub async fn leave(&self, deadline: Duration) -> Leave {
        self.leave_boxed(deadline).await
    }

    /// The process has been told to stop. The state file keeps the hosts that are live now, although
    /// they may leave before this node does, and operators' writes are refused.
    pub(crate) fn note_stop_signal(&self) {
        self.inner.has_stop_signal.store(true, Ordering::Release);
        let reading = self.inner.shared.read();
        if reading.knows_other_host() {
            self.inner.members_at_stop.get_or_init(|| reading.members.clone());
        }
    }

    pub(crate) fn has_stop_signal(&self) -> bool {
        self.inner.has_stop_signal.load(Ordering::Acquire)
    }

    fn leave_boxed(&self, deadline: Duration) -> BoxedCall<'_, Leave> {
        Box::pin(self.flush_and_leave(deadline).instrument(self.span().clone()))
    }

    async fn flush_and_leave(&self, deadline: Duration) -> Leave {
        let Inner { shared, store, requester, members_at_stop, .. } = &*self.inner;
        let (start, patience) = (Instant::now(), PATIENCE.min(deadline));
        let time_left = || deadline.saturating_sub(start.elapsed());
        let _ = timeout(patience / 2, self.find_host()).await;
        let members = members_at_stop.get().cloned().unwrap_or_else(|| self.members());

        let holders = self.key_holders().get().filter(|holders| holders.has_had_holdings());
        if let Some(holders) = holders {
            let _ = timeout(patience / 3, self.stop_taking_work()).await;
            holders.end_work((deadline / 3).saturating_sub(start.elapsed())).await;
        }

        // Before the flush, because peers ignore what a handler writes after the departure.
        let (calls, handlers_began) = (&requester.calls.running, Instant::now());
        let handlers = async {
            if self.own().is_some_and(|own| own.serving() == Serving::Draining) {
                let _ = timeout(patience / 4, calls.quiet()).await;
            }
            calls.finished().await
        };
        let _ =
            timeout(requester.handler_time().min(deadline / 4).min(time_left()), handlers).await;
        let handlers_took = handlers_began.elapsed();
        store.close_maps();

        let writes = store.last_writes();
        let moving = async {
            let Some(holders) = holders else { return true };
            let time = time_left().saturating_sub(self.announcement_time(time_left()));
            Arc::clone(holders).hand_over(time.min(patience / 2), time).await
        };
        let ((mut outcome, waited), values_moved) =
            tokio::join!(self.deliver_writes(patience, time_left()), moving);
        if !values_moved {
            // Not a `Problem`: the node is about to stop.
            tracing::event!(
                tracing::Level::WARN,
                "not all values of the named maps have reached a new owner, so some are lost; keep another \
                 member serving, and allow more time for the leave"
            );
        }
        let is_in_doubt = shared.doubt().is_some();

        let announcing = Instant::now();
        let patience_left = || patience.saturating_sub(waited + announcing.elapsed());
        let announce = self.execute(|reply| Command::Leave(members, reply));
        let (acknowledged, complete) =
            match timeout(patience_left().min(time_left()), announce).await {
                Ok(Ok(acknowledged)) => (acknowledged, true),
                _ => (shared.read().departed_acks, false),
            };
        let time =
            patience_left().saturating_sub(handlers_took).max(STEP_TIME_MIN).min(time_left());
        let _ = timeout(requester.handler_time().min(time), calls.quiet()).await;
        // A handler from before the leave has its full time, but later calls cannot extend that.
        let time = requester.handler_time().saturating_sub(handlers_began.elapsed());
        let _ = timeout(time.min(time_left()), calls.finished()).await;

        outcome.flushed.keys &= store.last_writes() == writes;
        outcome.is_stranded = is_in_doubt && (writes.message > 0 || writes.maps > 0);
        Leave {
            acknowledged,
            complete,
            writes_delivered: self.report_losses(outcome),
            values_moved,
        }
    }

    /// Waits until this node knows another host, if it has something to hand over and may find one.
    async fn find_host(&self) {
        let Inner { shared, store, .. } = &*self.inner;
        let writes = store.last_writes();
        let has_written = writes.message > 0 || writes.maps > 0;
        if (has_written || store.has_entries()) && !shared.knows_other_host() {
            // A seed may have restarted a moment ago.
            let seeds = self.execute(Command::Seeds).await.unwrap_or_default();
            let _ = self.join(seeds, PATIENCE).await;
        }
        while has_written && shared.read().is_joining() && !shared.knows_other_host() {
            sleep(JOIN_LOOK_INTERVAL).await;
        }
    }

    /// Also returns how much of the `patience` this has used up.
    async fn deliver_writes(&self, patience: Duration, time_left: Duration) -> (Outcome, Duration) {
        let (store, began, began_at) = (self.store(), Instant::now(), self.now());
        let time = (patience / 2).min(time_left / 3 * 2);
        let usable_time = time_left.saturating_sub(self.announcement_time(time_left));
        let may_go_on = usable_time > time && store.is_member();
        let mut calls = if may_go_on { store.call_nearest_peers() } else { JoinSet::new() };
        let (mut flushed, mut is_saved, _) =
            tokio::join!(store.flush(time), self.save_within(time), self.share_change(time));
        let (mut waited, flush_end) = (began.elapsed(), Instant::now());
        let spare_time_left = || usable_time.saturating_sub(began.elapsed());
        let mut messages_since = flush_end;

        if may_go_on && flushed.maps != Holder::Staying {
            let time = patience.saturating_sub(STEP_TIME_MIN + waited);
            let mut answer = timeout(time.min(spare_time_left()), next_answer(&mut calls)).await;
            let silent_for = began.elapsed();
            // A call takes three round trips, so a distant peer has not answered yet.
            if answer.is_err() && store.has_heard_host_since(began_at) {
                answer = timeout(spare_time_left(), next_answer(&mut calls)).await;
            }
            match answer {
                Ok(Some(peer)) => {
                    flushed = self.hand_over_slowly(peer, calls, flushed, spare_time_left()).await;
                    messages_since = Instant::now();
                }
                _ => waited = silent_for,
            }
        }
        if may_go_on && !flushed.keys {
            // A peer that has died is declared failed meanwhile.
            let time = self.parameters().detection_time.saturating_sub(messages_since.elapsed());
            if store.flush_messages_slowly(time, spare_time_left()).await {
                flushed.keys = store.flush_keys_and_messages(Duration::ZERO).await;
            }
        }
        if flushed.maps != Holder::Staying && !is_saved {
            is_saved = self.save_within(spare_time_left()).await;
        }
        (Outcome { flushed, is_saved, is_stranded: false }, waited)
    }

    /// What the announcement needs of the deadline: two round trips, and more after a long transfer, which
    /// fills the queue of a slow link.
    fn announcement_time(&self, time_left: Duration) -> Duration {
        let reading = self.inner.shared.read();
        let round_trips = reading.samples.contacts.iter().filter_map(|(_, it)| it.round_trip);
        (round_trips.max().unwrap_or_default() * 2)
            .max(time_left / 6)
            .clamp(STEP_TIME_MIN, PATIENCE / 2)
    }

    async fn stop_taking_work(&self) {
        // Not `Draining`, with which `watch` would drop the only backend.
        if self.own().is_some_and(|own| own.serving() == Serving::Serving) {
            // Fails only if this node is no member any more.
            let _ = self.set_serving(Serving::NotServing).await;
        }
    }

    /// False if this node saves no maps.
    async fn save_within(&self, time: Duration) -> bool {
        let Some(saving) = self.store().saving() else { return false };
        saving.save_within(time).await
    }

    /// Goes on with a flush that has run out of time. It tries one peer at a time, because the link
    /// is slow: `first`, and then the others that have answered their `calls`.
    async fn hand_over_slowly(
        &self,
        first: MemberId,
        mut calls: JoinSet<Option<MemberId>>,
        mut flushed: Flushed,
        time: Duration,
    ) -> Flushed {
        let (store, began) = (self.store(), Instant::now());
        tracing::info!("this node hands its shared maps to a peer, for up to {}s", time.as_secs());
        let hand_over = async {
            self.stop_taking_work().await;
            store.await_check().await;
            let answered = std::iter::from_fn(|| calls.try_join_next()).flatten().flatten();
            for peer in std::iter::once(first).chain(answered) {
                flushed.maps = flushed.maps.max(store.hand_over_to_one(peer).await);
                if flushed.maps == Holder::Staying {
                    return;
                }
            }
        };
        // Also if the leave is cancelled.
        let end = DropGuard::new(store, Store::end_hand_over);
        let _ = timeout(time, hand_over).await;
        drop(end);
        // The transfers may have held up the confirmations.
        let time = KEYS_TIME.min(time.saturating_sub(began.elapsed()));
        Flushed { keys: flushed.keys || store.flush_keys_and_messages(time).await, ..flushed }
    }

    /// Warns of all that may be lost. Returns [`Leave::writes_delivered`].
    fn report_losses(&self, Outcome { flushed, is_saved, is_stranded }: Outcome) -> bool {
        let keys = (!flushed.keys).then_some(
            "not all peers have confirmed this node's last keys and messages, so some may be lost; stop \
             writing before the leave, and allow more time for it",
        );
        let is_in_file = is_saved || !self.store().has_entries();
        let maps = match flushed.maps {
            _ if !self.inner.shared.knows_other_host() && is_stranded => Some(
                "this node has no contact with its cluster, so its messages and its writes to shared maps may \
                 be lost; wait until it is ready before you write",
            ),
            _ if !self.inner.shared.knows_other_host() => (!is_in_file).then_some(
                "no other member is live, and this node has not saved the shared maps, so they may be lost; \
                 give each member a state file, on a disk that has room",
            ),
            Holder::Staying => None,
            Holder::Leaving if is_in_file => None,
            Holder::Refusing => Some(
                "the peers have refused entries of the shared maps that are over an hour ahead of their \
                 clocks, so those may be lost; correct the clocks or the timestamps",
            ),
            _ if is_saved => Some(
                "no peer that stays has confirmed all entries of the shared maps, so some may be lost unless \
                 this node starts again with its state file",
            ),
            _ => Some(
                "no peer that stays has confirmed all entries of the shared maps, so some may be lost; allow \
                 more time for the leave, wait until restarted members have caught up, and let this node save \
                 its maps",
            ),
        };
        // Not a `Problem`: the node is about to stop.
        keys.iter().chain(&maps).for_each(|text| tracing::event!(tracing::Level::WARN, "{text}"));
        keys.is_none() && maps.is_none()
    }
}
