//! Messages: each is delivered once and in order, or reported as missed.

use std::collections::BTreeMap;

use headcount::Node;
use headcount::store::{Changes, Error, Published};
use tokio::time::Instant;

use super::keys::STORE_BYTES;
use super::world::{Process, World};
use super::{SECOND, at_once, numbers, value};

/// The most that a message takes of the limit beside its content.
const OVERHEAD_BYTES: usize = 32 + "messages/63".len() + 17 + "topic".len();

pub(super) struct State {
    /// The time and the length of each message that this process has published.
    published: Vec<(Instant, usize)>,
    subscription: Changes<Published>,
    /// The number of the next message of each process.
    next: BTreeMap<usize, usize>,
    /// The missed messages of each member that no later message has shown. A first catch-up causes
    /// such a notice, which names no process.
    missed: BTreeMap<String, usize>,
}

impl State {
    pub(super) fn new(node: &Node) -> State {
        let subscription = node.store().subscribe("topic");
        State {
            published: Vec::new(),
            subscription,
            next: BTreeMap::new(),
            missed: BTreeMap::new(),
        }
    }

    fn recent(&self) -> usize {
        self.published.iter().filter(|(at, _)| at.elapsed() < 5 * SECOND).count()
    }

    /// What the messages take that need not make room: the recent ones, and the newest.
    pub(super) fn kept_bytes(&self) -> usize {
        let kept = self.published.iter().rev().take(self.recent().max(1));
        kept.map(|(_, bytes)| OVERHEAD_BYTES + bytes).sum()
    }
}

pub(super) fn publish_any(world: &mut World, process: &Process) {
    let (count, bytes) = [(1, 20), (1, 20), (1, 8_000), (3, 3_000), (40, 20)][world.pick(5)];
    (0..count).for_each(|_| publish(process, bytes));
}

/// Only the documented limits may refuse a message.
pub(super) fn publish(process: &Process, bytes: usize) {
    let mut state = process.state();
    let content = value([process.number, state.messages.published.len()], bytes);
    let needed = state.keys.bytes() + state.messages.kept_bytes() + OVERHEAD_BYTES + content.len();
    match process.node.store().publish("topic", &content) {
        Ok(()) => state.messages.published.push((Instant::now(), content.len())),
        Err(Error::TooFast) => assert_eq!(state.messages.recent(), 64),
        Err(error) => assert!(needed > STORE_BYTES, "{process}: {error}"),
    }
}

pub(super) fn read(reader: &Process) {
    let state = &mut reader.state().messages;
    while let Some(published) = at_once(state.subscription.next()).flatten() {
        match published {
            Published::Missed { member, count } => {
                *state.missed.entry(member.to_string()).or_default() += count as usize;
            }
            Published::Message { member, content } => {
                let [publisher, number] = numbers(&content);
                let next = state.next.insert(publisher, number + 1).unwrap_or(0);
                let missed = state.missed.entry(member.to_string()).or_default();
                let rest = number.checked_sub(next).and_then(|gap| missed.checked_sub(gap));
                *missed =
                    rest.unwrap_or_else(|| panic!("{number} of process {publisher} at {reader}"));
                // Only a process from before the reader leaves a rest.
                assert!(*missed == 0 || reader.number > 0, "{missed} too many at {reader}");
            }
        }
    }
}

pub(super) fn has_last(reader: &Process, publisher: &Process) -> bool {
    let published = publisher.state().messages.published.len();
    let state = &reader.state().messages;
    let missed = state.missed.get(publisher.node.name()).copied().unwrap_or(0);
    let next = state.next.get(&publisher.number).copied().unwrap_or(0);
    (next..=next + missed).contains(&published)
}

pub(super) fn differ(reader: &Process, publisher: &Process) -> Option<&'static str> {
    read(reader);
    (!has_last(reader, publisher)).then_some("their messages")
}

/// The subscription of a stopped node delivers what had arrived, and then ends.
pub(super) fn check_ended(process: &Process) {
    read(process);
    assert_eq!(at_once(process.state().messages.subscription.next()), Some(None), "{process}");
}
