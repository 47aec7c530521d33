//! The basic design: nodes send their whole tables over UDP to random peers that have not failed,
//! and adopt newer versions. Run it with `cargo run -p headcount-fanout --example gossip`.
//!
//! A copy of this file in a project next to your clone needs:
//!
//! ```toml
//! [dependencies]
//! headcount-fanout = { path = "../headcount/crates/fanout" }
//! headcount-state = { path = "../headcount/crates/state" }
//! headcount-wire = { path = "../headcount/crates/wire" }
//! rand = "0.10"
//! tokio = { version = "1", features = ["macros", "net", "rt", "time"] }
//! ```

#![expect(clippy::print_stdout, reason = "it shows the outcome")]

use std::{collections::BTreeMap, error::Error, time::Duration};

use headcount_fanout::Peers;
use headcount_state::{Attributes, Instance, Life, Limits, MemberId, Name, Status};
use headcount_state::{Table, Time, Trust, Update};
use headcount_wire::{Body, ClusterId, DEFAULT_BUDGET, DatagramBuilder, DatagramMessage};
use headcount_wire::{Heartbeat, PROTOCOL, Target};
use rand::{SeedableRng, rngs::Xoshiro256PlusPlus as Rng};
use tokio::{net::UdpSocket, time::sleep};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

const FANOUT: usize = 2;
const ROUND_MS: u64 = 50;
/// A member fails after this silence. A complete node first probes it, and asks other members.
const SILENCE: Duration = Duration::from_secs(1);

struct Node {
    socket: UdpSocket,
    table: Table,
    heard: BTreeMap<MemberId, Time>,
}

impl Node {
    async fn start(name: &str) -> Result<Node> {
        let socket = UdpSocket::bind("127.0.0.1:0").await?;
        let life = Life { generation: 1, instance: Instance::MIN };
        let own = Attributes::new(Name::new(name)?, socket.local_addr()?, life, PROTOCOL);
        let table = Table::new(own, Limits::default(), Time::ZERO);
        Ok(Node { socket, table, heard: BTreeMap::new() })
    }

    /// Sends the whole table, which fits one datagram here, to random live peers.
    async fn gossip(&self, now: Time, rng: &mut Rng) -> Result<()> {
        let heartbeat = Heartbeat::new(Target::of(self.table.own_id(), self.table.own_life()));
        let cluster = ClusterId::of("demo");
        let body = Body::Gossip { table: None };
        let mut datagram = DatagramBuilder::new(cluster, DEFAULT_BUDGET, &heartbeat, &body);
        let mut peers = Peers::new(self.table.own_id());
        let mut targets = Vec::new();
        self.table.records().for_each(|record| _ = datagram.push(&record.update(now)));
        self.table.live().for_each(|record| _ = peers.insert(record.id(), rng));
        peers.gossip_targets(rng, FANOUT, &mut targets);
        let bytes = datagram.finish();
        for address in targets.into_iter().filter_map(|id| self.table.address(id)) {
            self.socket.send_to(&bytes, address).await?;
        }
        Ok(())
    }

    /// Adopts the newer versions that have arrived, and fails silent members.
    fn receive(&mut self, now: Time) {
        let mut buffer = [0; DEFAULT_BUDGET];
        let mut updates = Vec::new();
        while let Ok((length, _)) = self.socket.try_recv_from(&mut buffer) {
            if let Ok(it) = DatagramMessage::decode(ClusterId::of("demo"), &buffer[..length], None)
            {
                self.heard.insert(it.heartbeat.sender.id, now);
                updates.extend(it.updates);
            }
        }
        for peer in self.table.live().filter(|record| record.id() != self.table.own_id()) {
            if now.since(*self.heard.entry(peer.id()).or_insert(now)) > SILENCE {
                updates.push(Update::claim(peer.claim.with_status(Status::Failed)));
            }
        }
        updates.iter().for_each(|update| _ = self.table.merge(now, update, Trust::Accept));
    }
}

/// Gossips until all version vectors are equal and show only these nodes as alive. Prints each
/// change.
async fn converge(nodes: &mut [Node], round: &mut u64, rng: &mut Rng) -> Result<()> {
    for _ in 0..200 {
        *round += 1;
        let now = Time::from_millis(*round * ROUND_MS);
        for node in nodes.iter() {
            node.gossip(now, rng).await?;
        }
        sleep(Duration::from_millis(ROUND_MS)).await;

        for node in nodes.iter_mut() {
            let before = node.table.version_vector();
            node.receive(now);
            if node.table.version_vector() != before {
                let versions = node
                    .table
                    .records()
                    .map(|it| format!(" {}:{}", it.attributes.name, it.claim.version));
                println!(
                    "round {round:2}, {} has{}",
                    node.table.own_attributes().name,
                    String::from_iter(versions)
                );
            }
        }

        let first = nodes[0].table.version_vector();
        let are_equal = nodes.iter().all(|node| node.table.version_vector() == first);
        if are_equal && nodes[0].table.live_len() == nodes.len() {
            println!("all {} version vectors are equal", nodes.len());
            return Ok(());
        }
    }
    Err("the tables did not converge in 200 rounds".into())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let mut nodes = vec![Node::start("a").await?];
    let mut round = 0;
    let mut rng = Rng::seed_from_u64(1);
    let seed = nodes[0].table.answer(MemberId::of("a"), Time::ZERO).ok_or("a has no record")?;
    for name in ["b", "c", "d"] {
        let mut node = Node::start(name).await?;
        node.table.merge(Time::ZERO, &seed, Trust::Accept);
        nodes.push(node);
    }
    converge(&mut nodes, &mut round, &mut rng).await?;
    println!("d falls silent");
    let _silent = nodes.pop();
    converge(&mut nodes, &mut round, &mut rng).await
}

#[test]
fn the_tables_converge_before_and_after_a_failure() {
    main().unwrap();
}
