//! The change feeds of the store. Each prefix has its own, so that other keys never push a reader's
//! changes out of it. The feeds of a map share one task, so a write wakes only those that it concerns.
//!
//! A stream sends a `snapshot`, followed by `set` and `deleted` events. When a member fails, leaves
//! or restarts, the stream sends `deleted` for each key that the member had. If the member returns,
//! the stream sends `set` for each key that it has then.
//!
//! A client that reconnects within 30 s, with the same prefix and `Last-Event-ID`, receives up to
//! 1,024 missed changes, unless 256 other prefixes were abandoned meanwhile. Otherwise it receives
//! a new `snapshot`, which replaces everything that it knew.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::body::Bytes;
use headcount::Name;
use headcount::store::Key;
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep};

use super::feed::{Changes, EventId, Feed};
use super::pieces::Pieces;
use crate::api::state::{KeyChange, KeyValue};

/// A feed goes on for this time after its last reader, who may want to resume.
const UNREAD_TIME: Duration = Duration::from_secs(30);
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// A new feed replaces the one that has been unread longest, if this many have no reader.
const UNREAD_MAX: usize = 256;

/// A key, and the member that wrote it. Keys of shared maps have none.
pub(super) type KeyId = (Option<Name>, Key);

/// All keys after the recorded changes. The store cannot tell which keys a member had before it
/// failed or restarted.
pub(super) type Keys = BTreeMap<KeyId, Bytes>;

/// Large snapshots share the inner `Arc`. A change copies the keys only while such a snapshot is
/// being sent.
pub(super) type MemberKeys = Arc<Mutex<Arc<Keys>>>;

/// The keys of a feed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Selection {
    /// The name and the lifetime of a map. `None` for the keys of members.
    pub(super) map: Option<(String, Option<Duration>)>,
    pub(super) prefix: String,
}

/// Where the changes below a prefix go.
type Subscriber = (String, watch::Sender<Changes<KeyId>>);

/// The feeds of one map, or of the members' keys. Clones share them.
#[derive(Clone, Default)]
pub(super) struct Subscribers(Arc<Mutex<Vec<Subscriber>>>);

impl Subscribers {
    pub(super) fn add(&self, prefix: &str, feed: watch::Sender<Changes<KeyId>>) {
        self.open().push((prefix.to_owned(), feed));
    }

    pub(super) fn publish(&self, changed: &[KeyId]) {
        for (prefix, feed) in self.open().iter() {
            let mut selected = changed.iter().filter(|(_, key)| key.starts_with(prefix)).peekable();
            if selected.peek().is_some() {
                feed.send_modify(|feed| selected.for_each(|key| feed.push(key.clone())));
            }
        }
    }

    /// Any key may have changed, so all readers get a snapshot.
    pub(super) fn publish_gap(&self) {
        self.open().iter().for_each(|(_, feed)| feed.send_modify(|feed| feed.skip(1)));
    }

    fn open(&self) -> MutexGuard<'_, Vec<Subscriber>> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|(_, feed)| !feed.is_closed());
        all
    }
}

/// Records the changes for some feeds, until it is dropped.
pub(super) struct Recorder {
    pub(super) subscribers: Subscribers,
    /// Empty for a map.
    pub(super) member_keys: MemberKeys,
    pub(super) task: AbortHandle,
}

impl Drop for Recorder {
    fn drop(&mut self) {
        self.task.abort();
    }
}

pub(super) struct KeyFeed {
    pub(super) feed: Feed<KeyId>,
    pub(super) recorder: Arc<Recorder>,
}

/// Each feed has the time when it last had a reader.
type Feeds = BTreeMap<Selection, (Arc<KeyFeed>, Instant)>;

/// Clones share the feeds.
#[derive(Clone, Default)]
pub(super) struct KeyFeeds(Arc<Mutex<Feeds>>);

impl KeyFeeds {
    /// The feed for a new reader. Calls `record` unless another prefix has a recorder.
    pub(super) fn of(
        &self,
        selection: Selection,
        record: impl FnOnce() -> Recorder,
    ) -> Arc<KeyFeed> {
        let mut feeds = self.lock();
        if let Some((feed, last_read)) = feeds.get_mut(&selection) {
            *last_read = Instant::now();
            return Arc::clone(feed);
        }

        let sibling = feeds.iter().find(|(other, _)| other.map == selection.map);
        let recorder = sibling.map_or_else(|| record().into(), |(_, (it, _))| it.recorder.clone());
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
        let feed = Arc::new(KeyFeed { feed: Feed::default(), recorder });
        feeds.insert(selection, (Arc::clone(&feed), Instant::now()));
        feed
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

    fn idle() -> Recorder {
        let task = tokio::spawn(std::future::pending::<()>()).abort_handle();
        Recorder { subscribers: Subscribers::default(), member_keys: MemberKeys::default(), task }
    }

    #[tokio::test]
    async fn prefixes_share_a_recorder_and_a_change_wakes_only_its_own_feed() {
        let feeds = KeyFeeds::default();
        let subscribers = &feeds.of(selection(1), idle).recorder.subscribers;
        feeds.of(selection(2), || unreachable!("the first recorder serves it"));
        let readers = ["1", "2"].map(|prefix| {
            let (feed, reader) = watch::channel(Changes::default());
            subscribers.add(prefix, feed);
            reader
        });
        subscribers.publish(&[(None, "20".into())]);
        assert_eq!(readers.map(|reader| reader.has_changed().unwrap()), [false, true]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_feed_ends_soon_after_its_last_reader() {
        let feeds = KeyFeeds::default();
        for _ in 0..2 {
            let feed = Arc::downgrade(&feeds.of(selection(0), idle).recorder);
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
            feeds.of(selection(number), idle);
            sleep(Duration::from_millis(1)).await;
        }
        let is_kept = [0, 1, 2].map(|number| feeds.lock().contains_key(&selection(number)));
        assert_eq!((is_kept, feeds.lock().len()), ([true, false, true], UNREAD_MAX));
    }
}
