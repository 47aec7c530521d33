//! The keys of members: a store beside each engine, and its requests.
//!
//! A request takes a connection of its own. The network decides when it and its reply arrive, or
//! that they never do.

use std::time::Duration;

use bytes::Bytes;
use headcount_state::MemberId;
use headcount_store::{Batch, Limits, MapName, Message, Output, Store};
use headcount_swim::{Event, follow_members};
use headcount_wire::{decode_store_message, encode_store_message, store_room};

use crate::checkers::traffic::PacketKind;
use crate::checkers::{NodeId, Text, text};
use crate::network::SegmentKind;
use crate::scenario::WriteFault;
use crate::simulation::action::{Action, Call, CallContent};
use crate::simulation::node::{EPOCH_MS, Running};
use crate::simulation::world::{DEADLINE, World};
use crate::util::random::derive;

/// Starts and drives the stores of all processes.
#[derive(Debug, Default)]
pub(crate) struct Stores {
    /// Number of requests for keys.
    calls: u64,
    /// The rules of new stores.
    #[cfg(feature = "planted-bugs")]
    rules: headcount_store::Rules,
}

impl Stores {
    #[cfg(feature = "planted-bugs")]
    pub(crate) fn set_rules(&mut self, rules: headcount_store::Rules) {
        self.rules = rules;
    }

    /// Gives a new process a store.
    pub(crate) fn start(&self, world: &mut World, index: usize) {
        let node = &mut world.nodes[index];
        let Some(running) = node.running.as_mut() else { return };
        let datagram_bytes = store_room(world.config.datagram_budget);
        // The highest `member_bytes` that a node allows, for scenarios with much data.
        let limits = Limits { datagram_bytes, member_bytes: 16 << 20, ..Limits::default() };
        let seed = derive(world.seed, "store", running.process as u64);
        let now = running.clock.local(world.now);
        let own = running.engine.table().own_life();
        let mut store = Store::new(now, &node.name, own.instance, limits, seed);
        // All wall clocks are right here: writes from more than an hour ahead would be refused.
        store.set_unix_time(now, EPOCH_MS + world.now.as_millis());
        running.store = Some(Box::new(store));
        #[cfg(feature = "planted-bugs")]
        if let Some(store) = &mut running.store {
            store.set_rules(self.rules);
        }
    }

    /// Passes messages between the store of a node and its engine. Returns whether the engine has
    /// something to send.
    pub(crate) fn drive(&mut self, world: &mut World, node: usize) -> bool {
        let now = world.now;
        let Some(running) = world.nodes[node].running.as_mut() else { return false };
        let Some(store) = running.store.as_mut() else { return false };

        let local = running.clock.local(now);
        store.set_own_instance(running.engine.table().own_life().instance);
        while let Some(input) = running.engine.poll_store() {
            let bytes = input.news.as_ref().map_or(0, Bytes::len);
            world.checkers.keys.received(running.process, bytes);
            input.pass_to(store, local);
        }
        store.tick(local);
        world.checkers.keys.observe(now, running.process, store);
        running.engine.set_store_hash(store.sum());

        let mut requests = Vec::new();
        let mut sent = false;
        while let Some(output) = store.poll_output() {
            match output {
                Output::Tell(peer, message) => {
                    let news = encode_store_message(&message);
                    world.checkers.keys.sent(&message, news.len());
                    running.engine.send_store_news(peer, news.into());
                    sent = true;
                }
                Output::Ask(peer, message) => requests.push((peer, message)),
            }
        }
        requests.into_iter().for_each(|(peer, message)| self.ask(world, node, peer, &message));
        sent
    }

    fn ask(&mut self, world: &mut World, node: usize, peer: MemberId, message: &Message) {
        let Some(running) = world.nodes[node].running.as_ref() else { return };
        let address = running.engine.table().get(peer).map(|record| record.attributes.address);
        let caller = running.process;
        let other = address.and_then(|address| world.owner_of(address));
        self.calls += 1;
        let number = self.calls;
        let request = Bytes::from(encode_store_message(message));
        world.checkers.keys.sent(message, request.len());
        if let Some(running) = world.nodes[node].running.as_mut() {
            running.calls.insert(peer, number);
        }
        let call = |at, other, content| Call { at, other, caller, number, peer, content };
        let other = other.filter(|other| !world.refuses_stream(node, *other));
        let gives_up = world.now + if other.is_some() { DEADLINE } else { Duration::ZERO };
        let failed = call(node, node, CallContent::Reply(None));
        world.queue.push(gives_up, Action::Call(Box::new(failed)));
        if let Some(other) = other {
            let kinds = [SegmentKind::Opening, SegmentKind::Answer, SegmentKind::Body];
            carry(
                world,
                node,
                &kinds,
                request.len(),
                call(other, node, CallContent::Request(request)),
            );
        }
    }
}

/// Tells the store of a node what happened to a member.
pub(crate) fn follow_member(world: &mut World, node: usize, event: &Event) {
    let Some(running) = world.nodes[node].running.as_mut() else { return };
    let Some(store) = running.store.as_mut() else { return };
    follow_members(store, event);
    if let Event::Forgotten(id) = event {
        world.checkers.keys.forgotten(running.process, *id);
    }
}

/// Tells the store of a node about all members that its engine knows.
pub(crate) fn follow_all_members(world: &mut World, node: usize) {
    let Some(running) = world.nodes[node].running.as_mut() else { return };
    let Some(store) = running.store.as_mut() else { return };
    let now = running.clock.local(world.now);
    follow_members(store, &Event::Snapshot(running.engine.snapshot(now)));
}

/// Carries a request or a reply to its node, unless that takes too long.
fn carry(world: &mut World, from: usize, segments: &[SegmentKind], bytes: usize, call: Call) {
    world.checkers.sent(world.now, from, PacketKind::Call, bytes);
    if let Some(after) = world.transfer(from, call.at, segments, bytes) {
        world.queue.push(world.now + after, Action::Call(Box::new(call)));
    }
}

/// A request or a reply arrives. False if nobody waits for that reply.
pub(crate) fn receive_call(world: &mut World, call: Call) -> bool {
    let Call { at, other, caller, number, peer, content } = call;
    let running = world.nodes[at].running.as_mut();
    if let Some(running) = &running {
        world.checkers.keys.received(running.process, content.len());
    }

    match content {
        CallContent::Request(request) => {
            let store = running.and_then(|running| running.store.as_mut());
            let reply = store.and_then(|store| {
                let reply = store.answer_at(world.now, &decode_store_message(&request).ok()?);
                let bytes = Bytes::from(encode_store_message(&reply));
                world.checkers.keys.sent(&reply, bytes.len());
                Some(bytes)
            });
            let bytes = reply.as_ref().map_or(0, Bytes::len);
            let content = CallContent::Reply(reply);
            let reply = Call { at: other, other: at, caller, number, peer, content };
            carry(world, at, &[SegmentKind::Body], bytes, reply);
        }
        CallContent::Reply(reply) => {
            let waits = |running: &&mut Running| {
                running.process == caller && running.calls.get(&peer) == Some(&number)
            };
            let Some(running) = running.filter(waits) else { return false };
            running.calls.remove(&peer);
            let now = running.clock.local(world.now);
            let reply = reply.and_then(|reply| decode_store_message(&reply).ok());
            if let Some(store) = &mut running.store {
                store.answered(now, peer, reply.as_ref());
            }
        }
    }
    true
}

/// A node writes keys, for the `number`th time. `None` if it has no store.
pub(crate) fn write_keys(
    world: &mut World,
    node: usize,
    write: &WriteFault,
    number: u64,
) -> Option<Result<(), Text>> {
    let running = world.nodes[node].running.as_mut()?;
    let store = running.store.as_mut()?;
    let now = running.clock.local(world.now);
    let mut batch = Batch::default();
    let mut value = [number, node as u64].map(u64::to_le_bytes).concat();
    value.resize(write.bytes, 0);
    let value = (!write.delete).then(|| Bytes::from(value));
    let keys = write.keys as u64;
    let first = (number - 1) * write.batch as u64;
    let map = MapName { name: "shared".into(), lifetime_s: 0 };

    let mut written = Ok(());
    for key in (first..first + write.batch as u64).map(|key| format!("{:0>24}", key % keys)) {
        match &value {
            value if write.shared => {
                written = written.and(store.put(now, &map, &*key, value.clone(), None).map(drop));
                let held = store.held_entry(&map, &key);
                held.into_iter().for_each(|held| world.checkers.keys.past.written(world.now, held));
            }
            Some(value) => drop(batch.set(key, value.clone())),
            None => drop(batch.delete(key)),
        }
    }

    let written = written.and(store.write(now, batch).map(drop));
    Some(written.map_err(|error| text!(NodeId(node), " cannot write: {error}")))
}
