//! Fast crash detection (wills): crash-notification connections, and the port probes after a
//! connection closes.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use headcount_swim::{Will, WillStep};

use crate::checkers::traffic::PacketKind;
use crate::network::{Fate, SegmentKind};
use crate::scenario::nodes_of;
use crate::simulation::action::{Action, WillEnd, WillInput};
use crate::simulation::world::{DEADLINE, World};

/// The ends of all connections. Each maps to the opposite end once the watcher has accepted the
/// will.
#[derive(Debug, Default)]
pub(crate) struct Wills(BTreeMap<WillEnd, Option<WillEnd>>);

impl Wills {
    pub(crate) fn carry_out(
        &mut self,
        world: &mut World,
        node: usize,
        process: usize,
        step: WillStep,
    ) {
        let end = |id| WillEnd { node, process, id };
        match step {
            WillStep::Give(id, to, will) => self.give(world, end(id), to, will),
            WillStep::Close(id) => self.close(world, end(id), false),
            WillStep::Knock(id, to) => _ = probe_ports(world, end(id), to),
            _ => {}
        }
    }

    /// The process of a node has ended. Its kernel closes its streams, unless the host is down too.
    pub(crate) fn process_ended(&mut self, world: &mut World, node: usize) {
        for end in self.ends_at(node) {
            match world.nodes[node].silent {
                true => _ = self.0.remove(&end),
                false => self.close(world, end, true),
            }
        }
    }

    /// The host of a node has lost its address. Both ends of its streams time out.
    pub(crate) fn address_lost(&mut self, world: &mut World, node: usize) {
        for own in self.ends_at(node) {
            let other = self.0.remove(&own).flatten();
            for end in other.into_iter().chain([own]) {
                send(world, DEADLINE, end.node, WillInput::Ended { end, in_order: false });
            }
        }
    }

    /// Carries out the hang-up with this number.
    pub(crate) fn hang_up(&mut self, world: &mut World, number: usize) {
        let hang_up = world.scenario.wills.hang_ups[number].clone();
        let all: Vec<String> = world.nodes.iter().map(|node| node.label.clone()).collect();
        let until = world.now + hang_up.down;
        for node in hang_up.nodes.iter().flat_map(|label| nodes_of(label, &all)) {
            if !hang_up.down.is_zero() {
                world.nodes[node].closed_until = until.max(world.nodes[node].closed_until);
                world.ground_truth.ports_close(node, world.now, until);
            }
            for end in self.ends_at(node) {
                self.close(world, end, true);
                send(world, Duration::ZERO, node, WillInput::Ended { end, in_order: true });
            }
        }
    }

    pub(crate) fn receive(&mut self, world: &mut World, node: usize, input: WillInput) {
        let host = &mut world.nodes[node];
        let running = host.running.as_mut().map(|it| (it.clock.local(world.now), it));
        match (input, running) {
            (WillInput::Will { from, to, will }, running) if self.0.contains_key(&from) => {
                let taken = running.filter(|_| host.address == to).and_then(|(now, running)| {
                    let id = running.engine.will_received(now, will)?;
                    Some(WillEnd { node, process: running.process, id })
                });
                match taken {
                    Some(end) => self.0.extend([(from, Some(end)), (end, Some(from))]),
                    None => end_stream(world, node, from, false),
                }
            }
            (WillInput::Ended { end, in_order }, Some((now, running)))
                if running.process == end.process =>
            {
                self.0.remove(&end);
                running.engine.will_stream_ended(now, end.id, in_order);
            }
            (WillInput::PortProbeRefused(end), Some((now, running)))
                if running.process == end.process =>
            {
                running.engine.knock_refused(now, end.id);
            }
            _ => {}
        }
    }

    fn give(&mut self, world: &mut World, from: WillEnd, to: SocketAddr, will: Will) {
        self.0.insert(from, None);
        let watcher = world.owner_of(to).filter(|it| !world.refuses_stream(from.node, *it));
        let arrival = watcher.and_then(|watcher| {
            let opened = handshake(world, from.node, watcher)?;
            Some((watcher, opened + world.transit(from.node, watcher, &[SegmentKind::Body])?))
        });
        let Some((watcher, after)) = arrival else {
            return send(
                world,
                DEADLINE,
                from.node,
                WillInput::Ended { end: from, in_order: false },
            );
        };
        let bytes = will.encode_request(world.config.cluster).len();
        world.checkers.sent(world.now, from.node, PacketKind::Frame, bytes);
        send(world, after, watcher, WillInput::Will { from, to, will });
    }

    fn close(&mut self, world: &mut World, end: WillEnd, in_order: bool) {
        if let Some(other) = self.0.remove(&end).flatten() {
            end_stream(world, end.node, other, in_order);
        }
    }

    fn ends_at(&self, node: usize) -> Vec<WillEnd> {
        self.0.keys().filter(|end| end.node == node).copied().collect()
    }
}

/// Sends the last segment of a stream. If the network does not carry it, the stream breaks.
fn end_stream(world: &mut World, from: usize, end: WillEnd, in_order: bool) {
    let after = world.transit(from, end.node, &[SegmentKind::Body]);
    let in_order = in_order && after.is_some();
    send(world, after.unwrap_or(DEADLINE), end.node, WillInput::Ended { end, in_order });
}

/// A datagram and then a stream go to the host, and their refusals come back. `None` if any of them
/// does not.
fn probe_ports(world: &mut World, end: WillEnd, to: SocketAddr) -> Option<()> {
    let owner = world.owner_of(to)?;
    let host = &world.nodes[owner];
    if host.silent {
        return None;
    }
    if host.running.is_some() && host.is_open(to, world.now) {
        // The port probe uses the flow of the pings.
        let rejected = world.network.firewalls.rejects_datagram(world.now, end.node, owner);
        if !rejected || !world.refuses_stream(end.node, owner) {
            return None;
        }
        // A host that rejects both cannot be told from one whose process has died.
        world.ground_truth.ports_close(owner, world.now, world.now);
    }
    let mut after = handshake(world, end.node, owner)?;
    for (from, to) in [(end.node, owner), (owner, end.node)] {
        match world.network.datagram_fate(from, to, 1) {
            Fate::Drop(_) => return None,
            Fate::Deliver(delivery) => after += delivery.after,
            Fate::Pass => {}
        }
    }
    send(world, after, end.node, WillInput::PortProbeRefused(end));
    Some(())
}

/// How long it takes until a stream is accepted or refused.
fn handshake(world: &mut World, from: usize, to: usize) -> Option<Duration> {
    Some(
        world.transit(from, to, &[SegmentKind::Opening])?
            + world.transit(to, from, &[SegmentKind::Answer])?,
    )
}

fn send(world: &mut World, after: Duration, node: usize, input: WillInput) {
    world.queue.push(world.now + after, Action::Will(node, Box::new(input)));
}
