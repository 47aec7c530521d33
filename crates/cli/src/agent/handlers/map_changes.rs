//! The changes of a shared map, for `GET /v1/map-changes`. Values and snapshots come from the store.

use headcount::store::{Key, SharedMap};
use tokio::sync::watch;
use tokio::task::yield_now;

use super::feed::{CHANGES_KEPT, Changes, EventId, Source};
use super::key_feeds::{KeyId, change_event, snapshot_event};
use super::pieces::Pieces;
use crate::api::state::KeyValue;

/// A snapshot reads this many entries at a time.
const PAGE_ENTRIES: usize = 256;

/// Readers get their turn after this many changes, so that a burst does not overtake them.
const CHANGES_PER_TURN: usize = CHANGES_KEPT / 8;

pub(super) struct FollowedMap {
    pub(super) map: SharedMap,
    pub(super) prefix: String,
}

impl Source for FollowedMap {
    type Change = KeyId;

    fn record(&self, recorded: watch::Sender<Changes<KeyId>>) {
        let mut batches = self.map.changed_keys(&self.prefix);
        tokio::spawn(async move {
            let recording = async {
                while let Some(batch) = batches.next().await {
                    match batch {
                        Some(keys) => push(&recorded, &keys).await,
                        None => recorded.send_modify(|recorded| recorded.skip(1)),
                    }
                }
            };
            tokio::select! {
                () = recording => {}
                () = recorded.closed() => {}
            }
        });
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

async fn push(recorded: &watch::Sender<Changes<KeyId>>, keys: &[Key]) {
    for keys in keys.chunks(CHANGES_PER_TURN) {
        recorded.send_modify(|all| keys.iter().for_each(|key| all.push((None, key.clone()))));
        yield_now().await;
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
        let source = FollowedMap { map, prefix: "k00000".to_owned() };
        let (recorder, changes) = watch::channel(Changes::default());
        let measured = allocation_counter::measure(|| {
            assert_eq!(source.map.prefix(&source.prefix).len(), 10);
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
