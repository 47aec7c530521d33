//! `GET /v1/state-changes`: how the keys of members change, as server-sent events.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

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
use super::key_feeds::{KeyId, Selection, change_event, snapshot_event};
use super::pieces::Pieces;
use super::state::PrefixQuery;
use crate::api::state::{KeyChange, KeyValue};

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
    let shared = app.key_feeds.of(Selection { map: None, prefix: prefix.clone() });
    let (store, keys) = (app.node.store().clone(), Arc::clone(&shared.member_keys));
    shared.feed.follow(&app, &headers, FollowedKeys { store, keys, prefix })
}

/// The selected keys after the recorded changes. The store cannot tell which keys a member had
/// before it failed or restarted.
type Keys = BTreeMap<KeyId, Bytes>;

/// Snapshots share the inner `Arc`. A change copies the keys only while a snapshot is being sent.
pub(super) type MemberKeys = Arc<Mutex<Arc<Keys>>>;

struct FollowedKeys {
    store: Store,
    keys: MemberKeys,
    prefix: String,
}

impl Source for FollowedKeys {
    type Change = KeyId;

    fn record(&self, recorded: watch::Sender<Changes<KeyId>>) {
        let (mut changes, keys) = (self.store.watch(&self.prefix), Arc::clone(&self.keys));
        // The initial keys are not recorded as changes, because each reader gets them in its snapshot.
        while let Some(change) = changes.next().now_or_never().flatten() {
            apply(Arc::make_mut(&mut lock(&keys)), change);
        }
        tokio::spawn(async move {
            let recording = async {
                while let Some(change) = changes.next().await {
                    let changed = apply(Arc::make_mut(&mut lock(&keys)), change);
                    recorded.send_modify(|all| changed.into_iter().for_each(|key| all.push(key)));
                }
            };
            tokio::select! {
                () = recording => {}
                () = recorded.closed() => {}
            }
        });
    }

    fn snapshot(&self, event: EventId, _: u64) -> Pieces {
        let snapshot = Arc::clone(&lock(&self.keys));
        let mut after: Bound<KeyId> = Bound::Unbounded;
        let keys = std::iter::from_fn(move || {
            let (id @ (member, key), value) =
                snapshot.range((after.as_ref(), Bound::Unbounded)).next()?;
            after = Bound::Excluded(id.clone());
            Some(KeyValue::new(member.as_ref(), key, value))
        });
        snapshot_event(event, keys)
    }

    fn change(&self, event: EventId, changed: &KeyId) -> Pieces {
        change_event(event, changed, lock(&self.keys).get(changed).map(|value| &**value))
    }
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
