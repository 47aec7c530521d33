//! Writes the `--state` file from a separate thread, so that a slow disk cannot delay a demotion.

use std::io;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use headcount_failover::Duty;
use tokio::sync::watch;
use tokio::time::timeout;

/// A write that has failed is repeated after this time.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The last write that has finished.
#[derive(Clone, Copy)]
struct Attempt {
    version: u64,
    is_saved: bool,
}

/// The handle of the thread.
#[derive(Clone)]
pub(super) struct Saver {
    /// The last duty that the thread was given.
    duty: Duty,
    /// Grows with each change of the duty.
    version: u64,
    requests: mpsc::Sender<(u64, Duty)>,
    attempts: watch::Receiver<Attempt>,
}

impl Saver {
    /// The file contains `saved`. `save` writes a duty to it, and returns whether it has succeeded.
    pub(super) fn start(
        saved: Duty,
        mut save: impl FnMut(Duty) -> bool + Send + 'static,
    ) -> io::Result<Saver> {
        let (requests, received) = mpsc::channel();
        let (finished, attempts) = watch::channel(Attempt { version: 0, is_saved: true });
        thread::Builder::new().name("state".to_owned()).spawn(move || {
            let mut failed = None;
            loop {
                let wait = if failed.is_some() { RETRY_INTERVAL } else { Duration::MAX };
                let request = match received.recv_timeout(wait) {
                    Ok(request) => received.try_iter().last().or(Some(request)),
                    Err(RecvTimeoutError::Timeout) => failed,
                    Err(RecvTimeoutError::Disconnected) => None,
                };
                let Some((version, duty)) = request else { return };
                let is_saved = save(duty);
                failed = request.filter(|_| !is_saved);
                finished.send_replace(Attempt { version, is_saved });
            }
        })?;
        Ok(Saver { duty: saved, version: 0, requests, attempts })
    }

    /// Begins to write the duty if it has changed.
    pub(super) fn set(&mut self, duty: Duty) {
        if std::mem::replace(&mut self.duty, duty) != duty {
            self.version += 1;
            // The thread runs for as long as this sender exists.
            let _ = self.requests.send((self.version, duty));
        }
    }

    /// Whether the first attempt to write the duty is still running.
    pub(super) fn is_writing(&self) -> bool {
        self.attempts.borrow().version < self.version
    }

    /// Waits up to `limit` for that attempt. Returns whether the duty is on the disk. Cancel safe.
    pub(super) async fn is_saved_within(&mut self, limit: Duration) -> bool {
        let version = self.version;
        let attempt = timeout(limit, self.attempts.wait_for(|it| it.version >= version)).await;
        matches!(attempt, Ok(Ok(attempt)) if attempt.is_saved)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_write_that_hangs_blocks_no_caller_and_a_failed_write_is_repeated() {
        let ((begins, begun), (finish, results)) = (mpsc::channel(), mpsc::channel());
        let save = move |duty| begins.send(duty).is_ok() && results.recv() == Ok(true);
        let mut saver = Saver::start(Duty::Active, save).unwrap();
        saver.set(Duty::Paused(None));
        assert_eq!(begun.recv(), Ok(Duty::Paused(None)));
        saver.set(Duty::Active);
        assert!(saver.is_writing(), "the running write is about to replace this duty");
        assert!(!saver.is_saved_within(Duration::from_millis(1)).await);

        finish.send(true).unwrap();
        finish.send(false).unwrap();
        assert!(!saver.is_saved_within(Duration::MAX).await && !saver.is_writing());
        finish.send(true).unwrap();
        saver.attempts.wait_for(|it| it.version == 2 && it.is_saved).await.unwrap();
        assert_eq!(begun.try_iter().collect::<Vec<_>>(), [Duty::Active; 2]);
    }
}
