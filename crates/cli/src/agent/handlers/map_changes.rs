//! The changes of a shared map, for `GET /v1/map-changes`. Values and snapshots come from the store.

use std::collections::VecDeque;

use futures_util::FutureExt;
use headcount::internal::MapInternals;
use headcount::store::{Key, SharedMap};
use tokio::sync::watch;
use tokio::task::yield_now;

use super::feed::{CHANGES_KEPT, Changes, EventId, Source};
use super::key_feeds::{KeyId, Recorder, Subscribers, change_event, snapshot_event};
use super::pieces::Pieces;
use crate::api::state::KeyValue;

/// A snapshot reads this many entries at a time.
const PAGE_ENTRIES: usize = 256;

/// Readers get their turn after this many changes, so that a burst does not overtake them.
const CHANGES_PER_TURN: usize = CHANGES_KEPT / 8;

/// With more changes than this in the queue, the recorder no longer waits for readers.
const QUEUED_MAX: usize = 65_536;

/// Follows all keys of a map.
pub(super) fn record(map: &SharedMap) -> Recorder {
    let (mut batches, subscribers) = (map.changed_keys(), Subscribers::default());
    let feeds = subscribers.clone();
    let task = tokio::spawn(async move {
        let mut queue: VecDeque<KeyId> = VecDeque::new();
        loop {
            // The store forgets dropped keys soon, so they are read at every turn.
            let batch = match queue.is_empty() {
                true => Some(batches.next().await),
                false => batches.next().now_or_never(),
            };
            match batch {
                Some(Some(Some(keys))) => queue.extend(keys.into_iter().map(|key| (None, key))),
                Some(Some(None)) => feeds.publish_gap(),
                Some(None) => return,
                None => {}
            }

            let due = queue.len().saturating_sub(QUEUED_MAX).max(CHANGES_PER_TURN);
            feeds.publish(&Vec::from_iter(queue.drain(..due.min(queue.len()))));
            if !queue.is_empty() {
                yield_now().await;
            }
        }
    });
    Recorder { subscribers, member_keys: Default::default(), task: task.abort_handle() }
}

pub(super) struct FollowedMap {
    pub(super) map: SharedMap,
    pub(super) prefix: String,
    pub(super) subscribers: Subscribers,
}

impl Source for FollowedMap {
    type Change = KeyId;

    fn record(&self, feed: watch::Sender<Changes<KeyId>>) {
        self.subscribers.add(&self.prefix, feed);
    }

    /// An entry may be newer than the event's id. Its change then follows as well.
    fn snapshot(&self, event: EventId, _: u64) -> Pieces {
        let (map, prefix) = (self.map.clone(), self.prefix.clone());
        let mut after: Option<Key> = None;
        let pages = std::iter::from_fn(move || {
            let page = map.page(&prefix, after.as_deref(), PAGE_ENTRIES);
            after = Some(page.last()?.0.clone());
            Some(page)
        });
        snapshot_event(event, pages.flatten().map(|(key, value)| KeyValue::new(None, &key, &value)))
    }

    fn change(&self, event: EventId, changed: &KeyId) -> Pieces {
        change_event(event, changed, self.map.get(&changed.1).as_deref())
    }
}

#[cfg(test)]
mod tests {
    use headcount::testing::Cluster;

    use super::*;

    /// The bytes that a list and a watch of ten keys allocate, in a map with this many entries.
    async fn allocated_bytes(entries: usize) -> u64 {
        let cluster = Cluster::start(1).await;
        let map = cluster.node("n0").store().map("m", None);
        (0..entries).for_each(|number| map.put(format!("k{number:06}"), "x").unwrap());
        let (prefix, subscribers) = ("k00000".to_owned(), Subscribers::default());
        let source = FollowedMap { map, prefix, subscribers };
        let (recorder, changes) = watch::channel(Changes::default());
        let measured = allocation_counter::measure(|| {
            assert_eq!(source.map.prefix(&source.prefix).len(), 10);
            record(&source.map);
            source.record(recorder);
            let snapshot = Vec::from_iter(source.snapshot(changes.borrow().event(0), 0)).concat();
            assert!(snapshot.ends_with(b"{\"key\":\"k000009\",\"value\":\"x\"}]}\n\n"));
        });
        measured.bytes_total
    }

    #[tokio::test(start_paused = true)]
    async fn ten_keys_cost_the_same_in_a_small_and_in_a_large_map() {
        let (small, large) = (allocated_bytes(100).await, allocated_bytes(10_000).await);
        assert!(large <= 2 * small, "{small} B, {large} B");
    }
}
