//! `GET /v1/state-changes`: how the keys of members change, as server-sent events. Shared maps use
//! the same code.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use axum::body::Bytes;
use axum::extract::{Query, State};
use axum::http::HeaderMap;
use axum::response::Response;
use futures_util::FutureExt;
use headcount::Name;
use headcount::store::{self, Change, EntryChange, Key, SharedMap, Store};
use tokio::sync::watch;

use super::App;
use super::error::Refusal;
use super::feed::{Changes, EventId, Feed, Source};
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
    app.state_changes.follow(&app, &headers, Origin::Members(app.node.store().clone()), prefix)
}

/// The change feed that all clients of the same keys share.
#[derive(Default)]
pub(super) struct StateChanges {
    feed: Feed<KeyId>,
    keys: SharedKeys,
}

/// Where the keys come from.
pub(super) enum Origin {
    Members(Store),
    Map(SharedMap),
}

/// A key, and the member that wrote it. Keys of shared maps have none.
type KeyId = (Option<Name>, Key);

/// All keys after the recorded changes. The store may be ahead of these.
type Keys = BTreeMap<KeyId, Bytes>;

/// Large snapshots share the inner `Arc`. A change copies the keys only while such a snapshot is
/// being sent.
type SharedKeys = Arc<Mutex<Arc<Keys>>>;

impl StateChanges {
    /// Follows the keys with this prefix. The origin must always be the same.
    pub(super) fn follow(
        &self,
        app: &App,
        headers: &HeaderMap,
        origin: Origin,
        prefix: String,
    ) -> Result<Response, Refusal> {
        self.feed.follow(app, headers, FollowedKeys { origin, keys: self.keys.clone(), prefix })
    }
}

struct FollowedKeys {
    origin: Origin,
    keys: SharedKeys,
    prefix: String,
}

impl Source for FollowedKeys {
    type Change = KeyId;

    fn record(&self, recorded: watch::Sender<Changes<KeyId>>) {
        match &self.origin {
            Origin::Members(store) => record(store.watch(""), apply, self.keys.clone(), recorded),
            Origin::Map(map) => record(map.watch(), apply_entry, self.keys.clone(), recorded),
        }
    }

    fn snapshot(&self, event: EventId, _: u64) -> Pieces {
        let snapshot = share_or_copy(&lock(&self.keys), &self.prefix);
        let prefix = self.prefix.clone();
        let mut after: Bound<KeyId> = Bound::Unbounded;
        let keys = std::iter::from_fn(move || {
            let mut rest = snapshot.range((after.as_ref(), Bound::Unbounded));
            let (id @ (member, key), value) =
                rest.find(|((_, key), _)| key.starts_with(&prefix))?;
            after = Bound::Excluded(id.clone());
            Some(KeyValue::new(member.as_ref(), key, value))
        });

        // The encoding of `KeyChange::Snapshot`.
        event.with_array(r#"{"event":"snapshot","keys":"#, keys)
    }

    /// Sends the current value. If that is newer than the change, another change follows.
    fn change(&self, event: EventId, changed: &KeyId) -> Option<Pieces> {
        let (member, key) = changed;
        key.starts_with(&self.prefix).then(|| {
            let change = match lock(&self.keys).get(changed) {
                Some(value) => KeyChange::Set(KeyValue::new(member.as_ref(), key, value)),
                None => KeyChange::Deleted {
                    member: member.as_ref().map(Name::to_string),
                    key: key.to_string(),
                },
            };
            fill(event, &change)
        })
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

/// Applies changes to the keys, and records which ones have changed.
fn record<C: Send + 'static>(
    mut changes: store::Changes<C>,
    apply: fn(&mut Keys, C) -> Vec<KeyId>,
    keys: SharedKeys,
    recorded: watch::Sender<Changes<KeyId>>,
) {
    // The initial keys are not recorded as changes, because each reader gets them in its snapshot.
    while let Some(change) = changes.next().now_or_never().flatten() {
        apply(Arc::make_mut(&mut lock(&keys)), change);
    }
    let readers = recorded.clone();
    let recording = async move {
        while let Some(change) = changes.next().await {
            let changed = apply(Arc::make_mut(&mut lock(&keys)), change);
            recorded.send_modify(|recorded| {
                changed.into_iter().for_each(|key| recorded.push(key));
            });
        }
    };
    tokio::spawn(async move {
        tokio::select! {
            () = recording => {}
            () = readers.closed() => {}
        }
    });
}

fn lock(keys: &SharedKeys) -> MutexGuard<'_, Arc<Keys>> {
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

/// As [`apply`], for a shared map.
fn apply_entry(keys: &mut Keys, change: EntryChange) -> Vec<KeyId> {
    match change {
        EntryChange::Set { key, value } => vec![put(keys, (None, key), Some(value))],
        EntryChange::Deleted { key } => vec![put(keys, (None, key), None)],
    }
}

fn put(keys: &mut Keys, key: KeyId, value: Option<Bytes>) -> KeyId {
    match value {
        Some(value) => keys.insert(key.clone(), value),
        None => keys.remove(&key),
    };
    key
}

fn fill(event: EventId, change: &KeyChange) -> Pieces {
    // Text is always valid JSON.
    event.with_json(None, &serde_json::to_string(change).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_large_selection_shares_the_keys() {
        let entry = |key: String| ((None, Key::from(key)), Bytes::new());
        let keys = (0..COPIED_KEYS_MAX).map(|number| format!("a{number}")).chain(["b".to_owned()]);
        let keys = Arc::new(Keys::from_iter(keys.map(entry)));
        assert!(Arc::ptr_eq(&share_or_copy(&keys, ""), &keys));
        assert_eq!(
            ["a", "b", "c"].map(|it| share_or_copy(&keys, it).len()),
            [COPIED_KEYS_MAX, 1, 0]
        );
    }
}
