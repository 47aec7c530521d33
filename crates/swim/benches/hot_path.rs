//! Cost of the most frequent steps: a ping and its ack, and twenty known records.
//!
//! ```text
//! cargo bench -p headcount-swim --bench hot_path
//! valgrind --tool=cachegrind --cache-sim=no <the binary that cargo names> [name] [times]
//! ```
//! Prints the wall time of each step. Instruction counts do not depend on the load of the machine:
//! count those of a run, and subtract those of a run with 0 times.

#![allow(clippy::print_stdout, reason = "a program for the terminal")]
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "it measures wall time")]

mod members;

use std::hint::black_box;
use std::time::{Duration, Instant};

use headcount_seal::{Key, KeyList, Keyring, Sealer};
use headcount_state::{Limits, Table, Time, Trust, Update};
use headcount_swim::{AttributesPool, Config, Engine};
use headcount_wire::{Body, DEFAULT_BUDGET, DatagramBuilder, DatagramMessage, Heartbeat};

use members::{address, attributes, cluster, heartbeat, identity, ping, update};

const MEMBERS: u64 = 1_000;

fn main() {
    let wanted = std::env::args().skip(1).find(|arg| BENCHES.iter().any(|(name, _)| name == arg));
    let times = std::env::args().find_map(|arg| arg.parse().ok()).unwrap_or(100_000);
    for (name, bench) in BENCHES {
        if wanted.as_deref().is_none_or(|wanted| wanted == *name) {
            let took = bench(times);
            println!("{name:24} {:8.0} ns", took.as_secs_f64() * 1e9 / f64::from(times.max(1)));
        }
    }
}

type Bench = fn(u32) -> Duration;

const BENCHES: &[(&str, Bench)] = &[
    ("encode_ping", encode_ping),
    ("decode_ping", decode_ping),
    ("receive_ping_send_ack", receive_ping_send_ack),
    ("seal_ping", seal_ping),
    ("open_ping", open_ping),
    ("refuse_forged_ping", refuse_forged_ping),
    ("decode_20_records", decode_20_records),
    ("merge_20_known_records", merge_20_known_records),
];

fn encode_ping(times: u32) -> Duration {
    let (heartbeat, body) = (heartbeat(1), ping(1));
    repeat(times, |_| {
        DatagramBuilder::new(cluster(), DEFAULT_BUDGET, black_box(&heartbeat), &body).finish()
    })
}

fn decode_ping(times: u32) -> Duration {
    let bytes = DatagramBuilder::new(cluster(), DEFAULT_BUDGET, &heartbeat(1), &ping(1)).finish();
    let pool = AttributesPool::new(0);
    repeat(times, |_| DatagramMessage::decode(cluster(), black_box(&bytes), Some(&pool)))
}

fn receive_ping_send_ack(times: u32) -> Duration {
    let mut engine = Engine::new(Config::new(cluster()), identity(0), 1, Time::ZERO).expect("one");
    let all: Vec<Update> = (1..MEMBERS).map(update).collect();
    engine.bootstrap_with(Time::ZERO, &all);
    let datagram = |member: u64, seq: u32| {
        let summary = engine.table().summary();
        let (view, dead) = (summary.view_id as u32, summary.dead as u32);
        let heartbeat = Heartbeat { seq, view, sync: summary.sync, dead, ..heartbeat(member) };
        DatagramBuilder::new(cluster(), DEFAULT_BUDGET, &heartbeat, &ping(0)).finish()
    };
    let pings: Vec<_> = (1..MEMBERS).map(|member| (address(member), datagram(member, 1))).collect();
    repeat(times, |time| {
        let (from, bytes) = &pings[time as usize % pings.len()];
        engine.receive(Time::ZERO, *from, bytes);
        engine.poll_transmit(Time::ZERO)
    })
}

fn seal_ping(times: u32) -> Duration {
    let (mut sender, instance) = (sealer(1), identity(1).life.instance);
    let pings: Vec<_> = (1..=times).map(plain_ping).collect();
    repeat(times, |time| sender.seal(instance, &pings[time as usize]).is_some())
}

fn open_ping(times: u32) -> Duration {
    let (sealed, mut receiver) = (sealed_pings(times), sealer(2));
    repeat(times, |time| receiver.open(&sealed[time as usize]).is_ok())
}

/// Each ping claims to come from another unknown process, so its key must be derived.
fn refuse_forged_ping(times: u32) -> Duration {
    let (mut forged, mut receiver) = (sealed_pings(1).remove(0), sealer(2));
    repeat(times, |time| {
        // The low bytes of the instance.
        forged[11..15].copy_from_slice(&time.to_le_bytes());
        receiver.open(&forged).is_err()
    })
}

fn plain_ping(seq: u32) -> bytes::Bytes {
    let heartbeat = Heartbeat { seq, ..heartbeat(1) };
    DatagramBuilder::new(cluster(), DEFAULT_BUDGET, &heartbeat, &ping(1)).finish()
}

fn sealed_pings(count: u32) -> Vec<Vec<u8>> {
    let (mut sender, instance) = (sealer(1), identity(1).life.instance);
    let seal = |seq| Some(sender.seal(instance, &plain_ping(seq))?.to_vec());
    (1..=count).map(seal).map(|sealed| sealed.expect("it has a key")).collect()
}

fn sealer(member: u64) -> Sealer {
    let keys = KeyList { keys: vec![Key::from_bytes([7; Key::BYTES])], ..KeyList::default() };
    Sealer::new(Keyring::new(cluster(), &keys), identity(member).name.id())
}

fn decode_20_records(times: u32) -> Duration {
    let body = Body::Gossip { table: None };
    let mut datagram = DatagramBuilder::new(cluster(), DEFAULT_BUDGET, &heartbeat(1), &body);
    let all: Vec<Update> = (1..=20).map(update).collect();
    assert!(all.iter().all(|update| datagram.push(update)));
    let (bytes, pool) = (datagram.finish(), AttributesPool::new(64));
    repeat(times, |_| DatagramMessage::decode(cluster(), black_box(&bytes), Some(&pool)))
}

fn merge_20_known_records(times: u32) -> Duration {
    let own = attributes(identity(0));
    let mut table = Table::new(own, Limits::default(), Time::ZERO);
    let all: Vec<Update> = (1..MEMBERS).map(update).collect();
    for update in &all {
        table.merge(Time::ZERO, update, Trust::Accept);
    }
    repeat(times, |_| {
        for update in &all[..20] {
            black_box(table.merge(Time::ZERO, update, Trust::Accept));
        }
    })
}

fn repeat<T>(times: u32, mut step: impl FnMut(u32) -> T) -> Duration {
    let before = Instant::now();
    (0..times).for_each(|time| drop(black_box(step(time))));
    before.elapsed()
}
