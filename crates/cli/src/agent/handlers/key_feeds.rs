//! The change feeds of the store. Each prefix has its own, so that other keys never push a reader's
//! changes out of it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use headcount::Name;
use headcount::store::Key;
use tokio::time::{Instant, sleep};

use super::feed::{EventId, Feed};
use super::pieces::Pieces;
use super::state_changes::MemberKeys;
use crate::api::state::{KeyChange, KeyValue};

/// A feed goes on for this time after its last reader, who may want to resume.
const UNREAD_TIME: Duration = Duration::from_secs(30);
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// At most this many feeds have no reader.
const UNREAD_MAX: usize = 64;

/// A key, and the member that wrote it. Keys of shared maps have none.
pub(super) type KeyId = (Option<Name>, Key);

/// The keys of a feed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Selection {
    /// The name and the lifetime of a map. `None` for the keys of members.
    pub(super) map: Option<(String, Option<Duration>)>,
    pub(super) prefix: String,
}

#[derive(Default)]
pub(super) struct KeyFeed {
    pub(super) feed: Feed<KeyId>,
    /// Empty for a map.
    pub(super) member_keys: MemberKeys,
}

/// Each feed has the time when it last had a reader.
type Feeds = BTreeMap<Selection, (Arc<KeyFeed>, Instant)>;

/// Clones share the feeds.
#[derive(Clone, Default)]
pub(super) struct KeyFeeds(Arc<Mutex<Feeds>>);

impl KeyFeeds {
    /// The feed for a new reader.
    pub(super) fn of(&self, selection: Selection) -> Arc<KeyFeed> {
        let mut feeds = self.lock();
        if let Some((feed, last_read)) = feeds.get_mut(&selection) {
            *last_read = Instant::now();
            return Arc::clone(feed);
        }

        let unread = Vec::from_iter(feeds.iter().filter(|(_, (it, _))| !it.feed.has_readers()));
        if unread.len() >= UNREAD_MAX
            && let Some((oldest, _)) = unread.into_iter().min_by_key(|(_, (_, at))| *at)
        {
            let oldest = oldest.clone();
            feeds.remove(&oldest);
        }
        if feeds.is_empty() {
            tokio::spawn(self.clone().end_unread_feeds());
        }
        Arc::clone(&feeds.entry(selection).or_insert((Arc::default(), Instant::now())).0)
    }

    /// Runs until no feed is left.
    async fn end_unread_feeds(self) {
        loop {
            sleep(CHECK_INTERVAL).await;
            let mut feeds = self.lock();
            feeds.retain(|_, (it, last_read)| {
                if it.feed.has_readers() {
                    *last_read = Instant::now();
                }
                last_read.elapsed() <= UNREAD_TIME
            });
            if feeds.is_empty() {
                return;
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, Feeds> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The encoding of [`KeyChange::Snapshot`].
pub(super) fn snapshot_event(
    event: EventId,
    keys: impl Iterator<Item = KeyValue> + Send + 'static,
) -> Pieces {
    event.with_array(None, (r#"{"event":"snapshot","keys":"#, "}"), keys)
}

/// The event has the present value. If that is newer than the change, another change follows.
pub(super) fn change_event(event: EventId, (member, key): &KeyId, value: Option<&[u8]>) -> Pieces {
    let change = match value {
        Some(value) => KeyChange::Set(KeyValue::new(member.as_ref(), key, value)),
        None => KeyChange::Deleted {
            member: member.as_ref().map(Name::to_string),
            key: key.to_string(),
        },
    };
    // Text is always valid JSON.
    event.with_json(None, &serde_json::to_string(&change).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selection(number: usize) -> Selection {
        Selection { map: None, prefix: number.to_string() }
    }

    #[tokio::test(start_paused = true)]
    async fn a_feed_ends_soon_after_its_last_reader() {
        let feeds = KeyFeeds::default();
        for _ in 0..2 {
            let feed = Arc::downgrade(&feeds.of(selection(0)));
            sleep(UNREAD_TIME).await;
            assert_eq!(feed.strong_count(), 1);
            sleep(CHECK_INTERVAL * 2).await;
            assert_eq!(feed.strong_count(), 0);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_feed_that_has_been_unread_longest_makes_room() {
        let feeds = KeyFeeds::default();
        for number in (0..UNREAD_MAX).chain([0, UNREAD_MAX]) {
            feeds.of(selection(number));
            sleep(Duration::from_millis(1)).await;
        }
        let is_kept = [0, 1, 2].map(|number| feeds.lock().contains_key(&selection(number)));
        assert_eq!((is_kept, feeds.lock().len()), ([true, false, true], UNREAD_MAX));
    }
}
