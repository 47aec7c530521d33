//! `GET /v1/state-changes`: how the keys of members change, as server-sent events.

use std::ops::Bound;
use std::sync::{Arc, MutexGuard, PoisonError};

use axum::body::Bytes;
use axum::extract::{Query, State};
use axum::http::HeaderMap;
use axum::response::Response;
use futures_util::FutureExt;
use headcount::store::{Change, Store};
use tokio::sync::watch;

use super::App;
use super::error::Refusal;
use super::feed::{Changes, EventId, Source};
use super::key_feeds::{
    KeyId, Keys, MemberKeys, Recorder, Selection, Subscribers, change_event, snapshot_event,
};
use super::pieces::Pieces;
use super::state::PrefixQuery;
use crate::api::state::{KeyChange, KeyValue};

/// A snapshot of at most this many keys is a copy.
const COPIED_KEYS_MAX: usize = 1_024;

/// Follows the keys that members write, as server-sent events. The first is a snapshot of all
#[utoipa::path(
    get,
    path = "/v1/state-changes",
    params(
        PrefixQuery,
        ("Last-Event-ID" = Option<String>, Header, description = "Continues after this event")
    ),
    responses((status = 200, body = KeyChange, content_type = "text/event-stream"))
)]
pub(super) async fn state_changes(
    State(app): State<Arc<App>>,
    Query(PrefixQuery { prefix }): Query<PrefixQuery>,
    headers: HeaderMap,
) -> Result<Response, Refusal> {
    app.first_sync().await;
    let selection = Selection { map: None, prefix: prefix.clone() };
    let shared = app.key_feeds.of(selection, || record(app.node.store()));
    let recorder = Arc::clone(&shared.recorder);
    shared.feed.follow(&app, &headers, FollowedKeys { recorder, prefix })
}

/// Follows the keys of all members.
fn record(store: &Store) -> Recorder {
    let (mut changes, member_keys) = (store.watch(""), MemberKeys::default());
    // The initial keys are not recorded as changes, because each reader gets them in its snapshot.
    while let Some(change) = changes.next().now_or_never().flatten() {
        apply(Arc::make_mut(&mut lock(&member_keys)), change);
    }
    let subscribers = Subscribers::default();
    let (keys, feeds) = (Arc::clone(&member_keys), subscribers.clone());
    let task = tokio::spawn(async move {
        while let Some(change) = changes.next().await {
            let changed = apply(Arc::make_mut(&mut lock(&keys)), change);
            feeds.publish(&changed);
        }
    });
    Recorder { subscribers, member_keys, task: task.abort_handle() }
}

struct FollowedKeys {
    recorder: Arc<Recorder>,
    prefix: String,
}

impl Source for FollowedKeys {
    type Change = KeyId;

    fn record(&self, feed: watch::Sender<Changes<KeyId>>) {
        self.recorder.subscribers.add(&self.prefix, feed);
    }

    fn snapshot(&self, event: EventId, _: u64) -> Pieces {
        let snapshot = share_or_copy(&lock(&self.recorder.member_keys), &self.prefix);
        let prefix = self.prefix.clone();
        let mut after: Bound<KeyId> = Bound::Unbounded;
        let keys = std::iter::from_fn(move || {
            let mut rest = snapshot.range((after.as_ref(), Bound::Unbounded));
            let (id @ (member, key), value) =
                rest.find(|((_, key), _)| key.starts_with(&prefix))?;
            after = Bound::Excluded(id.clone());
            Some(KeyValue::new(member.as_ref(), key, value))
        });
        snapshot_event(event, keys)
    }

    fn change(&self, event: EventId, changed: &KeyId) -> Pieces {
        change_event(
            event,
            changed,
            lock(&self.recorder.member_keys).get(changed).map(|value| &**value),
        )
    }
}

/// Keys that include those with this prefix. A small selection is copied, because sharing would
/// make the next change copy all keys.
fn share_or_copy(keys: &Arc<Keys>, prefix: &str) -> Arc<Keys> {
    let selected = keys.iter().filter(|((_, key), _)| key.starts_with(prefix));
    let selected = Vec::from_iter(selected.take(COPIED_KEYS_MAX + 1));
    if selected.len() > COPIED_KEYS_MAX {
        return Arc::clone(keys);
    }
    Arc::new(selected.into_iter().map(|(id, value)| (id.clone(), value.clone())).collect())
}

fn lock(keys: &MemberKeys) -> MutexGuard<'_, Arc<Keys>> {
    keys.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the keys that have changed.
fn apply(keys: &mut Keys, change: Change) -> Vec<KeyId> {
    match change {
        Change::Set { member, key, value } => vec![put(keys, (Some(member), key), Some(value))],
        Change::Deleted { member, key } => vec![put(keys, (Some(member), key), None)],
        Change::Reset { member } => {
            let gone = keys.extract_if(.., |(name, _), _| name.as_ref() == Some(&member));
            gone.map(|(key, _)| key).collect()
        }
    }
}

fn put(keys: &mut Keys, key: KeyId, value: Option<Bytes>) -> KeyId {
    match value {
        Some(value) => keys.insert(key.clone(), value),
        None => keys.remove(&key),
    };
    key
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_large_selection_shares_the_keys() {
        let entry = |key: String| ((None, key.into()), Bytes::new());
        let keys = (0..COPIED_KEYS_MAX).map(|number| format!("a{number}")).chain(["b".to_owned()]);
        let keys = Arc::new(Keys::from_iter(keys.map(entry)));
        assert!(Arc::ptr_eq(&share_or_copy(&keys, ""), &keys));
        assert_eq!(
            ["a", "b", "c"].map(|it| share_or_copy(&keys, it).len()),
            [COPIED_KEYS_MAX, 1, 0]
        );
    }
}
