use std::time::Duration;

use headcount_state::Update;
use headcount_wire::{
    Body, ChunkBuilder, DatagramBuilder, DatagramMessage, Finding, Frame, FrameMessage, Heartbeat,
    MAX_BUDGET, MAX_FRAME_BYTES, MAX_REFUSE_DETAIL_BYTES, MAX_REFUSE_OTHERS, Refuse, RefuseCode,
    Vitals, frame_length,
};
use proptest::prelude::*;

use crate::wire::samples::{self, CLUSTER};
use crate::wire::strategies;

/// Removes the length before a single stream frame.
pub(crate) fn unprefixed(bytes: &[u8]) -> &[u8] {
    let (prefix, frame) = bytes.split_first_chunk().unwrap();
    assert_eq!(frame_length(*prefix), Ok(frame.len()));
    frame
}

fn decoded(heartbeat: &Heartbeat, body: &Body, updates: &[Update]) -> DatagramMessage {
    let mut builder = DatagramBuilder::new(CLUSTER, MAX_BUDGET, heartbeat, body);
    assert!(updates.iter().all(|update| builder.push(update)));
    DatagramMessage::decode(CLUSTER, &builder.finish(), None).unwrap()
}

proptest! {
    #[test]
    fn every_datagram_survives_a_round_trip(
        heartbeat in strategies::heartbeat(),
        body in strategies::body(),
        updates in strategies::updates(),
    ) {
        let datagram = decoded(&heartbeat, &body, &updates);
        prop_assert_eq!((datagram.heartbeat, datagram.body, datagram.updates), (heartbeat, body, updates));
    }

    #[test]
    fn every_stream_frame_survives_a_round_trip(frame in strategies::stream_frame()) {
        let bytes = frame.encode(CLUSTER);
        prop_assert_eq!(FrameMessage::decode(CLUSTER, unprefixed(&bytes), None), Ok(frame));
    }
}

#[test]
fn durations_saturate_and_are_rounded_down() {
    let arrived = |uptime, age| {
        let heartbeat = with_vitals(Vitals { load: None, uptime, warning: 0 });
        let update = Update { age, ..samples::suspicion() };
        let datagram = decoded(&heartbeat, &Body::Nack { nonce: 0 }, &[update]);
        (datagram.heartbeat.vitals.unwrap().uptime, datagram.updates[0].age)
    };
    let most = u32::MAX.into();
    let largest = (Duration::from_secs(most), Duration::from_millis(most));
    assert_eq!(arrived(Duration::MAX, Duration::MAX), largest);
    let fractions = arrived(Duration::from_millis(1_999), Duration::from_micros(1_999));
    assert_eq!(fractions, (Duration::from_secs(1), Duration::from_millis(1)));
}

#[test]
fn load_and_warning_are_clamped_to_100() {
    let heartbeat = with_vitals(Vitals { load: Some(250), uptime: Duration::ZERO, warning: 250 });
    let datagram = decoded(&heartbeat, &Body::Nack { nonce: 0 }, &[]);
    let vitals = Vitals { load: Some(100), uptime: Duration::ZERO, warning: 100 };
    assert_eq!(datagram.heartbeat.vitals, Some(vitals));
}

#[test]
fn ack_ages_saturate() {
    let largest = Duration::from_millis(u32::MAX.into());
    let subject = samples::target("orders-2");
    let since = Duration::MAX;
    let query = Body::Query { nonce: 0, subject, since, refused: false, link_test: false };
    let Body::Query { since, .. } = decoded(&samples::heartbeat(), &query, &[]).body else {
        panic!("not a query");
    };
    let (finding, word) = (Finding::Vouch, Duration::MAX);
    let opinion = Body::Opinion { nonce: 0, finding, word, refused: false };
    let datagram = decoded(&samples::heartbeat(), &opinion, &[samples::largest_bare()]);
    let Body::Opinion { word, .. } = datagram.body else { panic!("not an opinion") };
    let last_ack_age = datagram.updates[0].evidence.unwrap().last_ack_age;
    assert_eq!([since, word, last_ack_age], [largest; 3]);
}

#[test]
fn only_the_low_14_bits_of_the_clock_are_sent() {
    let clock = |reading| {
        let heartbeat = Heartbeat { clock: reading, ..samples::heartbeat() };
        decoded(&heartbeat, &Body::Compare, &[]).heartbeat.clock
    };
    assert_eq!(clock(Some(0)), Some(0));
    assert_eq!(clock(Some(u16::MAX)), Some(0x3fff));
    assert_eq!(clock(None), None);
}

fn with_vitals(vitals: Vitals) -> Heartbeat {
    Heartbeat { vitals: Some(vitals), ..samples::heartbeat() }
}

#[test]
fn the_detail_of_a_refusal_is_truncated_at_a_character_boundary() {
    let detail = format!("x{}", "é".repeat(150));
    let refuse = Refuse { code: RefuseCode::Leaving, detail: detail.clone(), others: Vec::new() };
    let refuse = round_trip(refuse);
    assert_eq!(refuse.detail.len(), MAX_REFUSE_DETAIL_BYTES - 1);
    assert!(detail.starts_with(&refuse.detail));
}

#[test]
fn the_members_named_by_a_refusal_are_truncated() {
    let others: Vec<Update> = (0..20).map(samples::record).collect();
    let refuse = Refuse { code: RefuseCode::Busy, detail: String::new(), others: others.clone() };
    assert_eq!(round_trip(refuse).others, others[..MAX_REFUSE_OTHERS]);
}

/// Encodes and decodes a refusal.
fn round_trip(refuse: Refuse) -> Refuse {
    let frame = Frame::Refuse(refuse);
    let bytes = FrameMessage::new(samples::heartbeat(), frame).encode(CLUSTER);
    match FrameMessage::decode(CLUSTER, unprefixed(&bytes), None).unwrap().frame {
        Frame::Refuse(refuse) => refuse,
        other => panic!("not a refusal: {other:?}"),
    }
}

#[test]
fn a_large_table_arrives_in_chunks_exactly_once() {
    let table: Vec<Update> = (0..5_000).map(samples::record).collect();
    let mut arrived = Vec::new();
    let mut frames = 0;
    let mut rest = table.as_slice();
    while !rest.is_empty() {
        let mut chunk = ChunkBuilder::new(CLUSTER, MAX_FRAME_BYTES, &samples::heartbeat());
        let sent = rest.iter().take_while(|update| chunk.push(update)).count();
        rest = &rest[sent..];
        let bytes = chunk.finish(rest.is_empty());
        let frame = FrameMessage::decode(CLUSTER, unprefixed(&bytes), None).unwrap().frame;
        let Frame::Chunk { updates, last } = frame else { panic!("not a chunk") };
        assert_eq!(last, rest.is_empty());
        arrived.extend(updates);
        frames += 1;
    }
    assert_eq!(arrived, table);
    assert!((4..=8).contains(&frames), "{frames} frames");
}

#[test]
fn a_truncated_chunk_is_not_marked_as_the_last() {
    let updates: Vec<Update> = (0..5_000).map(samples::record).collect();
    let frame = Frame::Chunk { updates: updates.clone(), last: true };
    let bytes = FrameMessage::new(samples::heartbeat(), frame).encode(CLUSTER);
    let frame = FrameMessage::decode(CLUSTER, unprefixed(&bytes), None).unwrap().frame;
    let Frame::Chunk { updates: sent, last } = frame else { panic!("not a chunk") };
    assert!(!last);
    assert!(updates.starts_with(&sent) && sent.len() > 500, "{} rows", sent.len());
}
