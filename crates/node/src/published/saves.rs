//! Asks the task of the state file for a write, and waits for its result.

use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::{Notify, oneshot};

/// Is told whether a write has succeeded.
pub(crate) type Waiter = oneshot::Sender<bool>;

#[derive(Debug, Default)]
pub(crate) struct Saves {
    requests: Notify,
    writer: Mutex<Writer>,
}

#[derive(Debug, Default)]
enum Writer {
    /// The node has no state file.
    #[default]
    Absent,
    /// Has the callers that wait for the next write.
    Running(Vec<Waiter>),
    /// Has the result of the last write.
    Ended(bool),
}

impl Saves {
    fn writer(&self) -> MutexGuard<'_, Writer> {
        self.writer.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Has the state file written at once, if it has changed.
    pub(crate) fn request(&self) {
        self.requests.notify_one();
    }

    /// Has the state file written, if there is one. Returns false if that fails.
    pub(crate) async fn write(&self) -> bool {
        let (waiter, is_written) = oneshot::channel();
        match &mut *self.writer() {
            Writer::Absent => return true,
            Writer::Ended(is_written) => return *is_written,
            Writer::Running(waiters) => {
                // A disk that hangs must not let the list grow.
                waiters.retain(|waiter| !waiter.is_closed());
                waiters.push(waiter);
            }
        }
        self.request();
        is_written.await.unwrap_or(false)
    }

    /// The node has a state file. Call it before any caller can wait.
    pub(crate) fn begin(&self) {
        *self.writer() = Writer::Running(Vec::new());
    }

    pub(crate) async fn requested(&self) {
        self.requests.notified().await;
    }

    /// The callers to whom a write that begins now is the answer.
    pub(crate) fn take_waiters(&self) -> Vec<Waiter> {
        match &mut *self.writer() {
            Writer::Running(waiters) => std::mem::take(waiters),
            _ => Vec::new(),
        }
    }

    /// The last write is over. Returns the callers that have begun to wait meanwhile.
    pub(crate) fn end(&self, is_written: bool) -> Vec<Waiter> {
        match std::mem::replace(&mut *self.writer(), Writer::Ended(is_written)) {
            Writer::Running(waiters) => waiters,
            _ => Vec::new(),
        }
    }
}
