//! A list copies keys under the store's lock, on a thread that the protocol needs too. So lists
//! take turns.

use std::time::{Duration, Instant};

use tokio::sync::Mutex;

use super::pieces;

/// After a longer copy, the protocol runs before the next copy.
const SHORT_COPY: Duration = Duration::from_micros(100);

#[derive(Default)]
pub(super) struct StoreTurns {
    last_copy_was_long: Mutex<bool>,
}

impl StoreTurns {
    /// Calls `copy` in its turn. Yields only after a long copy, because hyper drops a request that
    /// yields after its client has closed its sending side.
    pub(super) async fn take<T>(&self, copy: impl FnOnce() -> T) -> T {
        let mut last_copy_was_long = self.last_copy_was_long.lock().await;
        if *last_copy_was_long {
            pieces::yield_to_protocol().await;
        }

        let begun = Instant::now();
        let copied = copy();
        *last_copy_was_long = begun.elapsed() > SHORT_COPY;
        copied
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn only_the_list_after_a_long_copy_yields() {
        let turns = StoreTurns::default();
        let long_copy = || std::thread::sleep(2 * SHORT_COPY);
        assert_eq!(turns.take(long_copy).now_or_never(), Some(()));
        assert_eq!(turns.take(|| ()).now_or_never(), None);
        turns.take(|| ()).await;

        // On a busy machine, even an empty copy can take long.
        let mut yields = 0;
        while turns.take(|| ()).now_or_never().is_none() {
            yields += 1;
            assert!(yields < 100, "a short copy does not end the yielding");
            turns.take(|| ()).await;
        }
    }
}
