//! Messages that reach each member once.

use headcount_store::{Error, Published, Subscription};

use crate::store::{Changes, Store};

impl Store {
    /// Publishes a message to all members that have subscribed to the topic. Returns immediately. Each member may
    /// publish up to 64 messages in five seconds, so use messages for notifications and not for bulk data.
    ///
    /// # Errors
    /// [`Error::TooFast`] if the rate limit is exceeded. The errors of [`Store::set`] also apply: messages are stored
    /// as keys, so they count towards the size limit of this node's keys.
    pub fn publish(&self, topic: &str, content: impl AsRef<[u8]>) -> Result<(), Error> {
        self.check_running()?;
        let now = self.inner.clock.now();
        self.change_and_send(|store| store.publish(now, topic, content.as_ref()))
    }

    /// For the agent: the revision that has this node's last message, for [`Store::spread`].
    #[doc(hidden)]
    pub fn message_revision(&self) -> u64 {
        self.lock().message_revision()
    }

    /// Subscribes to new messages on a topic. Each publisher's messages arrive once and in order. If this node has just
    /// started, wait for [`Store::complete`] before you subscribe. Otherwise, the stream may include old messages.
    ///
    /// Once a message has reached this node, you can read it even if the publisher fails, leaves or restarts.
    pub fn subscribe(&self, topic: &str) -> Changes<Published> {
        let mut subscription = Subscription::new(&self.lock(), topic);
        self.follow(move |store| subscription.next(store))
    }
}
