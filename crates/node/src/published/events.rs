use std::fmt;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, Waker, ready};

use futures_core::Stream;
use headcount_swim::{Event, Members};
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;
use tokio::task::coop::unconstrained;
use tokio::time::Instant;

use crate::published::{Shared, SharedEvent, StampedEvent};

/// A stream of cluster events. It starts with [`Event::Snapshot`].
///
/// A slow reader does not slow the protocol. When the reader's buffer is full (1,024 events by
/// default), the oldest events are dropped and the stream yields [`Event::Gap`].
///
/// A change is visible in [`crate::Node::members`] before its event arrives. The first few events
/// after a snapshot may report changes that are already in the snapshot.
///
/// # Keeping a member list
/// Replace the list at `Snapshot` and `Gap`. Store the [`Event::member`] of each event that has
/// one, and drop a member at `Forgotten` and `Removed`. A member's first event may be `Recovered`
/// or `Restarted` instead of `Joined`, if it failed before this node started.
///
/// # Conditions
/// Most events mark the beginning or the end of a condition:
///
/// | condition | begins with | ends with |
/// |---|---|---|
/// | a member may be dead | `Suspected` | `Refuted` |
/// | a member is declared dead | `Failed` | `Recovered`, or `Restarted` if it is a new process |
/// | a member is back, and owns keys, but is not serving yet | `Recovered` or `Restarted`, with `recovering_until()` | `RecoveryEnded` |
/// | this node cannot reach a live member | `Unreachable` | `Reachable` |
/// | a member is degraded | `Degrading` | `Steady` |
/// | only TCP reaches a member | `DatagramsLost` | `DatagramsPass` |
/// | several members were lost together | `CutOff` | `Healed` |
/// | this node receives nothing from any peer | `Isolated` | `Reconnected`, and `Healed` when all members are back |
/// | this node is in [doubt](crate::Node::doubt) | `DoubtChanged` | `DoubtChanged` |
/// | another process took this node's name, or the node was evicted | `Displaced`, `Evicted` | `Returned` |
/// | peers have a different view | `Diverged` | `Agreed`, unless no peer is left |
///
/// **`Failed`, `Left` and `Restarted` end all earlier conditions of their member, without a further
/// event.** For example, no `Reachable` follows if an unreachable member fails and recovers. So
/// read the state from the member in its latest event.
///
/// `Updated` reports new attributes of a live member, even if `Suspected` or `Refuted` is reported
/// at the same time. `Left` can follow `Failed`.
///
/// A dead member leaves [`Members`] with `Forgotten`, or earlier with `Removed` if `missing_ttl` is
/// shorter than the lifetime of its tombstone. A `View` also lists the members that only count as
/// missing. `Missing` adds such a member, and `Removed` names each member that a `View` no longer
/// lists.
pub struct Events {
    shared: Arc<Shared>,
    started: bool,
    /// Receives the next event. The mutex is never locked. It only makes this type `Sync`.
    next: Mutex<Receiving>,
}

type Received = (Receiver<SharedEvent>, Result<SharedEvent, RecvError>);

type Receiving = Pin<Box<dyn Future<Output = Received> + Send>>;

async fn receive(mut receiver: Receiver<SharedEvent>) -> Received {
    let received = receiver.recv().await;
    (receiver, received)
}

impl Events {
    pub(crate) fn new(receiver: Receiver<SharedEvent>, shared: Arc<Shared>) -> Events {
        Events { shared, started: false, next: Mutex::new(Box::pin(receive(receiver))) }
    }

    /// The current snapshot of the members.
    pub(crate) fn members(&self) -> Members {
        self.shared.members()
    }

    /// The next event; `None` once the node has stopped. Cancel safe.
    pub async fn next(&mut self) -> Option<Event> {
        std::future::poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }

    /// The next event, if one is available now.
    pub fn try_next(&mut self) -> Option<Event> {
        // Otherwise tokio would make the task yield after 128 events, which would look like the end
        // of them.
        let next = pin!(unconstrained(self.next()));
        match next.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(event) => event,
            Poll::Pending => None,
        }
    }

    /// For `headcount-tower`: polls for the next event, with the time at which the node published
    /// it. A `Snapshot` or a `Gap` has the present time.
    pub(crate) fn poll_next_stamped(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<(Event, Instant)>> {
        if !std::mem::replace(&mut self.started, true) {
            return Poll::Ready(Some((Event::Snapshot(self.shared.members()), Instant::now())));
        }
        let next = self.next.get_mut().unwrap_or_else(PoisonError::into_inner);
        let (mut receiver, received) = ready!(next.as_mut().poll(context));
        let stamped = match received {
            Ok(shared) => {
                let StampedEvent { event, published_at } = Arc::unwrap_or_clone(shared);
                Some((event, published_at))
            }
            Err(RecvError::Lagged(missed)) => {
                // The snapshot already includes the events still in the buffer, so they are skipped
                // too.
                let missed = missed + receiver.len() as u64;
                receiver = receiver.resubscribe();
                Some((Event::Gap { missed, members: self.shared.members() }, Instant::now()))
            }
            Err(RecvError::Closed) => None,
        };
        *next = Box::pin(receive(receiver));
        Poll::Ready(stamped)
    }
}

impl Stream for Events {
    type Item = Event;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Event>> {
        let stamped = ready!(self.get_mut().poll_next_stamped(context));
        Poll::Ready(stamped.map(|(event, _)| event))
    }
}

impl fmt::Debug for Events {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Events").field("started", &self.started).finish_non_exhaustive()
    }
}
