//! All members but the measured node, on one UDP socket. They answer its pings, and send it their
//! changes.

use std::net::{SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use headcount_state::{
    Attributes, AttributesVersion, Claim, Instance, KeyIds, Life, Limits, Name, Serving, Status,
    Table, Tags, Time, Trust, Update, Version,
};
use headcount_wire::{
    Body, ClusterId, DEFAULT_BUDGET, DatagramBuilder, DatagramMessage, Heartbeat, PROTOCOL, Target,
};

pub(crate) const CLUSTER: &str = "benchmark";

/// The tag that holds the number of a member's latest change.
pub(crate) const TAG: &str = "change";

const GOSSIP: Body = Body::Gossip { table: None };

pub(crate) fn name(member: usize) -> String {
    format!("n{member}")
}

pub(crate) struct Peers {
    socket: UdpSocket,
    node: SocketAddr,
    /// The table that gives the heartbeats their hashes, and the number of the last heartbeat.
    state: Mutex<(Table, u32)>,
}

impl Peers {
    /// The peers answer until they are dropped.
    pub(crate) fn start(node: SocketAddr, own: &Update) -> Arc<Peers> {
        let socket = UdpSocket::bind("127.0.0.1:0").expect("a free port");
        socket.set_read_timeout(Some(Duration::from_millis(100))).expect("a timeout");
        let first = attributes(socket.local_addr().expect("an address"), 0, 0, false);
        let mut table = Table::new(first, Limits::default(), Time::ZERO);
        table.merge(Time::ZERO, own, Trust::Accept);
        let peers = Arc::new(Peers { socket, node, state: Mutex::new((table, 0)) });
        let weak = Arc::downgrade(&peers);
        std::thread::spawn(move || {
            while let Some(peers) = Weak::upgrade(&weak) {
                peers.answer_next();
            }
        });
        peers
    }

    /// Sends one datagram with these members, after the change with this number.
    pub(crate) fn send(&self, members: impl Iterator<Item = usize>, change: u32, restarts: bool) {
        let address = self.socket.local_addr().expect("an address");
        let updates: Vec<Update> = members
            .map(|member| {
                let attributes = attributes(address, member, change, restarts);
                let version = Version::new(attributes.version.life, 0, Status::Alive);
                let claim = Claim { id: attributes.name.id(), version, over: None };
                Update { attributes: Some(Arc::new(attributes)), ..Update::claim(claim) }
            })
            .collect();
        let sender = {
            let table = &mut self.state().0;
            for update in &updates {
                table.merge(Time::ZERO, update, Trust::Accept);
            }
            Target::of(table.own_id(), table.own_life())
        };
        self.transmit(sender, &GOSSIP, &updates);
    }

    fn answer_next(&self) -> Option<()> {
        let mut buffer = [0; 2_048];
        let length = self.socket.recv(&mut buffer).ok()?;
        let datagram =
            DatagramMessage::decode(ClusterId::of(CLUSTER), &buffer[..length], None).ok()?;
        let Body::Ping { nonce, target: Some(process) } = datagram.body else { return None };
        let member = {
            let state = self.state();
            let mut members = state.0.live().map(|it| Target::of(it.id(), it.claim.life()));
            members.find(|member| member.process == process)?
        };
        self.transmit(member, &Body::Ack { nonce, responder: None, not_me: false }, &[]);
        // A node that nobody pings takes itself to be unreachable.
        let ping = Body::Ping { nonce, target: Some(datagram.heartbeat.sender.process) };
        self.transmit(member, &ping, &[]);
        Some(())
    }

    fn transmit(&self, sender: Target, body: &Body, updates: &[Update]) {
        let (table, seq) = &mut *self.state();
        *seq += 1;
        let summary = table.summary();
        let heartbeat = Heartbeat {
            sender,
            seq: *seq,
            view: summary.view_id as u32,
            sync: summary.sync,
            dead: summary.dead as u32,
            vitals: None,
            clock: None,
            epoch: 0,
            grade: 0,
            store: 0,
        };
        let mut datagram =
            DatagramBuilder::new(ClusterId::of(CLUSTER), DEFAULT_BUDGET, &heartbeat, body);
        assert!(updates.iter().all(|update| datagram.push(update)));
        self.socket.send_to(&datagram.finish(), self.node).expect("a datagram on loopback");
    }

    fn state(&self) -> MutexGuard<'_, (Table, u32)> {
        self.state.lock().expect("no thread has panicked")
    }
}

fn attributes(address: SocketAddr, member: usize, change: u32, restarts: bool) -> Attributes {
    let (restart, counter) = if restarts { (u64::from(change), 0) } else { (0, change) };
    let instance = Instance::from_u64((member as u64 + 1) << 40 | restart).expect("not zero");
    let life = Life { generation: 1_700_000_000_000 + restart, instance };
    Attributes {
        version: AttributesVersion::new(life, counter),
        name: Name::new(&name(member)).expect("a name"),
        address,
        serving: Serving::Serving,
        zone: String::new(),
        tags: Tags::from([(TAG.to_owned(), change.to_string())]),
        protocol: PROTOCOL,
        unreachable: Vec::new(),
        keys: KeyIds::PLAIN,
    }
}
