//! Several engines on a simulated network with a fixed latency. A rule decides which datagrams and
//! streams get through.

#![allow(unreachable_pub, reason = "a module of the test program")]

use std::cell::Cell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use headcount_state::{
    Attributes, AttributesVersion, Claim, Instance, KeyIds, Life, MemberId, Name, Serving, Status,
    Tags, Time, Update, Version,
};
use headcount_swim::{Config, Engine, Event, Identity, StreamEnd, StreamId, StreamStep};
use headcount_wire::{Body, ClusterId, DatagramBuilder, DatagramMessage, Heartbeat, Target};

pub const LATENCY: Duration = Duration::from_millis(1);

/// Whether datagrams and streams from the first node reach the second one.
pub type Rule = Box<dyn Fn(usize, usize) -> bool>;

/// Replaces the heartbeat in a datagram of a node, if it returns one.
pub type Forgery = Box<dyn Fn(Time, usize, &DatagramMessage) -> Option<Heartbeat>>;

/// Timeout of streams that get no answer.
pub const STREAM_TIMEOUT: Duration = Duration::from_secs(5);

pub struct Net {
    pub now: Time,
    pub engines: Vec<Option<Engine>>,
    pub events: Vec<(Time, usize, Event)>,
    pub passes: Rule,
    /// A further rule for datagrams alone.
    pub datagrams_pass: Rule,
    /// Whether streams can be opened.
    pub streams: bool,
    /// Streams break after this many frames.
    pub stream_frames: usize,
    /// Streams to unreachable nodes hang until they time out. Otherwise they are refused.
    pub streams_hang: bool,
    /// Changes datagrams on their way.
    pub forgery: Forgery,
    /// Datagrams with updates are lost.
    pub drop_updates: bool,
    /// All datagrams sent, decoded, with time and sender.
    pub log: Vec<(Time, usize, DatagramMessage)>,
    /// All streams that engines wanted to open, with caller and destination.
    pub calls: Vec<(usize, StreamId, SocketAddr)>,
    in_flight: BTreeMap<(Time, u64), Flight>,
    hanging: BTreeMap<(Time, u64), (usize, StreamId)>,
    next_seq: Cell<u64>,
    /// Time that a datagram takes.
    pub latency: Duration,
    /// The address of a node, if it is not the advertised one.
    pub bound: BTreeMap<usize, SocketAddr>,
    /// The node that a load balancer picks for the streams of a caller to this address.
    pub balanced: BTreeMap<(usize, SocketAddr), usize>,
    /// The source address of a node's datagrams, if a NAT rewrites it. Replies to it arrive.
    pub sources: BTreeMap<usize, SocketAddr>,
    /// The number of bytes that were sent in datagrams to addresses without a node.
    pub stray_bytes: usize,
}

struct Flight {
    from: SocketAddr,
    to: usize,
    bytes: Vec<u8>,
}

pub fn config() -> Config {
    Config::new(ClusterId::of("test"))
}

pub fn address(node: usize) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, 1 + node as u8], 7946))
}

pub fn name(node: usize) -> String {
    format!("n{node}")
}

pub fn id(node: usize) -> MemberId {
    MemberId::of(&name(node))
}

pub fn identity(name: &str, address: SocketAddr, generation: u64, instance: u64) -> Identity {
    Identity {
        name: Name::new(name).expect("a name"),
        address,
        life: Life { generation, instance: Instance::from_u64(instance).expect("not zero") },
        tags: Tags::new(),
        zone: String::new(),
        serving: Serving::Serving,
        keys: KeyIds::PLAIN,
    }
}

/// The attributes of a member.
#[allow(dead_code, reason = "each test file uses the part that it needs")]
pub fn attributes(name: &str, address: SocketAddr, life: Life, counter: u32) -> Attributes {
    Attributes {
        version: AttributesVersion::new(life, counter),
        name: Name::new(name).expect("a name"),
        address,
        serving: Serving::Serving,
        zone: String::new(),
        tags: Tags::new(),
        protocol: headcount_wire::PROTOCOL,
        unreachable: Vec::new(),
        keys: KeyIds::PLAIN,
    }
}

/// An update with these attributes, and a claim about the same life.
#[allow(dead_code, reason = "each test file uses the part that it needs")]
pub fn update(attributes: Attributes, incarnation: u32, status: Status) -> Update {
    let version = Version::new(attributes.version.life, incarnation, status);
    let claim = Claim { id: attributes.name.id(), version, over: None };
    Update { attributes: Some(Arc::new(attributes)), ..Update::claim(claim) }
}

/// The bytes of a datagram from `sender`.
#[allow(dead_code, reason = "each test file uses the part that it needs")]
pub fn datagram(sender: &Engine, cluster: ClusterId, body: &Body, updates: &[Update]) -> Vec<u8> {
    let table = sender.table();
    let heartbeat = Heartbeat {
        sender: Target::of(table.own_id(), table.own_life()),
        seq: u32::MAX / 2,
        view: table.summary().view_id as u32,
        sync: table.summary().sync,
        dead: table.summary().dead as u32,
        vitals: None,
        clock: None,
        epoch: 0,
        grade: 0,
        store: 0,
    };
    let budget = sender.config().datagram_budget;
    let mut datagram = DatagramBuilder::new(cluster, budget, &heartbeat, body);
    assert!(updates.iter().all(|update| datagram.push(update)));
    datagram.finish().to_vec()
}

/// The bytes of the same datagram with another heartbeat.
fn forged(sender: &Engine, heartbeat: &Heartbeat, original: &DatagramMessage) -> Vec<u8> {
    let Config { cluster, datagram_budget, .. } = *sender.config();
    let mut datagram = DatagramBuilder::new(cluster, datagram_budget, heartbeat, &original.body);
    _ = original.updates.iter().all(|update| datagram.push(update));
    datagram.finish().to_vec()
}

#[allow(dead_code, reason = "each test file uses the part that it needs")]
impl Net {
    /// Nodes that do not know each other.
    pub fn new(nodes: usize, config: &Config) -> Net {
        let engine = |node: usize| {
            let own = identity(&name(node), address(node), 1_000, 100 + node as u64);
            Engine::new(config.clone(), own, node as u64, Time::ZERO).expect("an engine")
        };
        Net {
            now: Time::ZERO,
            engines: (0..nodes).map(|node| Some(engine(node))).collect(),
            events: Vec::new(),
            passes: Box::new(|_, _| true),
            datagrams_pass: Box::new(|_, _| true),
            streams: true,
            stream_frames: usize::MAX,
            streams_hang: false,
            forgery: Box::new(|_, _, _| None),
            drop_updates: false,
            log: Vec::new(),
            calls: Vec::new(),
            in_flight: BTreeMap::new(),
            hanging: BTreeMap::new(),
            next_seq: Cell::new(0),
            latency: LATENCY,
            bound: BTreeMap::new(),
            balanced: BTreeMap::new(),
            sources: BTreeMap::new(),
            stray_bytes: 0,
        }
    }

    /// Nodes that have joined through the first one and know each other.
    pub fn converged(nodes: usize, config: &Config) -> Net {
        let mut net = Net::new(nodes, config);
        for node in 1..nodes {
            net.join(node, 0);
        }
        net.run(config.period * 6);
        for node in 0..nodes {
            assert_eq!(net.count(node, Status::Alive), nodes, "views of {node} at the start");
        }
        net.events.clear();
        net.log.clear();
        net
    }

    /// The same after 20 s, so that all nodes have measured their links. Streams to unreachable
    /// nodes hang.
    pub fn warmed_up(nodes: usize) -> Net {
        Net::warmed_up_with(nodes, &config())
    }

    /// The same without pings to random members, so that only the observer whose turn it is pings a
    /// member.
    pub fn in_turns(nodes: usize) -> Net {
        Net::warmed_up_with(
            nodes,
            &Config { exchange_interval: Duration::from_secs(3_600), ..config() },
        )
    }

    fn warmed_up_with(nodes: usize, config: &Config) -> Net {
        let mut net = Net::converged(nodes, config);
        net.run(Duration::from_secs(20));
        net.events.clear();
        net.log.clear();
        net.streams_hang = true;
        net
    }

    pub fn join(&mut self, node: usize, seed: usize) {
        let now = self.now;
        self.engine(node).join(now, address(seed));
        self.engine(node).set_seeds(vec![address(seed)]);
        self.pump(node);
    }

    pub fn engine(&mut self, node: usize) -> &mut Engine {
        self.engines[node].as_mut().expect("a running node")
    }

    /// Stops a node. It does not leave.
    pub fn kill(&mut self, node: usize) -> Engine {
        self.engines[node].take().expect("a running node")
    }

    pub fn status(&self, at: usize, of: usize) -> Option<Status> {
        self.engines[at].as_ref().and_then(|e| e.member(id(of))).map(|m| m.status())
    }

    pub fn count(&self, at: usize, status: Status) -> usize {
        let engine = self.engines[at].as_ref().expect("a running node");
        engine.members().filter(|m| m.status() == status).count()
    }

    /// The events of one node.
    pub fn events_at(&self, node: usize) -> impl Iterator<Item = &Event> {
        self.events.iter().filter(move |(_, at, _)| *at == node).map(|(_, _, event)| event)
    }

    pub fn run(&mut self, span: Duration) {
        let end = self.now + span;
        self.run_until(end, |_| false);
    }

    /// Runs until `done`, but at most until `end`. Returns whether it was done.
    pub fn run_until(&mut self, end: Time, done: impl Fn(&Net) -> bool) -> bool {
        for node in 0..self.engines.len() {
            self.pump(node);
        }
        while !done(self) {
            let timers = self.engines.iter().flatten().filter_map(Engine::poll_timeout);
            let arrivals = self.in_flight.keys().next().map(|(at, _)| *at);
            let timeouts = self.hanging.keys().next().map(|(at, _)| *at);
            let Some(next) = timers.chain(arrivals).chain(timeouts).min().filter(|at| *at <= end)
            else {
                self.now = end;
                return done(self);
            };
            self.now = next.max(self.now);
            self.step();
        }
        true
    }

    /// Delivers all datagrams, including the answers that they cause. No timer fires.
    pub fn deliver(&mut self) {
        for node in 0..self.engines.len() {
            self.pump(node);
        }
        while let Some((at, _)) = self.in_flight.keys().next() {
            self.now = self.now.max(*at);
            self.arrive();
        }
    }

    fn step(&mut self) {
        self.arrive();
        let now = self.now;
        while let Some(stream) = self.hanging.first_entry().filter(|s| s.key().0 <= now) {
            let (node, id) = stream.remove();
            if let Some(engine) = &mut self.engines[node] {
                engine.stream_closed(now, id, StreamEnd::Failed("timed out".to_owned()));
                self.pump(node);
            }
        }
        for node in 0..self.engines.len() {
            let due = |e: &Engine| e.poll_timeout().is_some_and(|at| at <= now);
            if let Some(engine) = self.engines[node].as_mut().filter(|e| due(e)) {
                engine.tick(now);
                self.pump(node);
            }
        }
    }

    fn arrive(&mut self) {
        let now = self.now;
        while let Some(flight) = self.in_flight.first_entry().filter(|f| f.key().0 <= now) {
            let flight = flight.remove();
            if let Some(engine) = &mut self.engines[flight.to] {
                engine.receive(now, flight.from, &flight.bytes);
                self.pump(flight.to);
            }
        }
    }

    /// Sends everything that a node wants to send, and records its events.
    pub fn pump(&mut self, node: usize) {
        let now = self.now;
        loop {
            let Some(engine) = &mut self.engines[node] else { return };
            while let Some(event) = engine.poll_event() {
                self.events.push((now, node, event));
            }
            if let Some(transmit) = engine.poll_transmit(now) {
                assert!(transmit.bytes.len() <= engine.config().datagram_budget);
                let cluster = engine.config().cluster;
                let datagram = DatagramMessage::decode(cluster, &transmit.bytes, None)
                    .expect("a valid datagram");
                let bytes = match (self.forgery)(now, node, &datagram) {
                    Some(heartbeat) => forged(engine, &heartbeat, &datagram),
                    None => transmit.bytes.to_vec(),
                };
                let dropped = self.drop_updates && !datagram.updates.is_empty();
                self.log.push((now, node, datagram));
                let advertised = engine.table().own_attributes().address;
                let own = *self.sources.get(&node).or(self.bound.get(&node)).unwrap_or(&advertised);
                let behind_nat = self.sources.iter().find(|(_, source)| **source == transmit.to);
                let to = behind_nat.map(|(node, _)| *node).or_else(|| self.node_at(transmit.to));
                self.stray_bytes += if to.is_none() { bytes.len() } else { 0 };
                let passes =
                    |to: &usize| (self.passes)(node, *to) && (self.datagrams_pass)(node, *to);
                if let Some(to) = to.filter(|to| !dropped && passes(to)) {
                    let seq = self.next_seq.get();
                    self.next_seq.set(seq + 1);
                    let flight = Flight { from: own, to, bytes };
                    self.in_flight.insert((now + self.latency, seq), flight);
                }
            } else if let Some(open) = engine.poll_stream() {
                self.open_stream(node, open.id, open.to);
            } else {
                return;
            }
        }
    }

    fn node_at(&self, address: SocketAddr) -> Option<usize> {
        let mut engines = self.engines.iter().enumerate();
        let at = |(node, engine): (usize, &Option<Engine>)| {
            let advertised = engine.as_ref().map(|it| it.table().own_attributes().address);
            advertised.is_some_and(|it| *self.bound.get(&node).unwrap_or(&it) == address)
        };
        engines.position(at)
    }

    /// Runs a stream to its end at once, without latency.
    fn open_stream(&mut self, caller: usize, id: StreamId, to: SocketAddr) {
        let now = self.now;
        self.calls.push((caller, id, to));
        let node = self.balanced.get(&(caller, to)).copied().or(self.node_at(to));
        let node = node.filter(|node| self.streams && (self.passes)(caller, *node));
        let server = node.filter(|node| (self.passes)(*node, caller));
        let from = address(caller);
        let Some(server) = server else {
            if self.streams_hang {
                let seq = self.next_seq.get();
                self.next_seq.set(seq + 1);
                self.hanging.insert((now + STREAM_TIMEOUT, seq), (caller, id));
                return;
            }
            self.engine(caller).stream_closed(now, id, StreamEnd::Refused);
            return;
        };
        let Some(accepted) = self.engine(server).stream_accepted(now, from) else {
            let end = StreamEnd::Failed("dropped".to_owned());
            self.engine(caller).stream_closed(now, id, end);
            return;
        };
        let ends = [(caller, id), (server, accepted)];
        let mut waiting = 0;
        let mut turn = 0;
        let mut frames = 0;
        while waiting < 2 {
            if frames == self.stream_frames {
                for (node, id) in ends {
                    let end = StreamEnd::Failed("broken".to_owned());
                    self.engine(node).stream_closed(now, id, end);
                }
                break;
            }
            let ((node, id), (other, other_id)) = (ends[turn], ends[1 - turn]);
            match self.engine(node).stream_next(now, id) {
                StreamStep::Send(bytes) => {
                    waiting = 0;
                    frames += 1;
                    self.engine(other).stream_frame(now, other_id, &bytes[4..]);
                }
                StreamStep::Receive => {
                    waiting += 1;
                    turn = 1 - turn;
                }
                StreamStep::Close => {
                    self.engine(other).stream_closed(now, other_id, StreamEnd::Finished);
                    break;
                }
            }
        }
        assert!(waiting < 2, "both ends of a stream wait to receive");
        self.pump(server);
    }
}
