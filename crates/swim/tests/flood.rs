//! A flood of random, truncated, altered and repeated datagrams, between good ones.
//!
//! The default number of datagrams takes a second. To send ten million:
//!
//! ```text
//! HEADCOUNT_TEST_RUNS=10000000 cargo test --release -p headcount-swim --test flood
//! ```

#![expect(clippy::unwrap_used, reason = "a helper's failure is the test's failure")]

use std::net::SocketAddr;

use headcount_seal::{Key, KeyList, Keyring, Sealer};
use headcount_state::{
    Instance, KeyIds, Life, MemberId, Name, Serving, Status, Tags, Time, Update,
};
use headcount_swim::{Config, Engine, Identity};
use headcount_wire::{Body, ClusterId, DEFAULT_BUDGET, DatagramBuilder, Heartbeat, Target};
use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};

/// Twice as much as the replay windows and buffers of this test can take.
const GROWTH_BYTES_MAX: u64 = 8 << 20;

fn identity(number: u64) -> Identity {
    Identity {
        name: Name::new(&format!("n{number}")).unwrap(),
        address: address(number),
        life: Life { generation: 1, instance: Instance::from_u64(number + 1).unwrap() },
        tags: Tags::new(),
        zone: String::new(),
        serving: Serving::Serving,
        keys: KeyIds::PLAIN,
    }
}

fn address(number: u64) -> SocketAddr {
    ([10, 0, 0, 1], 7_000 + number as u16).into()
}

fn cluster() -> ClusterId {
    ClusterId::of("flood")
}

/// An engine that knows ten members.
fn engine(number: u64) -> Engine {
    let engine = |number| Engine::new(Config::new(cluster()), identity(number), 1, Time::ZERO);
    let records: Vec<Update> = (0..10)
        .map(|number| {
            let engine = engine(number).unwrap();
            let table = engine.table();
            table.get(table.own_id()).unwrap().update(Time::ZERO)
        })
        .collect();
    let mut engine = engine(number).unwrap();
    engine.bootstrap_with(Time::ZERO, &records);
    engine
}

/// Datagrams of the member `n1`: good ones, and what an attacker makes of them.
struct Flood {
    rng: Xoshiro256PlusPlus,
    seq: u32,
    sealer: Sealer,
    last: Vec<u8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Good,
    Copy,
    Damaged,
}

impl Flood {
    fn next(&mut self, seal: bool) -> (Kind, Vec<u8>) {
        match self.rng.random_range(0..5) {
            0 => (Kind::Good, self.good(seal)),
            1 => (Kind::Copy, self.last.clone()),
            2 => {
                let mut altered = self.last.clone();
                let at = self.rng.random_range(0..altered.len());
                altered[at] ^= 1 << self.rng.random_range(0..8);
                (Kind::Damaged, altered)
            }
            3 => {
                let end = self.rng.random_range(0..self.last.len());
                (Kind::Damaged, self.last[..end].to_vec())
            }
            _ => {
                let mut random = vec![0; self.rng.random_range(0..200)];
                random.iter_mut().for_each(|byte| *byte = self.rng.random());
                // Half of them begin like a datagram.
                let header = self.rng.random_range(0..=self.last.len()).min(random.len());
                if self.rng.random() {
                    random[..header].copy_from_slice(&self.last[..header]);
                }
                let kind = if random == self.last { Kind::Copy } else { Kind::Damaged };
                (kind, random)
            }
        }
    }

    fn good(&mut self, seal: bool) -> Vec<u8> {
        self.seq += 1;
        let Identity { name, life, .. } = identity(1);
        let heartbeat = Heartbeat {
            sender: Target::of(name.id(), life),
            seq: self.seq,
            view: 1,
            sync: 2,
            dead: 0,
            vitals: None,
            clock: None,
            epoch: 0,
            grade: 0,
            store: 0,
        };
        let body = Body::Nack { nonce: self.rng.random() };
        let plain = DatagramBuilder::new(cluster(), DEFAULT_BUDGET, &heartbeat, &body).finish();
        self.last = match seal {
            true => self.sealer.seal(life.instance, &plain).unwrap().to_vec(),
            false => plain.to_vec(),
        };
        self.last.clone()
    }
}

fn sealer(member: MemberId) -> Sealer {
    let keys = KeyList { keys: vec![Key::from_bytes([1; Key::BYTES])], ..KeyList::default() };
    Sealer::new(Keyring::new(cluster(), &keys), member)
}

/// The memory of this process. `None` where the system does not say.
fn resident_bytes() -> Option<u64> {
    let pages = std::fs::read_to_string("/proc/self/statm").ok()?;
    Some(pages.split(' ').nth(1)?.parse::<u64>().ok()? * 4_096)
}

fn flood(seal: bool) {
    let sent = headcount_tiers::runs(20_000, 1_000_000);
    let mut flood = Flood {
        rng: Xoshiro256PlusPlus::seed_from_u64(1),
        seq: 0,
        sealer: sealer(identity(1).name.id()),
        last: Vec::new(),
    };
    let (mut receiver, mut engine) = (sealer(identity(0).name.id()), engine(0));
    let mut receive = |datagram: &[u8]| {
        let opened = if seal { receiver.open(datagram).ok() } else { Some(datagram) };
        let refused = engine.stats().malformed_rejected + engine.stats().foreign_rejected;
        if let Some(datagram) = opened {
            engine.receive(Time::ZERO, address(1), datagram);
        }
        while engine.poll_transmit(Time::ZERO).is_some() {}
        let later = engine.stats().malformed_rejected + engine.stats().foreign_rejected;
        let statuses =
            engine.table().live().filter(|record| record.claim.status() == Status::Alive);
        assert_eq!(statuses.count(), 10, "a member's status changed");
        opened.is_some() && later == refused
    };
    assert!(receive(&flood.good(seal)));
    let before = resident_bytes();
    for number in 0..sent {
        let (kind, datagram) = flood.next(seal);
        let taken = receive(&datagram);
        let right = match kind {
            Kind::Good => taken,
            Kind::Copy => taken != seal,
            Kind::Damaged => !taken,
        };
        assert!(right, "{kind:?} datagram {number}: taken {taken}, {datagram:02x?}");
    }
    let growth = before.zip(resident_bytes()).map_or(0, |(before, now)| now.saturating_sub(before));
    assert!(growth <= GROWTH_BYTES_MAX, "the memory grew by {growth} bytes");
}

#[test]
fn only_the_first_copies_of_unaltered_encrypted_datagrams_are_taken() {
    flood(true);
}

#[test]
fn damaged_plain_datagrams_are_refused() {
    flood(false);
}
