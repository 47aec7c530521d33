//! Connections that stay open between requests, to members that are asked again and again.
//!
//! A member that will read another request says so in its reply. Older members do not, and may close a connection at
//! any time. Their connections carry only requests that may be repeated.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use headcount_state::Instance;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{Notify, oneshot};
use tokio::time::sleep;

use crate::rpc::capacity::Class;
use crate::rpc::request::Reply;
use crate::rpc::turn::Turn;
use crate::transport::connection::Connection;

/// A caller uses a connection for this time. So a key that was removed is soon worth nothing.
pub(crate) const CALLER_TIME: Duration = Duration::from_secs(30);

/// A connection that gets a request at this age opens its successor, so that no caller has to wait for a handshake.
pub(crate) const REPLACEMENT_AGE: Duration = Duration::from_secs(20);

/// The other side closes a connection after this time. It is longer, so that no request meets a closed connection.
pub(crate) const ANSWERER_TIME: Duration = Duration::from_secs(60);

/// Of the connections to one member that are idle for this time, only a few stay open. So a burst does not occupy the
/// member's room for the connections of other callers.
const SURPLUS_TIME: Duration = Duration::from_secs(2);

/// What a connection leads to. The connections to a process that has restarted are never used again, even if its host
/// could not close them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Destination {
    pub(crate) address: SocketAddr,
    pub(crate) instance: Instance,
    pub(crate) class: Class,
}

/// The open connections that nobody uses at this moment. For each destination, the one that was used last comes last.
#[derive(Clone, Debug, Default)]
pub(crate) struct Kept(Arc<Mutex<BTreeMap<Destination, Vec<Idle>>>>);

/// Hands a turn to the task of an idle connection.
#[derive(Debug)]
struct Idle {
    turn: oneshot::Sender<Turn>,
    /// The member has promised to read another request.
    is_promised: bool,
}

/// The place of a connection among the idle ones.
#[derive(Debug)]
pub(crate) struct Offer {
    kept: Kept,
    to: Destination,
    turn: oneshot::Receiver<Turn>,
}

impl Kept {
    /// Hands a request to an idle connection. Returns false if there is none.
    pub(crate) fn send(&self, to: Destination, mut turn: Turn, is_repeatable: bool) -> bool {
        let mut kept = self.lock();
        let Some(idle) = kept.get_mut(&to) else { return false };
        // The connection's `Offer` removes the list once it is empty.
        while let Some(usable) = idle.iter().rposition(|idle| idle.is_promised || is_repeatable) {
            match idle.remove(usable).turn.send(turn) {
                Ok(()) => return true,
                Err(returned) => turn = returned,
            }
        }
        false
    }

    /// Lists a connection as idle.
    pub(crate) fn offer(&self, to: Destination, is_promised: bool) -> Offer {
        let (sender, turn) = oneshot::channel();
        self.lock().entry(to).or_default().push(Idle { turn: sender, is_promised });
        Offer { kept: self.clone(), to, turn }
    }

    /// Closes all idle connections, because this node's keys or its address have changed.
    pub(crate) fn clear(&self) {
        self.lock().clear();
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Destination, Vec<Idle>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Offer {
    /// Waits for the next request. `None` if the connection is to be closed: once it has `retired`, to make `room`, or
    /// because more than `idle_max` are idle.
    pub(crate) async fn next_turn<S>(
        mut self,
        connection: &mut Connection<S>,
        retired: impl Future<Output = ()>,
        room: &Notify,
        idle_max: usize,
    ) -> Option<Turn>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let (kept, to) = (self.kept.clone(), self.to);
        let is_surplus = async {
            sleep(SURPLUS_TIME).await;
            if kept.lock().get(&to).is_none_or(|idle| idle.len() <= idle_max) {
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            biased;
            // The member closed it, or has sent what nobody asked for.
            _ = connection.first_bytes() => None,
            () = retired => None,
            turn = &mut self.turn => turn.ok(),
            () = room.notified() => None,
            () = is_surplus => None,
        }
    }
}

impl Drop for Offer {
    fn drop(&mut self) {
        self.turn.close();
        if let Ok(turn) = self.turn.try_recv() {
            turn.finish(Ok(Reply::NotSent));
        }
        let mut kept = self.kept.lock();
        if let Some(idle) = kept.get_mut(&self.to) {
            idle.retain(|idle| !idle.turn.is_closed());
            if idle.is_empty() {
                kept.remove(&self.to);
            }
        }
    }
}
