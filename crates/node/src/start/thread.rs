//! The thread of [`Builder::dedicated_thread`](crate::Builder::dedicated_thread).
//!
//! A task on the application's runtime owns the thread. So the thread ends with that runtime, as
//! the driver task would.

use std::io;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use tokio::runtime::{self, Handle};
use tokio::sync::oneshot;

use crate::base::task::boxed;

/// How long the ending thread waits for a name lookup, which cannot be cancelled.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(100);

/// How long the owner waits for the thread to end.
const JOIN_TIMEOUT: Duration = Duration::from_secs(1);

/// A thread with a runtime of its own. Dropping it cancels the runtime's tasks and joins the
/// thread.
pub(super) struct ProtocolThread {
    pub(super) runtime: Handle,
    // Fields are dropped in this order.
    _stop: oneshot::Sender<()>,
    _join: JoinOnDrop,
}

impl ProtocolThread {
    pub(super) async fn start() -> io::Result<ProtocolThread> {
        let (started, handle) = oneshot::channel();
        let (stop, stopped) = oneshot::channel();
        let (running, ended) = mpsc::channel();
        let thread = thread::Builder::new().name("headcount".to_owned()).spawn(move || {
            let _running = running;
            match runtime::Builder::new_current_thread().enable_all().build() {
                Ok(runtime) => {
                    let _ = started.send(Ok(runtime.handle().clone()));
                    let _ = runtime.block_on(stopped);
                    runtime.shutdown_timeout(LOOKUP_TIMEOUT);
                }
                Err(error) => _ = started.send(Err(error)),
            }
        })?;
        let runtime = handle.await.map_err(io::Error::other)??;
        Ok(ProtocolThread {
            runtime,
            _stop: stop,
            _join: JoinOnDrop { thread: Some(thread), ended },
        })
    }

    /// Starts `task` on the thread at once. The thread ends when the returned future completes or
    /// is dropped.
    pub(super) fn run(
        self,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> impl Future<Output = ()> {
        let task = self.runtime.spawn(boxed(task));
        async move {
            let _ = task.await;
            drop(self);
        }
    }
}

struct JoinOnDrop {
    thread: Option<JoinHandle<()>>,
    /// Closes as the last step of the thread. Unlike a join, a wait for it can have a time limit.
    ended: mpsc::Receiver<()>,
}

impl Drop for JoinOnDrop {
    fn drop(&mut self) {
        if self.ended.recv_timeout(JOIN_TIMEOUT) == Err(RecvTimeoutError::Disconnected) {
            let _ = self.thread.take().map(JoinHandle::join);
        }
    }
}
