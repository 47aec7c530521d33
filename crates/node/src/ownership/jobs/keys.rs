//! The keys that should have a job on some node: a list, or the entries of a shared map.

use std::collections::BTreeMap;
use std::future::{pending, poll_fn};
use std::ops::Bound;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use futures_core::Stream;
use tokio::time::{sleep, timeout};

use crate::store::{Changes, EntryChange, SharedMap, Store};

/// How often the runner looks whether a store that has no peer to ask has got its data.
const SYNC_INTERVAL: Duration = Duration::from_millis(100);

/// After an outage, jobs wait this long at most for the changes that this node has missed.
const RESYNC_TIME_MAX: Duration = Duration::from_secs(3);

/// The value of a key in a list.
static NO_VALUE: Bytes = Bytes::new();

pub(super) enum Keys {
    /// Sorted, without repetitions.
    List(Arc<Vec<String>>),
    /// As far as the supervisor has read the [`MapFeed`].
    Map(BTreeMap<Arc<str>, Bytes>),
}

impl Keys {
    pub(super) fn value(&self, key: &str) -> Option<&Bytes> {
        match self {
            Keys::List(keys) => {
                keys.binary_search_by(|other| other.as_str().cmp(key)).ok().map(|_| &NO_VALUE)
            }
            Keys::Map(entries) => entries.get(key),
        }
    }

    /// The first `count` keys from this bound on, which is not inclusive.
    pub(super) fn after(&self, from: Bound<Arc<str>>, count: usize) -> Vec<Arc<str>> {
        match self {
            Keys::List(keys) => {
                let start = match from {
                    Bound::Excluded(after) => keys.partition_point(|key| **key <= *after),
                    _ => 0,
                };
                keys[start..].iter().take(count).map(|key| Arc::from(key.as_str())).collect()
            }
            Keys::Map(entries) => {
                let rest = entries.range((from, Bound::Unbounded));
                rest.take(count).map(|(key, _)| Arc::clone(key)).collect()
            }
        }
    }

    /// Returns the key that has changed.
    pub(super) fn apply(&mut self, change: EntryChange) -> Arc<str> {
        let (key, value) = match change {
            EntryChange::Set { key, value } => (key, Some(value)),
            EntryChange::Deleted { key } => (key, None),
        };
        if let Keys::Map(entries) = self {
            match value {
                Some(value) => entries.insert(Arc::clone(&key), value),
                None => entries.remove(&key),
            };
        }
        key
    }
}

/// The changes of a shared map, from when its store has the data of its peers. An earlier copy may
/// have entries that the cluster has deleted, or old values.
pub(super) struct MapFeed {
    /// `None` once the store has its data.
    synchronized: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
    /// Set after an outage, until the store has the changes that it has missed.
    resynchronized: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
    /// Whether the supervisor may still have entries from before an outage.
    is_outdated: bool,
    store: Store,
    changes: Changes<EntryChange>,
}

impl MapFeed {
    pub(super) fn new(map: SharedMap) -> MapFeed {
        let store = map.store().clone();
        let synchronized = Box::pin(async move {
            if !store.sync().synchronized().await {
                std::future::pending().await
            }
        });
        MapFeed {
            synchronized: Some(synchronized),
            resynchronized: None,
            is_outdated: false,
            store: map.store().clone(),
            changes: map.watch(),
        }
    }

    /// This node has lost its keys in an outage, and is in contact with its peers again.
    pub(super) fn resynchronize(&mut self) {
        let store = self.store.clone();
        self.is_outdated = true;
        self.resynchronized = Some(Box::pin(async move {
            let compared = async {
                while store.lacks_entries().await.is_some() {
                    sleep(SYNC_INTERVAL).await;
                }
            };
            // A silent peer must not keep the jobs from running.
            let _ = timeout(RESYNC_TIME_MAX, compared).await;
        }));
    }

    pub(super) fn is_outdated(&self) -> bool {
        self.is_outdated
    }

    /// Up to `count` changes. Also completes without any when the feed stops being outdated.
    /// Never completes without a feed, or after the node has stopped. Cancel safe.
    pub(super) async fn next(feed: &mut Option<MapFeed>, count: usize) -> Vec<EntryChange> {
        let Some(MapFeed { synchronized, resynchronized, is_outdated, changes, .. }) = feed else {
            return pending().await;
        };
        if let Some(wait) = synchronized {
            wait.await;
            *synchronized = None;
        }
        poll_fn(|context| {
            resynchronized.take_if(|wait| wait.as_mut().poll(context).is_ready());
            let ready = std::iter::from_fn(|| match Pin::new(&mut *changes).poll_next(context) {
                Poll::Ready(change) => change,
                Poll::Pending => None,
            });
            let batch = Vec::from_iter(ready.take(count));
            let is_current = batch.len() < count && resynchronized.is_none();
            let has_recovered = is_current && std::mem::take(is_outdated);
            if batch.is_empty() && !has_recovered { Poll::Pending } else { Poll::Ready(batch) }
        })
        .await
    }
}
