//! The member list as a channel.

use headcount_swim::Members;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::handle::Node;
use crate::published::events::Events;
use crate::published::pause::pause_after;

impl Node {
    /// The member list as a [`tokio::sync::watch`] channel, for code that needs only the latest
    /// state. The channel is updated whenever a member changes, and closes when the node stops.
    /// Receivers do not keep the node running, and never slow the protocol.
    ///
    /// One update covers a burst of changes: updates are at least 20 µs per member apart, which is
    /// 2 ms for 100 members.
    pub fn watch(&self) -> watch::Receiver<Members> {
        let (sender, receiver) = watch::channel(self.members());
        self.spawn(follow(self.events(), sender));
        receiver
    }
}

/// Runs until the node stops or no receiver is left.
async fn follow(mut events: Events, sender: watch::Sender<Members>) {
    let mut next_update = Instant::now();
    let mut is_outdated = false;
    let mut has_stopped = false;
    while !has_stopped {
        tokio::select! {
            biased;
            () = sender.closed() => return,
            event = events.next() => {
                is_outdated = true;
                has_stopped = event.is_none();
            }
            () = sleep_until(next_update), if is_outdated => {}
        }
        if has_stopped || Instant::now() >= next_update {
            let members = events.members();
            let pause = pause_after(&members);
            if sender.send_if_modified(|shown| replace(shown, members)) {
                next_update = Instant::now() + pause;
            }
            is_outdated = false;
        }
    }
}

/// Returns whether any member differs.
fn replace(shown: &mut Members, members: Members) -> bool {
    let differs = |name: &str| shown.get(name) != members.get(name);
    let has_changed = members.changed_since(shown).iter().any(|name| differs(name.as_str()));
    *shown = members;
    has_changed
}
