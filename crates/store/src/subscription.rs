//! Reads the messages of a topic from the keys of their senders.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use headcount_state::Name;

use crate::content::Content;
use crate::store::Store;
use crate::topic::{PREFIX, parse};

/// A subscription remembers its position in this many processes of each name. An earlier process
/// can return, for example after it was displaced.
const PROCESSES_MAX: usize = 4;

/// Beyond this many publishers, a subscription forgets those whose keys the store has dropped. If
/// such a process returns, its last messages are delivered again.
const PUBLISHERS_MIN: usize = 1_024;

/// An item of a subscription: a message, or a notice that messages were missed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Published {
    /// A message that a member published to the subscribed topic.
    Message {
        /// The member that published the message.
        member: Name,
        /// The message payload.
        content: Bytes,
    },
    /// Some of a publisher's messages were missed, because the subscriber was too slow, this node was
    /// disconnected, or they may be from before it started. A publisher uses one message sequence for all topics, so the missed
    /// messages may belong to other topics.
    Missed {
        /// The member that published the missed messages.
        member: Name,
        /// The number of missed messages.
        count: u64,
    },
}

/// Follows a topic. A message that has arrived stays readable when its publisher fails, leaves or
/// restarts, for as long as the store keeps the keys of that process.
#[derive(Clone, Debug)]
pub struct Subscription {
    topic: String,
    takes_old_messages: bool,
    /// The number of the last change that was read: see [`Store::last_change`].
    position: u64,
    /// The number of the last process that was read from [`Store::forgotten`].
    forgotten: u64,
    /// The recent processes of each publisher, as (process id, next expected sequence number).
    next: BTreeMap<Name, Vec<(u64, u64)>>,
    /// The length of `next` at which it is pruned.
    prune_at: usize,
    ready: VecDeque<Published>,
}

impl Subscription {
    /// Subscribes to a topic, from the next message on.
    pub fn new(store: &Store, topic: &str) -> Subscription {
        let topic = topic.to_owned();
        let next = BTreeMap::new();
        let ready = VecDeque::new();
        let mut subscription = Subscription {
            topic,
            takes_old_messages: false,
            position: 0,
            forgotten: 0,
            next,
            prune_at: PUBLISHERS_MIN,
            ready,
        };
        while subscription.read_next_process(store) {
            subscription.ready.clear();
        }
        subscription
    }

    /// Also delivers the [old](Store::expect_old_messages) messages that arrive from now on, instead
    /// of reporting them as missed.
    #[must_use]
    pub fn with_old_messages(self) -> Subscription {
        Subscription { takes_old_messages: true, ..self }
    }

    /// The next message, if there is one. Each member's messages arrive in the order of
    /// publication.
    pub fn next(&mut self, store: &Store) -> Option<Published> {
        while self.ready.is_empty() && self.read_next_process(store) {}
        self.ready.pop_front()
    }

    /// Reads one process that has changed, earlier processes before their successors. Returns false
    /// if there is none.
    fn read_next_process(&mut self, store: &Store) -> bool {
        if let Some((number, name, content)) = store.forgotten().added_after(self.forgotten) {
            self.forgotten = number;
            self.read(store, name, content);
        } else if let Some((_, member)) = store.changed_after(self.position) {
            self.position = member.changed;
            self.read(store, &member.name, &member.content);
        } else {
            return false;
        }
        if self.next.len() > self.prune_at {
            let is_kept = |id| store.knows(id) || store.forgotten().held(id..=id).next().is_some();
            self.next.retain(|name, _| is_kept(name.id()));
            self.prune_at = PUBLISHERS_MIN.max(self.next.len() * 2);
        }
        true
    }

    fn read(&mut self, store: &Store, member: &Name, content: &Content) {
        let values = content.index().prefix(PREFIX);
        let mut messages: Vec<_> = values.filter_map(|(_, value)| parse(value)).collect();
        messages.sort_by_key(|(_, number, ..)| *number);
        let Some((process, ..)) = messages.last().cloned() else { return };
        let processes = self.next.entry(member.clone()).or_default();
        let known = processes.iter().position(|(known, _)| *known == process);
        let mut next = known.map_or(0, |index| processes.remove(index).1);
        let mut missed: u64 = 0;
        let notice = |missed: &mut u64| {
            let count = std::mem::take(missed);
            (count > 0).then(|| Published::Missed { member: member.clone(), count })
        };
        for (_, number, topic, content) in messages {
            let Some(gap) = number.checked_sub(next) else { continue };
            next = number.saturating_add(1);
            missed = missed.saturating_add(gap);
            if topic != self.topic {
                continue;
            }
            if !self.takes_old_messages && store.is_old_message(process, number) {
                missed = missed.saturating_add(1);
            } else {
                self.ready.extend(notice(&mut missed));
                self.ready.push_back(Published::Message { member: member.clone(), content });
            }
        }
        self.ready.extend(notice(&mut missed));
        processes.insert(0, (process, next));
        processes.truncate(PROCESSES_MAX);
    }
}
