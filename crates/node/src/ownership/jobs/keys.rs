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
use tokio::time::sleep;

use crate::store::{Changes, EntryChange, SharedMap};

/// How often the runner looks whether a store that has no peer to ask has got its data.
const SYNC_INTERVAL: Duration = Duration::from_millis(100);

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
    changes: Changes<EntryChange>,
}

impl MapFeed {
    pub(super) fn new(map: SharedMap) -> MapFeed {
        let store = map.store().clone();
        let synchronized = Box::pin(async move {
            while !store.is_synchronized() {
                // This also starts the comparisons with the peers.
                store.first_sync().await;
                if !store.is_synchronized() {
                    sleep(SYNC_INTERVAL).await;
                }
            }
        });
        MapFeed { synchronized: Some(synchronized), changes: map.watch() }
    }

    /// Between one and `count` changes. Never completes without a feed, or after the node has
    /// stopped. Cancel safe.
    pub(super) async fn next(feed: &mut Option<MapFeed>, count: usize) -> Vec<EntryChange> {
        let Some(MapFeed { synchronized, changes }) = feed else { return pending().await };
        if let Some(wait) = synchronized {
            wait.await;
            *synchronized = None;
        }
        poll_fn(|context| {
            let ready = std::iter::from_fn(|| match Pin::new(&mut *changes).poll_next(context) {
                Poll::Ready(change) => change,
                Poll::Pending => None,
            });
            let batch = Vec::from_iter(ready.take(count));
            if batch.is_empty() { Poll::Pending } else { Poll::Ready(batch) }
        })
        .await
    }
}
