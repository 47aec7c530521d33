//! Address translation: sources that differ from the advertised addresses, and a load balancer.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use headcount_state::Time;

use crate::scenario::{ExtraFaultKind, Protocol};
use crate::simulation::addresses::{Addresses, PORT, Source, address};
use crate::simulation::node::Node;
use crate::util::random::Random;

/// The virtual address of the load balancer.
pub(crate) const BALANCER: SocketAddr =
    SocketAddr::new(IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)), PORT);

/// A sidecar has one connection for each peer. Its port is the last two bytes of that peer's
/// address.
const SIDECAR: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 6));

const MAPPED_PORT: u16 = 17_946;

/// Second addresses are in 100.0.0.0/8, with the host part of the first ones.
const SECOND_NETWORK: u8 = 100;
const FIRST_NETWORK: u8 = 10;

/// The load balancer forgets a flow of datagrams whose client has been idle for this long.
const FLOW_TIMEOUT: Duration = Duration::from_secs(30);

impl Source {
    /// The address, if the sender advertises `advertised`.
    pub(crate) fn address(self, advertised: SocketAddr) -> SocketAddr {
        match self {
            Source::Advertised => advertised,
            Source::MappedPort => SocketAddr::new(advertised.ip(), MAPPED_PORT),
            Source::SecondAddress => in_network(advertised, SECOND_NETWORK),
            Source::Sidecar => match advertised.ip() {
                IpAddr::V4(ip) => SocketAddr::new(SIDECAR, ip.to_bits() as u16),
                IpAddr::V6(_) => advertised,
            },
            Source::Balancer => BALANCER,
        }
    }
}

#[derive(Debug)]
struct Translation {
    kind: ExtraFaultKind,
    /// `None`: all nodes.
    nodes: Option<Vec<usize>>,
}

/// The translations in force, by the numbers of their faults.
#[derive(Debug)]
pub(crate) struct Translations {
    active: BTreeMap<usize, Translation>,
    /// By client of the load balancer: the backend of its datagrams, and when it sent the last one.
    flows: BTreeMap<usize, (usize, Time)>,
    /// Number of packets that each fault translated.
    translated: BTreeMap<usize, u64>,
    random: Random,
}

impl Translations {
    pub(crate) fn new(seed: u64) -> Translations {
        Translations {
            active: BTreeMap::new(),
            flows: BTreeMap::new(),
            translated: BTreeMap::new(),
            random: Random::new(seed, "load balancer"),
        }
    }

    pub(crate) fn add(&mut self, fault: usize, kind: ExtraFaultKind, nodes: Option<Vec<usize>>) {
        self.active.insert(fault, Translation { kind, nodes });
    }

    pub(crate) fn remove(&mut self, fault: usize) {
        self.active.remove(&fault);
    }

    pub(crate) fn translated_by(&self, fault: usize) -> u64 {
        self.translated.get(&fault).copied().unwrap_or_default()
    }

    /// The source of a packet from one node to another.
    pub(crate) fn source(&mut self, now: Time, from: usize, to: usize, by: Protocol) -> Source {
        if self.active.is_empty() {
            return Source::Advertised;
        }
        let is_reply = by == Protocol::Udp && self.flow(now, to) == Some(from);
        if self.applies(ExtraFaultKind::Sidecar, to) {
            Source::Sidecar
        } else if is_reply && self.applies(ExtraFaultKind::LoadBalancer, from) {
            Source::Balancer
        } else if self.applies(ExtraFaultKind::SecondAddress, from) {
            Source::SecondAddress
        } else if by == Protocol::Udp && self.applies(ExtraFaultKind::PortMapping, from) {
            Source::MappedPort
        } else {
            Source::Advertised
        }
    }

    /// The advertised address at which a packet to `to` arrives. `to` itself if nothing translates
    /// it.
    pub(crate) fn destination(
        &mut self,
        now: Time,
        (nodes, addresses): (&[Node], &Addresses),
        from: usize,
        to: SocketAddr,
        by: Protocol,
    ) -> SocketAddr {
        if self.active.is_empty() {
            return to;
        }

        if to == BALANCER {
            return self.balance(now, nodes, from, by).map_or(to, |node| nodes[node].address);
        }
        // A reply takes the connection of its request, as in the TCP-only transport. A new stream
        // cannot.
        if to.ip() == SIDECAR && by == Protocol::Udp {
            let [high, low] = to.port().to_be_bytes();
            return SocketAddr::from(([FIRST_NETWORK, 0, high, low], PORT));
        }

        let first = SocketAddr::new(in_network(to, FIRST_NETWORK).ip(), PORT);
        let Some(number) = addresses.number(first) else { return to };
        let kind = if to == Source::SecondAddress.address(first) {
            ExtraFaultKind::SecondAddress
        } else if to == Source::MappedPort.address(first) && by == Protocol::Udp {
            ExtraFaultKind::PortMapping
        } else {
            return to;
        };
        let is_mapped = addresses.owner(number).is_some_and(|node| self.applies(kind, node));
        if is_mapped { address(number) } else { to }
    }

    /// The backend that gets a packet of this client.
    fn balance(&mut self, now: Time, nodes: &[Node], client: usize, by: Protocol) -> Option<usize> {
        let kind = ExtraFaultKind::LoadBalancer;
        let is_ready = |node: &usize| nodes[*node].is_member() && self.fault(kind, *node).is_some();
        let ready: Vec<usize> = (0..nodes.len()).filter(is_ready).collect();
        let drawn = *ready.get(self.random.below(ready.len()))?;
        self.applies(kind, drawn);
        if by == Protocol::Tcp {
            return Some(drawn);
        }
        let backend = self.flow(now, client).filter(|it| ready.contains(it)).unwrap_or(drawn);
        self.flows.insert(client, (backend, now));
        Some(backend)
    }

    fn flow(&self, now: Time, client: usize) -> Option<usize> {
        let (backend, used) = self.flows.get(&client)?;
        (now.since(*used) < FLOW_TIMEOUT).then_some(*backend)
    }

    /// Whether a fault of this kind affects the node. Counts a packet for it.
    fn applies(&mut self, kind: ExtraFaultKind, node: usize) -> bool {
        let Some(fault) = self.fault(kind, node) else { return false };
        *self.translated.entry(fault).or_default() += 1;
        true
    }

    fn fault(&self, kind: ExtraFaultKind, node: usize) -> Option<usize> {
        let covers = |it: &Translation| it.nodes.as_ref().is_none_or(|nodes| nodes.contains(&node));
        self.active.iter().find(|(_, it)| it.kind == kind && covers(it)).map(|(fault, _)| *fault)
    }
}

/// The address with another first byte.
fn in_network(address: SocketAddr, network: u8) -> SocketAddr {
    let IpAddr::V4(ip) = address.ip() else { return address };
    let [_, a, b, c] = ip.octets();
    SocketAddr::from(([network, a, b, c], address.port()))
}
