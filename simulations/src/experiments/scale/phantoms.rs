//! Phantoms: members without nodes. They make tables large without the cost of as many engines.
//! Each one acknowledges pings at once, and reports the table hash of the node that pings it. So no
//! node ever suspects it or exchanges tables with it.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use headcount_state::{
    Attributes, AttributesVersion, Claim, Instance, KeyIds, Life, Name, Serving, Status, Tags,
    Update, Version,
};
use headcount_swim::Transmit;
use headcount_wire::{
    Body, DEFAULT_BUDGET, DatagramBuilder, DatagramMessage, Heartbeat, PROTOCOL, Target,
};

use crate::simulation::world::World;
use crate::util::random::derive;

/// The network of phantoms, 11.0.0.0/8. No node has an address in it.
const NETWORK: u32 = 0x0b00_0000;

const GENERATION: u64 = 1_893_456_000_000;

/// The record of phantom `number` after this many attribute changes.
pub(super) fn phantom(number: usize, changes: u32) -> Update {
    let drawn = derive(0, "phantom", number as u64).max(1);
    let Some(instance) = Instance::from_u64(drawn) else { unreachable!("one or more") };
    let life = Life { generation: GENERATION, instance };
    let attributes = Attributes {
        version: AttributesVersion::new(life, changes),
        name: name(number),
        address: address(number),
        serving: Serving::Serving,
        zone: String::new(),
        tags: Tags::from([("build".to_owned(), format!("r{changes}"))]),
        protocol: PROTOCOL,
        unreachable: Vec::new(),
        keys: KeyIds::PLAIN,
    };
    let version = Version::new(life, 0, Status::Alive);
    let claim = Claim { id: attributes.name.id(), version, over: None };
    Update { attributes: Some(Arc::new(attributes)), ..Update::claim(claim) }
}

fn address(number: usize) -> SocketAddr {
    SocketAddr::new(IpAddr::V4(Ipv4Addr::from(NETWORK | number as u32)), 7_946)
}

fn number_at(address: SocketAddr) -> Option<usize> {
    let IpAddr::V4(ip) = address.ip() else { return None };
    let bits = u32::from(ip);
    (bits >> 24 == NETWORK >> 24).then_some((bits & !NETWORK) as usize)
}

fn name(number: usize) -> Name {
    let name = Name::new(&format!("phantom-{number}"));
    name.unwrap_or_else(|error| unreachable!("phantom {number}: {error}"))
}

/// Answers a datagram to a phantom. Returns datagrams that still have to be sent: those to
/// nodes. A bare `Compare` of the first node to a phantom goes to the second node instead.
pub(crate) fn answer_for_phantoms(
    world: &mut World,
    node: usize,
    transmit: Transmit,
) -> Option<Transmit> {
    let Some(number) = number_at(transmit.to) else {
        return Some(transmit);
    };
    let cluster = world.config.cluster;
    let datagram = DatagramMessage::decode(cluster, &transmit.bytes, None).ok()?;
    match datagram.body {
        Body::Ping { nonce, target: Some(process) } => {
            let sender = Target { id: name(number).id(), process };
            let heartbeat = Heartbeat { sender, ..datagram.heartbeat };
            let ack = Body::Ack { nonce, responder: None, not_me: false };
            let ack = DatagramBuilder::new(cluster, DEFAULT_BUDGET, &heartbeat, &ack).finish();
            let running = world.nodes[node].running.as_mut()?;
            running.engine.receive(running.clock.local(world.now), transmit.to, &ack);
            None
        }
        Body::Compare if node == 0 && datagram.updates.is_empty() => {
            Some(Transmit { to: world.nodes.get(1)?.address, ..transmit })
        }
        _ => None,
    }
}
