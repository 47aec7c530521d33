//! Calls to the owner of a key.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use headcount_wire::keys::{Message, OwnerCall};
use headcount_wire::{CallFailure, MAX_REQUEST_BYTES};
use tracing::Level;

use super::{LoadError, OwnedMap, OwnedValue};
use crate::base::error::{CallError, NodeError};
use crate::ownership::history::History;
use crate::rpc::service::{Call, Service};

/// The pause before a call is repeated, unless its key gets another owner first. It doubles. No change
/// comes if the receiver's member list is the one that is behind.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(320);

const UNNAMED: &str = "only a named map has calls; create it with `into_named_map`";

impl<T: Send + 'static> OwnedMap<T> {
    fn service(&self) -> Option<String> {
        self.entries.name.as_ref().map(|name| ["(map) ", name].concat())
    }

    /// Answers the [calls](OwnedMap::call) for the keys that this node owns. `answer` gets the key's value
    /// locked, as from [`OwnedMap::get_or_load`] with `load`, and the body of the call. An error of either
    /// function fails the call. Both run as a [handler](crate::Node::serve) does, with its time limit.
    ///
    /// Do not call the map from `answer` while you hold the value: during a move, that call waits for
    /// the value, which is dropped after 3 s.
    ///
    /// On a map without a name, this only logs a warning.
    pub fn serve<E, L, A>(
        &self,
        load: impl Fn(String) -> L + Send + Sync + 'static,
        answer: impl Fn(OwnedValue<T>, Bytes) -> A + Send + Sync + 'static,
    ) where
        E: fmt::Display,
        L: Future<Output = Result<T, E>> + Send + 'static,
        A: Future<Output = Result<Bytes, E>> + Send + 'static,
    {
        let Some(name) = self.service() else {
            // Not a `Problem`: only a change of the program ends it.
            return tracing::event!(parent: &self.entries.holder.span, Level::WARN, "{UNNAMED}");
        };
        let shared = Arc::new((self.clone(), load, answer));
        let service: Service = Arc::new(move |call: Call| {
            let shared = Arc::clone(&shared);
            Box::pin(async move {
                let (map, load, answer) = &*shared;
                let failed = |error: &dyn fmt::Display| CallFailure::Failed(error.to_string());
                let OwnerCall { key, body } =
                    OwnerCall::decode(call.body).map_err(|error| failed(&error))?;
                let load = async || load(key.clone()).await.map_err(|error| failed(&error));
                match map.get_or_load(&key, load).await {
                    Ok(value) => answer(value, body).await.map_err(|error| failed(&error)),
                    Err(LoadError::Failed(failure)) => Err(failure),
                    // The only failure that says that nothing has run.
                    Err(LoadError::NotOwner { .. }) => Err(CallFailure::UnknownService),
                }
            })
        });
        if let Some(node) = self.node.upgrade() {
            node.services().insert(name, service);
        }
    }

    /// Calls [`OwnedMap::serve`] on the owner of `key`, which may be this node, and returns the answer.
    /// Waits while the key has no owner or moves. Repeats only an attempt that surely has not run, so the
    /// handler runs at most once. Cancel safe.
    ///
    /// # Errors
    /// [`CallError`] if the handler fails, the deadline passes, or the map has no name. Repeat the call only
    /// if that is harmless, or if [`CallError::may_have_run`] is false.
    pub async fn call(
        &self,
        key: &str,
        body: impl Into<Bytes>,
        deadline: Duration,
    ) -> Result<Bytes, CallError> {
        let (holder, body) = (&self.entries.holder, body.into());
        let refuse =
            |problem: &str| CallError::not_delivered(&format!("the owner of {key:.64}"), problem);
        let service = self.service().ok_or_else(|| refuse(UNNAMED))?;
        let request = Bytes::from(OwnerCall { key: key.to_owned(), body }.encode_to_vec());
        if request.len() > MAX_REQUEST_BYTES {
            return Err(refuse("the request exceeds 4 MiB; split it"));
        }

        let (end, mut pause) = (holder.shared.now() + deadline, PAUSE_MIN);
        let owner_in = |history: Arc<History>| {
            history.permit.owner(key).map(|owner| (owner.name().clone(), owner.life()))
        };
        let owner = || owner_in(holder.read());
        // The receiver checks that it holds the key, so the first attempt needs no new reading.
        let (mut asked, mut time_left) = (owner_in(holder.last_read()).or_else(owner), deadline);
        loop {
            let node = self
                .node
                .upgrade()
                .filter(|_| holder.shared.is_running())
                .ok_or(NodeError::Stopped)?;
            let error = match &asked {
                None => refuse("the key has no owner, or this node is in doubt; see the log"),
                Some((name, _)) => {
                    match node.try_call_within(name, &service, request.clone(), time_left).await {
                        Err(CallError::Service {
                            failure: CallFailure::UnknownService, ..
                        }) => CallError::not_delivered(
                            name,
                            "it does not hold the key yet, or does not serve the map",
                        ),
                        Err(error) if !error.may_have_run() => error,
                        result => return result,
                    }
                }
            };
            drop(node);

            let repeat_at = end.min(holder.shared.now() + pause);
            loop {
                let changed = holder.changed.notified();
                if holder.shared.now() >= repeat_at
                    || !holder.shared.is_running()
                    || owner() != asked
                {
                    break;
                }
                holder.wait(changed, Some(repeat_at)).await;
            }
            if holder.shared.now() >= end {
                return Err(error);
            }
            pause = PAUSE_MAX.min(pause * 2);
            asked = owner();
            time_left = end.since(holder.shared.now());
        }
    }
}
