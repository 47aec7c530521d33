//! The part of tokio's `watch` that the node uses, for channels with several waiting tasks.
//!
//! tokio wakes those tasks in a random order, so a seed would not repeat a test. This channel wakes
//! them in the order of their waits. Without the feature `testing`, the node uses tokio's channel.

use std::sync::Arc;

use tokio::sync::watch::error::RecvError;
use tokio::sync::{Notify, watch};
use tokio::task::coop::cooperative;

#[derive(Debug, Default)]
pub(crate) struct Sender<T> {
    // Fields drop in this order, so the woken tasks find the channel closed.
    value: watch::Sender<T>,
    waiters: WakeOnDrop,
}

#[derive(Clone, Debug, Default)]
struct WakeOnDrop(Arc<Notify>);

impl Drop for WakeOnDrop {
    fn drop(&mut self) {
        self.0.notify_waiters();
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Receiver<T> {
    value: watch::Receiver<T>,
    waiters: Arc<Notify>,
}

pub(crate) fn channel<T>(value: T) -> (Sender<T>, Receiver<T>) {
    let sender = Sender::new(value);
    let receiver = sender.subscribe();
    (sender, receiver)
}

impl<T> Sender<T> {
    pub(crate) fn new(value: T) -> Sender<T> {
        Sender { value: watch::Sender::new(value), waiters: WakeOnDrop::default() }
    }

    pub(crate) fn subscribe(&self) -> Receiver<T> {
        Receiver { value: self.value.subscribe(), waiters: Arc::clone(&self.waiters.0) }
    }

    pub(crate) fn borrow(&self) -> watch::Ref<'_, T> {
        self.value.borrow()
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.value.is_closed()
    }

    pub(crate) fn send_if_modified(&self, modify: impl FnOnce(&mut T) -> bool) {
        if self.value.send_if_modified(modify) {
            self.waiters.0.notify_waiters();
        }
    }

    pub(crate) fn send_modify(&self, modify: impl FnOnce(&mut T)) {
        self.value.send_modify(modify);
        self.waiters.0.notify_waiters();
    }

    pub(crate) fn send_replace(&self, value: T) {
        self.send_modify(|old| *old = value);
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Sender<T> {
        Sender { value: self.value.clone(), waiters: self.waiters.clone() }
    }
}

impl<T> Receiver<T> {
    pub(crate) fn borrow_and_update(&mut self) -> watch::Ref<'_, T> {
        self.value.borrow_and_update()
    }

    pub(crate) fn has_changed(&self) -> Result<bool, RecvError> {
        self.value.has_changed()
    }

    pub(crate) async fn changed(&mut self) -> Result<(), RecvError> {
        self.wait(|value| value.has_changed()).await
    }

    pub(crate) async fn wait_for(
        &mut self,
        mut is_met: impl FnMut(&T) -> bool,
    ) -> Result<watch::Ref<'_, T>, RecvError> {
        self.wait(|value| is_met(value)).await?;
        Ok(self.value.borrow())
    }

    async fn wait(
        &mut self,
        mut is_met: impl FnMut(&watch::Ref<'_, T>) -> bool,
    ) -> Result<(), RecvError> {
        cooperative(async {
            loop {
                let change = self.waiters.notified();
                // First, so that the last value of a closed channel still counts.
                let is_open = self.value.has_changed();
                if is_met(&self.value.borrow_and_update()) {
                    return Ok(());
                }
                is_open?;
                change.await;
            }
        })
        .await
    }
}
