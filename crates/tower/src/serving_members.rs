//! The serving members of a node's view, as a stream of changes.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_core::Stream;
use headcount::internal::EventsInternals;
use headcount::member::Contacts;
use headcount::{Events, Member, Node};
use tokio::sync::mpsc;
use tokio::time::{Instant, Sleep, sleep_until};

use crate::damping::Damping;
use crate::filter::{Filter, Zones};
use crate::replica::Replica;
use crate::retry::Failure;
use crate::selection::{MemberChange, Selection};
use crate::services::{Services, WeighedServices};
use crate::weighed::LoadMetric;

/// At most this many events are processed before their changes are returned.
const EVENTS_PER_POLL_MAX: usize = 1_024;

/// Selects the members to use. [`Builder::endpoint`] completes it.
#[derive(Debug)]
#[must_use = "a builder does nothing until it has an endpoint"]
pub struct Builder {
    events: Events,
    contacts: Contacts,
    filter: Filter,
    damping: Damping,
}

impl Builder {
    /// Uses only members with this tag and value. With several calls, members need all of the tags.
    pub fn tag(mut self, key: impl Into<String>, value: impl Into<String>) -> Builder {
        self.filter.tags.push((key.into(), value.into()));
        self
    }

    /// Uses only members of this zone.
    pub fn only_zone(mut self, zone: impl Into<String>) -> Builder {
        self.filter.zones = Zones::Only(zone.into());
        self
    }

    /// Uses only members of this zone while at least `at_least` of them serve (0 counts as 1),
    /// otherwise those of all zones. Members held back by damping do not count.
    pub fn prefer_zone(mut self, zone: impl Into<String>, at_least: usize) -> Builder {
        self.filter.zones = Zones::Prefer { zone: zone.into(), at_least: at_least.max(1) };
        self
    }

    /// Sets how members that come and go repeatedly are damped.
    pub fn damping(mut self, damping: Damping) -> Builder {
        self.damping = damping;
        self
    }

    /// Sets the function that returns a member's endpoint; `None` leaves the member out.
    /// [`crate::address_in_tag`] and [`crate::at_port`] return such functions. A member whose
    /// endpoint changes is removed and inserted again. Other changes of its tags have no effect.
    pub fn endpoint<E: Clone + PartialEq>(
        self,
        endpoint_of: impl Fn(&Member) -> Option<E> + Send + 'static,
    ) -> ServingMembers<E> {
        let endpoint_of = Box::new(endpoint_of);
        let (report, failures) = mpsc::unbounded_channel();
        let selection =
            Selection::new(self.filter, self.damping, endpoint_of, self.contacts, report);
        ServingMembers {
            selection,
            changes: VecDeque::new(),
            events: self.events,
            failures,
            ended: false,
            recheck: None,
        }
    }
}

/// The matching members that serve, as a stream of changes: a [`tower::discover::Discover`] with
/// the member's name as key and a [`Replica`] as service. [`ServingMembers::services`] and
/// [`ServingMembers::weighed`] turn replicas into services.
///
/// It does not keep the node running, and ends when the node stops. It needs no task of its own.
pub struct ServingMembers<E> {
    selection: Selection<E>,
    changes: VecDeque<MemberChange<E>>,
    events: Events,
    failures: mpsc::UnboundedReceiver<Failure>,
    /// The node has stopped.
    ended: bool,
    /// Wakes when a member that is held back may be inserted.
    recheck: Option<Pin<Box<Sleep>>>,
}

impl ServingMembers<()> {
    /// Starts to follow the view of `node`.
    pub fn builder(node: &Node) -> Builder {
        Builder {
            events: node.events(),
            contacts: node.contacts(),
            filter: Filter::default(),
            damping: Damping::default(),
        }
    }
}

impl<E: Clone + PartialEq> ServingMembers<E> {
    /// Makes a service of each replica. Use it without load, or wrap it in one of tower's load
    /// metrics. If its `poll_ready` can fail, wrap it with [`Replica::supervise`].
    pub fn services<S, F>(self, make: F) -> Services<E, F>
    where
        F: FnMut(&Replica<E>) -> S,
    {
        Services::new(self, make)
    }

    /// Makes a service of each replica, with a load computed from latency, pending requests and the
    /// member's reported load.
    pub fn weighed<S, F>(self, metric: LoadMetric, make: F) -> WeighedServices<E, F>
    where
        F: FnMut(&Replica<E>) -> S,
    {
        WeighedServices::new(self, metric, make)
    }

    /// The next change; `None` once the node has stopped. Cancel safe.
    pub async fn next(&mut self) -> Option<MemberChange<E>>
    where
        E: Unpin,
    {
        std::future::poll_fn(|context| self.poll_change(context)).await
    }

    pub(crate) fn poll_change(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<MemberChange<E>>> {
        loop {
            if let Some(change) = self.changes.pop_front() {
                return Poll::Ready(Some(change));
            }
            let mut updated = self.take_events(context);
            while let Poll::Ready(Some(failure)) = self.failures.poll_recv(context) {
                self.selection.add_failure(&failure, Instant::now());
                updated = true;
            }
            if self.recheck.as_mut().is_some_and(|timer| timer.as_mut().poll(context).is_ready()) {
                self.recheck = None;
                updated = true;
            }
            if updated {
                let recheck = self.selection.update(Instant::now(), &mut self.changes);
                self.recheck = recheck.map(|at| Box::pin(sleep_until(at)));
            } else if self.ended {
                return Poll::Ready(None);
            } else {
                return Poll::Pending;
            }
        }
    }

    /// Processes available events. Returns whether there were any.
    fn take_events(&mut self, context: &mut Context<'_>) -> bool {
        for taken in 0..EVENTS_PER_POLL_MAX {
            if self.ended {
                return taken > 0;
            }
            match self.events.poll_next_stamped(context) {
                Poll::Ready(Some((event, at))) => self.selection.add_event(&event, at),
                Poll::Ready(None) => self.ended = true,
                Poll::Pending => return taken > 0,
            }
        }
        true
    }
}

impl<E: Clone + PartialEq + Unpin> Stream for ServingMembers<E> {
    type Item = Result<MemberChange<E>, Infallible>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.get_mut().poll_change(context).map(|change| change.map(Ok))
    }
}

impl<E> fmt::Debug for ServingMembers<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServingMembers")
            .field("selection", &self.selection)
            .field("stopped", &self.ended)
            .finish_non_exhaustive()
    }
}
