//! The size of each message. Print them with `cargo test -p headcount-wire sizes --
//! --nocapture`.

use headcount_wire::{
    Body, DEFAULT_BUDGET, DatagramBuilder, Heartbeat, MIN_BUDGET, TablePart, sketch_room,
    update_bytes, wants_room,
};

use crate::wire::samples::{self, CLUSTER};

/// The headers of IPv4 and UDP.
const IP_AND_UDP_BYTES: usize = 28;

fn bytes(heartbeat: &Heartbeat, body: &Body) -> usize {
    DatagramBuilder::new(CLUSTER, MIN_BUDGET, heartbeat, body).len()
}

/// The datagrams of an idle cluster.
fn idle_datagrams() -> [(&'static str, usize); 3] {
    let target = Some(samples::target("orders-2").process);
    let ping = Body::Ping { nonce: u32::MAX, target };
    let ack = Body::Ack { nonce: u32::MAX, responder: None, not_me: false };
    [
        ("idle ping", bytes(&samples::idle_heartbeat(), &ping)),
        ("idle ack", bytes(&samples::idle_ack_heartbeat(), &ack)),
        ("idle compare", bytes(&samples::idle_heartbeat(), &Body::Compare)),
    ]
}

#[test]
fn an_idle_node_sends_at_most_200_bytes_a_second() {
    let [ping, ack, compare] = idle_datagrams().map(|(_, bytes)| bytes + IP_AND_UDP_BYTES);
    // One ping and one ack per second, one comparison every four seconds.
    assert!(4 * (ping + ack) + compare <= 4 * 200, "{ping}, {ack}, {compare}");
}

#[test]
fn messages_keep_their_sizes() {
    let mut rows = Vec::from(idle_datagrams());
    let clocked = samples::clocked(samples::idle_heartbeat());
    rows.push(("idle compare, with the clock", bytes(&clocked, &Body::Compare)));
    for (name, body) in samples::bodies() {
        rows.push((name, bytes(&samples::heartbeat(), &body)));
    }
    for (name, frame) in samples::frames() {
        rows.push((name, frame.encode(CLUSTER).len()));
    }
    rows.push(("suspicion", update_bytes(&samples::suspicion())));
    rows.push(("failure, 3 witnesses", update_bytes(&samples::failure())));
    rows.push(("record", update_bytes(&samples::record(7))));
    rows.push(("record, every field", update_bytes(&samples::full_record())));

    let records: Vec<_> = (0..1_000).map(samples::record).collect();
    for (name, budget) in [("records in 512", MIN_BUDGET), ("records in 1,400", DEFAULT_BUDGET)] {
        let body = Body::Gossip { table: Some(TablePart { complete: false, reply: true }) };
        let mut builder = DatagramBuilder::new(CLUSTER, budget, &samples::heartbeat(), &body);
        rows.push((name, records.iter().take_while(|update| builder.push(update)).count()));
    }
    for (name, budget) in [("symbols in 512", MIN_BUDGET), ("symbols in 1,400", DEFAULT_BUDGET)] {
        rows.push((name, sketch_room(budget)));
    }
    for (name, budget) in [("keys in 512", MIN_BUDGET), ("keys in 1,400", DEFAULT_BUDGET)] {
        rows.push((name, wants_room(budget)));
    }

    let table: String =
        rows.iter().map(|(name, bytes)| format!("| {name} | {bytes} |\n")).collect();
    print_table(&table);
    assert_eq!(rows, EXPECTED);
}

#[expect(clippy::print_stdout, reason = "`-- --nocapture` shows the table")]
fn print_table(table: &str) {
    println!("{table}");
}

const EXPECTED: &[(&str, usize)] = &[
    ("idle ping", 60),
    ("idle ack", 59),
    ("idle compare", 50),
    ("idle compare, with the clock", 53),
    ("ping", 71),
    ("ack", 84),
    ("ping-req", 84),
    ("nack", 66),
    ("gossip", 67),
    ("sketch", 92),
    ("more", 66),
    ("wants", 71),
    ("compare", 61),
    ("query", 89),
    ("opinion", 73),
    ("hello", 140),
    ("refuse", 153),
    ("chunk", 271),
    ("stream ping", 75),
    ("stream ack", 72),
    ("suspicion", 43),
    ("failure, 3 witnesses", 62),
    ("record", 69),
    ("record, every field", 161),
    ("records in 512", 6),
    ("records in 1,400", 19),
    ("symbols in 512", 34),
    ("symbols in 1,400", 108),
    ("keys in 512", 106),
    ("keys in 1,400", 328),
];
