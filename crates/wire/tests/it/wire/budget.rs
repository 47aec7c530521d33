use std::time::Duration;

use headcount_state::Update;
use headcount_wire::{
    Body, ChunkBuilder, DEFAULT_BUDGET, DatagramBuilder, DatagramMessage, Finding, Heartbeat,
    MAX_BUDGET, MAX_FRAME_BYTES, MIN_BUDGET, MIN_CHUNK_BYTES, Process, SYMBOL_BYTES, SketchPart,
    TablePart, Target, Vitals, sketch_room, update_bytes, wants_room,
};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::wire::round_trip::unprefixed;
use crate::wire::samples::{self, CLUSTER};
use crate::wire::strategies;

const GOSSIP: Body = Body::Gossip { table: Some(TablePart { complete: false, reply: false }) };

proptest! {
    #[test]
    fn a_datagram_never_exceeds_its_budget(
        budget in 512..=1_500_usize,
        heartbeat in strategies::heartbeat(),
        body in strategies::body(),
        updates in strategies::updates(),
    ) {
        let mut builder = DatagramBuilder::new(CLUSTER, budget, &heartbeat, &body);
        let mut pushed = Vec::new();
        for update in updates {
            let (before, room) = (builder.len(), budget - builder.len());
            let fits = builder.push(&update);
            prop_assert_eq!(fits, update_bytes(&update) <= room);
            prop_assert_eq!(builder.len() - before, if fits { update_bytes(&update) } else { 0 });
            pushed.extend(fits.then_some(update));
        }
        let bytes = builder.finish();
        prop_assert!(bytes.len() <= budget);
        prop_assert_eq!(DatagramMessage::decode(CLUSTER, &bytes, None).unwrap().updates, pushed);
    }

    #[test]
    fn a_table_sent_in_parts_arrives_exactly_once(
        budget in 1_000..=1_500_usize,
        mut table in strategies::updates(),
    ) {
        table.sort_by_key(|update| update.age);
        let mut arrived = Vec::new();
        while arrived.len() < table.len() {
            let rest = &table[arrived.len()..];
            let mut builder = DatagramBuilder::new(CLUSTER, budget, &samples::heartbeat(), &GOSSIP);
            let packed = rest.iter().take_while(|update| builder.push(update)).count();
            prop_assert!(packed > 0);
            if let Some(next) = rest.get(packed) {
                prop_assert!(update_bytes(next) > budget - builder.len(), "stopped too early");
            }
            let part = DatagramMessage::decode(CLUSTER, &builder.finish(), None).unwrap().updates;
            prop_assert_eq!(&part[..], &rest[..packed]);
            arrived.extend(part);
        }
        prop_assert_eq!(arrived, table);
    }
}

proptest! {
    #[test]
    fn a_long_sketch_is_truncated_to_the_budget(
        budget in budget(),
        heartbeat in strategies::heartbeat(),
        first in strategies::number(),
        live in strategies::number(),
    ) {
        let symbols = samples::symbols((MAX_BUDGET / SYMBOL_BYTES + 1) as u32);
        let body = Body::Sketch(SketchPart { first, live, symbols: symbols.clone() });
        let bytes = DatagramBuilder::new(CLUSTER, budget, &heartbeat, &body).finish();
        let left = budget - bytes.len();
        // One more symbol may need one or two more bytes for lengths.
        prop_assert!(left < SYMBOL_BYTES + 2, "{left} bytes were left");
        let Body::Sketch(sent) = DatagramMessage::decode(CLUSTER, &bytes, None).unwrap().body else {
            panic!("not a sketch");
        };
        prop_assert_eq!((sent.first, sent.live), (first, live));
        prop_assert!(sent.symbols.len() >= sketch_room(budget));
        prop_assert_eq!(&sent.symbols[..], &symbols[..sent.symbols.len()]);
    }

    #[test]
    fn many_requested_keys_are_truncated_to_the_budget(
        budget in budget(),
        heartbeat in strategies::heartbeat(),
    ) {
        let keys: Vec<u32> = (0..=MAX_BUDGET as u32 / 4).collect();
        let body = Body::Wants { keys: keys.clone() };
        let bytes = DatagramBuilder::new(CLUSTER, budget, &heartbeat, &body).finish();
        let left = budget - bytes.len();
        prop_assert!(left < 4 + 2, "{left} bytes were left");
        let Body::Wants { keys: sent } = DatagramMessage::decode(CLUSTER, &bytes, None).unwrap().body else {
            panic!("not a request");
        };
        prop_assert!(sent.len() >= wants_room(budget));
        prop_assert_eq!(&sent[..], &keys[..sent.len()]);
    }

    #[test]
    fn the_room_is_exact_for_the_largest_heartbeat(budget in budget()) {
        let symbols = samples::symbols((MAX_BUDGET / SYMBOL_BYTES + 1) as u32);
        let sketch = Body::Sketch(SketchPart { first: u32::MAX, live: u32::MAX, symbols });
        let builder = DatagramBuilder::new(CLUSTER, budget, &largest_heartbeat(), &sketch);
        let Body::Sketch(sent) = DatagramMessage::decode(CLUSTER, &builder.finish(), None).unwrap().body else {
            panic!("not a sketch");
        };
        prop_assert_eq!(sent.symbols.len(), sketch_room(budget));

        let wants = Body::Wants { keys: vec![u32::MAX; MAX_BUDGET / 4 + 1] };
        let builder = DatagramBuilder::new(CLUSTER, budget, &largest_heartbeat(), &wants);
        let Body::Wants { keys } = DatagramMessage::decode(CLUSTER, &builder.finish(), None).unwrap().body
        else {
            panic!("not a request");
        };
        prop_assert_eq!(keys.len(), wants_room(budget));
    }

    #[test]
    fn updates_after_requested_keys_stay_within_the_budget(
        budget in MIN_BUDGET..1_500,
        keys in vec(any::<u32>(), 0..400),
        updates in strategies::updates(),
    ) {
        let body = Body::Wants { keys };
        let mut builder = DatagramBuilder::new(CLUSTER, budget, &samples::heartbeat(), &body);
        let packed = updates.iter().take_while(|update| builder.push(update)).count();
        let bytes = builder.finish();
        prop_assert!(bytes.len() <= budget);
        prop_assert_eq!(&DatagramMessage::decode(CLUSTER, &bytes, None).unwrap().updates[..], &updates[..packed]);
    }
}

/// Any budgets, but often those near which a length takes one more byte.
fn budget() -> impl Strategy<Value = usize> {
    prop_oneof![MIN_BUDGET..=1_500, 16_300..=16_500_usize, MIN_BUDGET..=MAX_BUDGET]
}

#[test]
fn the_room_is_computed_for_a_clamped_budget() {
    for room in [sketch_room, wants_room] {
        assert_eq!(room(0), room(MIN_BUDGET));
        assert_eq!(room(usize::MAX), room(MAX_BUDGET));
    }
}

#[test]
fn the_budget_is_clamped() {
    let room = |budget| {
        let mut builder = DatagramBuilder::new(CLUSTER, budget, &samples::heartbeat(), &GOSSIP);
        builder.pad_to(usize::MAX);
        builder.len()
    };
    assert_eq!(room(0), MIN_BUDGET);
    assert_eq!(room(usize::MAX), MAX_BUDGET);
    assert_eq!(room(1_000), 1_000);
}

#[test]
fn a_chunk_never_exceeds_its_budget_and_always_holds_the_largest_record() {
    let largest = samples::largest_record(samples::most_tags());
    for budget in [0, MIN_CHUNK_BYTES, 10_000, MAX_FRAME_BYTES, usize::MAX] {
        let mut chunk = ChunkBuilder::new(CLUSTER, budget, &largest_heartbeat());
        let mut rows = 0;
        while chunk.push(&largest) {
            rows += 1;
        }
        assert!(rows > 0);
        let bytes = chunk.finish(true);
        let frame = unprefixed(&bytes);
        let budget = budget.clamp(MIN_CHUNK_BYTES, MAX_FRAME_BYTES);
        assert!(frame.len() <= budget);
        assert!(frame.len() + update_bytes(&largest) > budget - 4, "room was left");
    }
}

#[test]
fn the_largest_claim_fits_the_smallest_datagram_whatever_its_body() {
    let claim = samples::largest_bare();
    assert_eq!(update_bytes(&claim), LARGEST_BARE);
    let mut heads = Vec::new();
    for body in largest_bodies() {
        let mut builder = DatagramBuilder::new(CLUSTER, MIN_BUDGET, &largest_heartbeat(), &body);
        heads.push(builder.len());
        for _ in 0..4 {
            assert!(builder.push(&claim), "{body:?}");
        }
    }
    assert_eq!(heads.into_iter().max(), Some(LARGEST_HEAD));
}

/// Records that do not fit a datagram are sent without attributes, or over a stream.
#[test]
fn the_largest_records_fit_a_datagram_of_the_default_budget_and_not_of_the_smallest() {
    let one_tag = samples::largest_record(samples::one_large_tag());
    let many_tags = samples::largest_record(samples::most_tags());
    assert_eq!(update_bytes(&one_tag), LARGEST_WITH_ONE_TAG);
    assert_eq!(update_bytes(&many_tags), LARGEST);
    let fits = |budget, update: &Update| {
        DatagramBuilder::new(CLUSTER, budget, &largest_heartbeat(), &GOSSIP).push(update)
    };
    assert!(!fits(MIN_BUDGET, &one_tag));
    assert!(fits(DEFAULT_BUDGET, &one_tag));
    assert!(!fits(MIN_BUDGET, &many_tags));
    assert!(fits(DEFAULT_BUDGET, &many_tags));
}

/// The most bytes of an update without attributes.
const LARGEST_BARE: usize = 88;
/// The most bytes before the updates.
const LARGEST_HEAD: usize = 114;
/// The most bytes of an update with attributes.
const LARGEST_WITH_ONE_TAG: usize = 707;
const LARGEST: usize = 891;

fn largest_target() -> Target {
    Target { id: samples::largest_bare().claim.id, process: Process::from_u32(u32::MAX) }
}

fn largest_heartbeat() -> Heartbeat {
    Heartbeat {
        sender: largest_target(),
        seq: u32::MAX,
        view: u32::MAX,
        sync: u64::MAX,
        dead: u32::MAX,
        vitals: Some(Vitals { load: Some(100), uptime: Duration::MAX, warning: u8::MAX }),
        clock: Some(u16::MAX),
        epoch: u32::MAX,
        grade: u8::MAX,
        store: u32::MAX,
    }
}

/// The largest body of each kind, except for sketches and requested keys.
fn largest_bodies() -> [Body; 8] {
    let (nonce, target) = (u32::MAX, largest_target());
    [
        Body::Ping { nonce, target: Some(target.process) },
        Body::Ack { nonce, responder: Some(target), not_me: true },
        Body::PingReq { nonce, target, want_nack: true },
        Body::Nack { nonce },
        Body::Gossip { table: Some(TablePart { complete: true, reply: true }) },
        Body::More { first: u32::MAX, count: u32::MAX },
        Body::Query {
            nonce,
            subject: target,
            since: Duration::MAX,
            refused: true,
            link_test: true,
        },
        Body::Opinion { nonce, finding: Finding::Confirm, word: Duration::MAX, refused: true },
    ]
}
