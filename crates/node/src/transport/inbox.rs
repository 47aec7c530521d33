use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;

/// A bounded queue of incoming datagrams or streams, for custom transports that receive them in
/// background tasks.
#[derive(Debug)]
pub struct Inbox<T> {
    queue: Mutex<VecDeque<T>>,
    capacity: usize,
    arrived: Notify,
    dropped: AtomicU64,
}

impl<T> Inbox<T> {
    /// An empty queue for at most `capacity` items.
    pub fn new(capacity: usize) -> Inbox<T> {
        Inbox {
            queue: Mutex::new(VecDeque::new()),
            capacity,
            arrived: Notify::new(),
            dropped: AtomicU64::new(0),
        }
    }

    /// Adds an item. If the queue is full, the item is dropped and counted.
    pub fn push(&self, item: T) {
        let mut queue = self.queue();
        if queue.len() < self.capacity {
            queue.push_back(item);
            self.arrived.notify_one();
        } else {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// The number of items dropped because the queue was full. A custom transport should include
    /// this count in the result of [`Transport::dropped`](crate::transport::Transport::dropped).
    pub fn dropped(&self) -> u64 {
        self.dropped.load(Ordering::Relaxed)
    }

    /// Takes the next item, if there is one.
    pub fn pop(&self) -> Option<T> {
        self.queue().pop_front()
    }

    /// Waits until the queue contains an item. This method is cancel safe. Only one task may wait
    /// at a time.
    pub async fn ready(&self) {
        while self.queue().is_empty() {
            self.arrived.notified().await;
        }
    }

    fn queue(&self) -> MutexGuard<'_, VecDeque<T>> {
        // No code panics while it holds the lock.
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
