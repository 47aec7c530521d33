//! Messages that reach each member once.

use headcount_store::{Error, Published, Subscription};

use crate::store::{Changes, Store};

impl Store {
    /// Publishes a message to all members that have subscribed to the topic. It never waits. At most 64 messages in
    /// five seconds are possible: this is for news that concern all members, not for streams of data.
    ///
    /// # Errors
    /// [`Error::TooFast`] after too many messages. [`Error`] if the topic, the message or all keys of this member are
    /// too long.
    pub fn publish(&self, topic: &str, content: impl AsRef<[u8]>) -> Result<(), Error> {
        self.check_running()?;
        let now = self.inner.clock.now();
        self.change_and_send(|store| store.publish(now, topic, content.as_ref()))
    }

    /// Reads the messages of a topic from now on. Each member's messages come once, and in its order. A new node
    /// should wait for [`Store::complete`] first: it cannot tell old messages from new ones. A message that has arrived
    /// stays readable when its publisher fails, leaves or restarts.
    pub fn subscribe(&self, topic: &str) -> Changes<Published> {
        let mut subscription = Subscription::new(&self.lock(), topic);
        self.follow(move |store| subscription.next(store))
    }
}
