//! Messages: each is delivered once and in order, or reported as missed.

use std::collections::BTreeMap;

use headcount::Node;
use headcount::store::{Changes, Error, Published};
use tokio::time::Instant;

use crate::SECOND;
use crate::hosts::Process;
use crate::keys::STORE_BYTES;
use crate::setup::Random;
use crate::world::{World, at_once, ensure, numbers, value};

/// The most that a message takes of the limit beside its content.
const OVERHEAD_BYTES: usize = 32 + "messages/63".len() + 17 + "topic".len();

pub(crate) struct State {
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
    pub(crate) fn new(node: &Node) -> State {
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
    pub(crate) fn kept_bytes(&self) -> usize {
        let kept = self.published.iter().rev().take(self.recent().max(1));
        kept.map(|(_, bytes)| OVERHEAD_BYTES + bytes).sum()
    }
}

pub(crate) fn publish_any(world: &World, process: &Process, random: &mut Random) {
    let (count, bytes) = random.pick(&[(1, 20), (1, 20), (1, 8_000), (3, 3_000), (40, 20)]);
    (0..count).for_each(|_| publish(world, process, bytes));
}

/// Only the documented limits may refuse a message.
pub(crate) fn publish(world: &World, process: &Process, bytes: usize) {
    let state = &mut *process.messages.borrow_mut();
    let content = value([process.number, state.published.len()], bytes);
    let needed =
        process.keys.borrow().bytes() + state.kept_bytes() + OVERHEAD_BYTES + content.len();
    let result = process.node.store().publish("topic", &content);
    let is_limit =
        if result == Err(Error::TooFast) { state.recent() == 64 } else { needed > STORE_BYTES };
    ensure!(world, Messages, result.is_ok() || is_limit, "{process}: {result:?}");
    state.published.extend(result.is_ok().then(|| (Instant::now(), content.len())));
}

pub(crate) fn read(world: &World, reader: &Process) {
    let state = &mut *reader.messages.borrow_mut();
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
                // Only an earlier process with that name leaves a rest.
                let is_right = rest.is_some_and(|rest| rest == 0 || publisher >= world.setup.size);
                ensure!(
                    world,
                    Messages,
                    is_right,
                    "{reader} gets {number} of process {publisher}, not {next}"
                );
                *missed = rest.unwrap_or(0);
            }
        }
    }
}

pub(crate) fn has_last(world: &World, reader: &Process, publisher: &Process) -> bool {
    read(world, reader);
    let (published, state) =
        (publisher.messages.borrow().published.len(), reader.messages.borrow());
    let missed = state.missed.get(publisher.node.name()).copied().unwrap_or(0);
    let next = state.next.get(&publisher.number).copied().unwrap_or(0);
    (next..=next + missed).contains(&published)
}

/// The subscription of a stopped node delivers what had arrived, and then ends.
pub(crate) fn check_ended(world: &World, process: &Process) {
    read(world, process);
    let next = at_once(process.messages.borrow_mut().subscription.next());
    ensure!(world, Messages, next == Some(None), "the subscription of {process} outlives its node");
}
