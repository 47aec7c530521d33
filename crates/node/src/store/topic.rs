//! Messages that reach each member once.

use std::time::Duration;

use headcount_store::{Error, Published, Subscription};
use headcount_swim::Member;
use tokio::time::{Instant, sleep};

use crate::store::replica::process;
use crate::store::{Changes, Store};

/// How often a caller looks whether a peer has confirmed a message.
const LOOK_INTERVAL: Duration = Duration::from_millis(10);

/// The pause between requests for a confirmation doubles up to this, so that they add little to the
/// load of busy peers.
const CONFIRM_PAUSE_MAX: Duration = Duration::from_millis(500);

impl Store {
    /// Publishes a message to all members that have subscribed to the topic. Returns immediately.
    /// Each member may publish up to 64 messages in five seconds, so use messages for notifications
    /// and not for bulk data.
    ///
    /// # Errors
    /// [`Error::TooFast`] if the rate limit is exceeded. The errors of [`Store::set`] also apply:
    /// messages are stored as keys, so they count towards the size limit of this node's keys. When
    /// a write needs their room, messages older than five seconds are dropped, except for the
    /// newest.
    pub fn publish(&self, topic: &str, content: impl AsRef<[u8]>) -> Result<(), Error> {
        self.check_running()?;
        let now = self.replica.clock.now();
        self.replica.change_and_send(|store| store.publish(now, topic, content.as_ref()))
    }

    /// For the agent: waits until one live member that `is_peer` accepts has this node's last
    /// message. Returns false once there is no such member. The caller bounds the wait. Cancel
    /// safe.
    pub(crate) async fn confirm_message(&self, is_peer: impl Fn(&Member) -> bool) -> bool {
        let revision = self.replica.lock().message_revision();
        let mut ask_at = Instant::now();
        let mut pause = LOOK_INTERVAL;
        loop {
            let mut peers = self.replica.live_peers();
            peers.retain(&is_peer);
            if peers.iter().any(|peer| self.replica.lock().has_confirmed(process(peer), revision)) {
                return true;
            }
            if peers.is_empty() || !self.replica.shared.is_running() {
                return false;
            }
            if ask_at <= Instant::now() {
                self.replica.change_and_send(|store| store.ask_to_confirm(revision));
                ask_at = Instant::now() + pause;
                pause = CONFIRM_PAUSE_MAX.min(pause * 2);
            }
            sleep(LOOK_INTERVAL).await;
        }
    }

    /// Subscribes to new messages on a topic. Each publisher's messages arrive once and in order.
    ///
    /// **No message from before this node started arrives.** What its first catch-up with a running
    /// cluster brings is [`Published::Missed`], even if it was published during that catch-up. A new
    /// cluster delivers everything.
    ///
    /// Once a message has reached this node, you can read it even if the publisher fails, leaves or
    /// restarts. It stays readable for as long as the node keeps the keys of that process, which is
    /// normally an hour.
    ///
    /// A subscriber that is too slow, or was cut off, gets [`Published::Missed`]. It cannot learn
    /// of messages that never reached this node before their publisher died. With more than 1,024
    /// publishers, the messages of a forgotten process that returns can arrive twice.
    pub fn subscribe(&self, topic: &str) -> Changes<Published> {
        let mut subscription = Subscription::new(&self.replica.lock(), topic);
        self.follow(move |store| subscription.next(store))
    }

    /// For the agent, which finds out by itself which messages are old.
    pub(crate) fn subscribe_with_old_messages(&self, topic: &str) -> Changes<Published> {
        let mut subscription = Subscription::new(&self.replica.lock(), topic).with_old_messages();
        self.follow(move |store| subscription.next(store))
    }
}
