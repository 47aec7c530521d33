use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use headcount_state::{Attributes, Evidence, ProtocolRange, Reason, Update, Witnesses};
use headcount_wire::{
    Body, ClusterId, DatagramBuilder, DatagramMessage, DecodeError, Finding, Frame, FrameMessage,
    Hello, MAX_BUDGET, MAX_FRAME_BYTES, Purpose, Refuse, RefuseCode, SketchPart, frame_length,
    update_bytes,
};
use proptest::collection::vec;
use proptest::prelude::*;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::wire::round_trip::unprefixed;
use crate::wire::samples::{self, CLUSTER};

const HEADER_BYTES: usize = 14;

/// A frame with this payload and a valid header.
fn frame_of(payload: &[u8]) -> Vec<u8> {
    let checksum = xxh3_64_with_seed(payload, CLUSTER.as_u64()) as u32;
    let header = [b"H\x01".as_slice(), &CLUSTER.as_u64().to_le_bytes(), &checksum.to_le_bytes()];
    [&header.concat(), payload].concat()
}

/// Replaces all occurrences of `from` in the payload, and corrects the checksum.
fn patched(frame: &[u8], from: &[u8], to: &[u8]) -> Vec<u8> {
    let mut payload = frame[HEADER_BYTES..].to_vec();
    let places: Vec<usize> =
        (0..payload.len()).filter(|at| payload[*at..].starts_with(from)).collect();
    assert!(!places.is_empty(), "nothing to patch");
    for at in places {
        payload[at..at + from.len()].copy_from_slice(to);
    }
    frame_of(&payload)
}

/// A payload that ends before the body.
fn head() -> Vec<u8> {
    let nack = Body::Nack { nonce: 1 };
    let bytes = DatagramBuilder::new(CLUSTER, 512, &samples::heartbeat(), &nack).finish();
    bytes[HEADER_BYTES..bytes.len() - 7].to_vec()
}

fn invalid<T>(field: &'static str) -> Result<T, DecodeError> {
    Err(DecodeError::Invalid { field })
}

#[test]
fn a_truncated_datagram_is_refused() {
    let whole = samples::rich_datagram();
    assert!(DatagramMessage::decode(CLUSTER, &whole, None).is_ok());
    for end in 0..whole.len() {
        let expected =
            if end < HEADER_BYTES { DecodeError::TooShort } else { DecodeError::Checksum };
        assert_eq!(
            DatagramMessage::decode(CLUSTER, &whole[..end], None),
            Err(expected),
            "cut at {end}"
        );
    }
}

#[test]
fn a_truncated_frame_is_refused() {
    for (name, frame) in samples::frames() {
        let bytes = frame.encode(CLUSTER);
        let whole = unprefixed(&bytes);
        for end in 0..whole.len() {
            assert!(
                FrameMessage::decode(CLUSTER, &whole[..end], None).is_err(),
                "{name} cut at {end}"
            );
        }
    }
}

#[test]
fn a_truncated_payload_with_a_valid_checksum_never_decodes_to_the_original() {
    let whole = samples::rich_datagram();
    let expected = DatagramMessage::decode(CLUSTER, &whole, None).unwrap();
    for end in HEADER_BYTES..whole.len() {
        let cut = frame_of(&whole[HEADER_BYTES..end]);
        assert_ne!(
            DatagramMessage::decode(CLUSTER, &cut, None).ok().as_ref(),
            Some(&expected),
            "cut at {end}"
        );
    }
}

#[test]
fn every_flipped_bit_is_detected() {
    let whole = samples::rich_datagram();
    for bit in 0..whole.len() * 8 {
        let mut flipped = whole.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        assert!(DatagramMessage::decode(CLUSTER, &flipped, None).is_err(), "bit {bit}");
    }
}

proptest! {
    #[test]
    fn random_damage_is_detected(
        damage in vec((any::<prop::sample::Index>(), 1..=u8::MAX), 1..20),
    ) {
        let whole = samples::rich_datagram();
        let mut damaged = whole.clone();
        for (at, flip) in damage {
            damaged[at.index(whole.len())] ^= flip;
        }
        prop_assume!(damaged != whole);
        prop_assert!(DatagramMessage::decode(CLUSTER, &damaged, None).is_err());
        prop_assert!(FrameMessage::decode(CLUSTER, &damaged, None).is_err());
    }

    #[test]
    fn random_bytes_are_refused(bytes in vec(any::<u8>(), 0..2_000)) {
        prop_assert!(DatagramMessage::decode(CLUSTER, &bytes, None).is_err());
        prop_assert!(FrameMessage::decode(CLUSTER, &bytes, None).is_err());
    }

    /// With a valid checksum the damage reaches the fields. Whatever is still accepted must be
    /// valid, and so survive a round trip.
    #[test]
    fn damage_with_a_valid_checksum_is_refused_or_harmless(
        start in prop::sample::select(every_datagram()),
        damage in vec((any::<prop::sample::Index>(), any::<u8>()), 1..6),
    ) {
        let mut payload = start[HEADER_BYTES..].to_vec();
        for (at, byte) in damage {
            let at = at.index(payload.len());
            payload[at] = byte;
        }
        let bytes = frame_of(&payload);
        let _ = FrameMessage::decode(CLUSTER, &bytes, None);
        if let Ok(datagram) = DatagramMessage::decode(CLUSTER, &bytes, None) {
            let mut builder =
                DatagramBuilder::new(CLUSTER, MAX_BUDGET, &datagram.heartbeat, &datagram.body);
            prop_assert!(datagram.updates.iter().all(|update| builder.push(update)));
            prop_assert_eq!(DatagramMessage::decode(CLUSTER, &builder.finish(), None), Ok(datagram));
        }
    }

    #[test]
    fn random_payloads_with_a_valid_checksum_never_panic(payload in vec(any::<u8>(), 0..300)) {
        let bytes = frame_of(&payload);
        let _ = FrameMessage::decode(CLUSTER, &bytes, None);
        let _ = DatagramMessage::decode(CLUSTER, &bytes, None);
    }
}

/// One datagram for each kind of body, one with records, and one with evidence.
fn every_datagram() -> Vec<Vec<u8>> {
    let mut all = vec![samples::rich_datagram(), samples::accusing_datagram()];
    for (_, body) in samples::bodies() {
        let mut builder = DatagramBuilder::new(CLUSTER, 512, &samples::heartbeat(), &body);
        assert!(builder.push(&samples::suspicion()));
        all.push(builder.finish().to_vec());
    }
    all
}

#[test]
fn a_frame_of_another_cluster_is_refused_with_its_id() {
    let foreign = ClusterId::of("another");
    let refused = Err(DecodeError::ForeignCluster(CLUSTER.as_u64()));
    assert_eq!(DatagramMessage::decode(foreign, &samples::rich_datagram(), None), refused);
}

#[test]
fn a_frame_with_a_replaced_cluster_id_fails_its_checksum() {
    let foreign = ClusterId::of("another");
    let mut bytes = samples::rich_datagram();
    bytes[2..10].copy_from_slice(&foreign.as_u64().to_le_bytes());
    assert_eq!(DatagramMessage::decode(foreign, &bytes, None), Err(DecodeError::Checksum));
}

#[test]
fn other_protocols_and_unknown_formats_are_refused() {
    let mut bytes = samples::rich_datagram();
    bytes[1] = 2;
    assert_eq!(DatagramMessage::decode(CLUSTER, &bytes, None), Err(DecodeError::UnknownFormat(2)));
    bytes[0] = b'G';
    assert_eq!(DatagramMessage::decode(CLUSTER, &bytes, None), Err(DecodeError::NotHeadcount));
}

#[test]
fn oversized_input_is_refused() {
    let datagram = vec![b'H'; MAX_BUDGET + 1];
    assert_eq!(DatagramMessage::decode(CLUSTER, &datagram, None), Err(DecodeError::TooLong));
    let frame = vec![b'H'; MAX_FRAME_BYTES + 1];
    assert_eq!(FrameMessage::decode(CLUSTER, &frame, None), Err(DecodeError::TooLong));
}

#[test]
fn an_impossible_frame_length_is_refused() {
    assert_eq!(frame_length(13_u32.to_be_bytes()), Err(DecodeError::TooShort));
    assert_eq!(frame_length(14_u32.to_be_bytes()), Ok(14));
    assert_eq!(frame_length(65_536_u32.to_be_bytes()), Ok(65_536));
    assert_eq!(frame_length(65_537_u32.to_be_bytes()), Err(DecodeError::TooLong));
    assert_eq!(frame_length([0xff; 4]), Err(DecodeError::TooLong));
}

#[test]
fn unknown_fields_are_skipped() {
    let whole = samples::rich_datagram();
    let expected = DatagramMessage::decode(CLUSTER, &whole, None);
    // Field 100: a varint, a fixed64, five bytes, and a fixed32.
    let unknown: [&[u8]; 4] = [
        &[0xa0, 0x06, 0x96, 0x01],
        &[0xa1, 0x06, 1, 2, 3, 4, 5, 6, 7, 8],
        &[0xa2, 0x06, 5, b'h', b'e', b'l', b'l', b'o'],
        &[0xa5, 0x06, 1, 2, 3, 4],
    ];
    for field in unknown {
        let after = [&whole[HEADER_BYTES..], field].concat();
        let before = [field, &whole[HEADER_BYTES..]].concat();
        assert_eq!(DatagramMessage::decode(CLUSTER, &frame_of(&after), None), expected);
        assert_eq!(DatagramMessage::decode(CLUSTER, &frame_of(&before), None), expected);
    }
}

#[test]
fn unknown_fields_of_a_record_are_skipped() {
    let gossip = Body::Gossip { table: None };
    let head = DatagramBuilder::new(CLUSTER, 512, &samples::heartbeat(), &gossip);
    let mut whole = head.clone();
    assert!(whole.push(&samples::suspicion()));
    let head = head.finish().split_off(HEADER_BYTES);
    let whole = whole.finish();

    // The record again, two bytes longer: field 14 as a varint.
    let record = &whole[HEADER_BYTES + head.len()..];
    let grown = [&[record[0], record[1] + 2], &record[2..], &[14 << 3, 1]].concat();
    let grown = frame_of(&[&head[..], &grown].concat());
    assert_eq!(
        DatagramMessage::decode(CLUSTER, &grown, None),
        DatagramMessage::decode(CLUSTER, &whole, None)
    );
}

#[test]
fn a_payload_without_heartbeat_or_body_is_invalid() {
    assert_eq!(DatagramMessage::decode(CLUSTER, &frame_of(&[]), None), invalid("heartbeat"));
    assert_eq!(
        DatagramMessage::decode(CLUSTER, &frame_of(&[1 << 3 | 2, 0]), None),
        invalid("heartbeat.id")
    );
    let bodiless = frame_of(&head());
    assert_eq!(DatagramMessage::decode(CLUSTER, &bodiless, None), invalid("body"));
    assert_eq!(FrameMessage::decode(CLUSTER, &bodiless, None), invalid("frame"));
}

#[test]
fn an_empty_message_of_the_store_is_invalid() {
    let empty = frame_of(&[&head()[..], &[13 << 3 | 2, 0]].concat());
    assert_eq!(DatagramMessage::decode(CLUSTER, &empty, None), invalid("store"));
}

#[test]
fn a_payload_that_is_not_protobuf_is_malformed() {
    let refused = DatagramMessage::decode(CLUSTER, &frame_of(&[0xff; 16]), None);
    assert_matches!(refused, Err(DecodeError::Malformed(_)));
}

#[test]
fn zero_ids_and_instances_are_invalid() {
    let target = samples::target("orders-2");
    let body = Body::PingReq { nonce: 1, target, want_nack: false };
    let mut builder = DatagramBuilder::new(CLUSTER, 512, &samples::heartbeat(), &body);
    assert!(builder.push(&samples::suspicion()));
    let bytes = builder.finish();

    let sender = samples::heartbeat().sender;
    let claim = samples::suspicion().claim;
    for (number, field) in [
        (sender.id.as_u64(), "heartbeat.id"),
        (target.id.as_u64(), "target.id"),
        (claim.id.as_u64(), "update.id"),
        (claim.life().instance.as_u64(), "update.instance"),
    ] {
        let zeroed = patched(&bytes, &number.to_le_bytes(), &[0; 8]);
        assert_eq!(DatagramMessage::decode(CLUSTER, &zeroed, None), invalid(field));
    }
}

#[test]
fn an_unknown_status_is_invalid() {
    let gossip = Body::Gossip { table: None };
    let mut builder = DatagramBuilder::new(CLUSTER, 512, &samples::heartbeat(), &gossip);
    assert!(builder.push(&samples::suspicion()));
    // Incarnation 3, then status suspect.
    let bytes = patched(&builder.finish(), &[4 << 3, 3, 5 << 3, 1], &[4 << 3, 3, 5 << 3, 6]);
    assert_eq!(DatagramMessage::decode(CLUSTER, &bytes, None), invalid("update.status"));
}

#[test]
fn a_record_whose_id_is_not_the_hash_of_its_name_is_invalid() {
    let record = samples::record(7);
    let gossip = Body::Gossip { table: None };
    let mut builder = DatagramBuilder::new(CLUSTER, 512, &samples::heartbeat(), &gossip);
    let head = builder.len() - HEADER_BYTES;
    assert!(builder.push(&record));
    let payload = builder.finish().split_off(HEADER_BYTES);
    let (head, element) = payload.split_at(head);
    let with_id = |id: u64| {
        let id = [[1 << 3 | 1].as_slice(), &id.to_le_bytes()].concat();
        let grown = [&[element[0], element[1] + 9], &element[2..], &id].concat();
        DatagramMessage::decode(CLUSTER, &frame_of(&[head, &grown].concat()), None)
    };
    assert_eq!(with_id(record.claim.id.as_u64()).unwrap().updates, [record]);
    assert_eq!(with_id(7), invalid("update.id"));
}

#[test]
fn attributes_outside_their_bounds_are_invalid() {
    type Change = fn(&mut Attributes);
    let refused: [(&'static str, Change); 9] = [
        ("address.ip", |a| a.address = "0.0.0.0:1".parse().unwrap()),
        ("address.ip", |a| a.address = "[::]:1".parse().unwrap()),
        ("address.ip", |a| a.address = "[::ffff:0.0.0.0]:1".parse().unwrap()),
        ("address.ip", |a| a.address = "224.0.0.1:1".parse().unwrap()),
        ("address.ip", |a| a.address = "[ff02::1]:1".parse().unwrap()),
        ("address.port", |a| a.address.set_port(0)),
        ("attributes.zone", |a| a.zone = "z".repeat(33)),
        ("attributes.tags", |a| a.tags = BTreeMap::from([(String::new(), "v".to_owned())])),
        ("attributes.protocol_min", |a| a.protocol = ProtocolRange { min: 2, max: 1 }),
    ];
    for (field, change) in refused {
        let mut record = samples::record(7);
        change(Arc::make_mut(record.attributes.as_mut().unwrap()));
        assert_eq!(round_trip(&record), invalid(field));
    }
    let mut record = samples::record(7);
    let attributes = Arc::make_mut(record.attributes.as_mut().unwrap());
    attributes.tags = BTreeMap::from([("key".to_owned(), "v".repeat(254))]);
    assert_eq!(round_trip(&record), invalid("attributes.tags"));
}

#[test]
fn a_name_with_a_control_character_is_invalid() {
    let mut builder =
        DatagramBuilder::new(CLUSTER, 512, &samples::heartbeat(), &Body::Gossip { table: None });
    assert!(builder.push(&samples::record(7)));
    let bytes = patched(&builder.finish(), b"orders-7", b"orders\n7");
    assert_eq!(DatagramMessage::decode(CLUSTER, &bytes, None), invalid("attributes.name"));
}

#[test]
fn a_ping_req_without_a_target_is_invalid() {
    let head = head();
    // Field 4: a nonce alone.
    let ask = [4 << 3 | 2, 5, 1 << 3 | 5, 1, 2, 3, 4];
    let bytes = frame_of(&[&head[..], &ask].concat());
    assert_eq!(DatagramMessage::decode(CLUSTER, &bytes, None), invalid("ping_req.target"));
}

#[test]
fn a_query_without_a_subject_is_invalid() {
    let query = [11 << 3 | 2, 5, 1 << 3 | 5, 1, 2, 3, 4];
    let bytes = frame_of(&[&head()[..], &query].concat());
    assert_eq!(DatagramMessage::decode(CLUSTER, &bytes, None), invalid("query.subject"));
}

#[test]
fn an_unknown_finding_counts_as_abstain() {
    for (number, finding) in
        [(0, Finding::Abstain), (1, Finding::Vouch), (2, Finding::Confirm), (3, Finding::Abstain)]
    {
        let opinion = [12 << 3 | 2, 2, 2 << 3, number];
        let bytes = frame_of(&[&head()[..], &opinion].concat());
        let body = DatagramMessage::decode(CLUSTER, &bytes, None).unwrap().body;
        assert_eq!(body, Body::Opinion { nonce: 0, finding, word: Duration::ZERO, refused: false });
    }
}

/// Decodes a claim with these additional fields, and returns its evidence.
fn evidence_of(fields: &[u8]) -> Result<Option<Evidence>, DecodeError> {
    let gossip = Body::Gossip { table: None };
    let mut builder = DatagramBuilder::new(CLUSTER, 512, &samples::heartbeat(), &gossip);
    let head = builder.len() - HEADER_BYTES;
    assert!(builder.push(&samples::suspicion()));
    let payload = builder.finish().split_off(HEADER_BYTES);
    let (head, element) = payload.split_at(head);
    let length = element[1] + fields.len() as u8;
    let bytes = frame_of(&[head, &[element[0], length], &element[2..], fields].concat());
    DatagramMessage::decode(CLUSTER, &bytes, None).map(|datagram| datagram.updates[0].evidence)
}

#[test]
fn truncated_or_too_many_witnesses_are_invalid() {
    for length in 0..24_u8 {
        let witnesses: Vec<u8> = (0..length).collect();
        let decoded = evidence_of(&[&[10 << 3, 1, 12 << 3 | 2, length], &witnesses[..]].concat());
        let expected = match length {
            0 | 4 | 8 | 12 | 16 => Ok(usize::from(length / 4)),
            _ => invalid("update.witnesses"),
        };
        assert_eq!(
            decoded.map(|evidence| evidence.unwrap().witnesses.len()),
            expected,
            "{length} bytes"
        );
    }
}

#[test]
fn an_unknown_or_absent_reason_means_no_evidence() {
    for (number, reason) in [
        (0, None),
        (1, Some(Reason::Silent)),
        (2, Some(Reason::Refused)),
        (3, Some(Reason::Link)),
        (4, None),
        (0x7f, None),
    ] {
        let decoded = evidence_of(&[10 << 3, number, 11 << 3, 9, 12 << 3 | 2, 4, 1, 0, 0, 0]);
        let (last_ack_age, witnesses) = (Duration::from_millis(9), Witnesses::from_prefixes([1]));
        assert_eq!(decoded, Ok(reason.map(|reason| Evidence { reason, last_ack_age, witnesses })));
    }
}

#[test]
fn only_the_low_14_bits_of_a_larger_clock_count() {
    let gossip = Body::Gossip { table: None };
    let heartbeat = samples::clocked(samples::idle_heartbeat());
    let bytes = DatagramBuilder::new(CLUSTER, 512, &heartbeat, &gossip).finish();
    let mut payload = bytes[HEADER_BYTES..].to_vec();
    let body = payload.split_off(payload.len() - 2);
    // Extend the varint of the clock to three bytes. The third one adds 2^14.
    *payload.last_mut().unwrap() |= 0x80;
    payload.push(1);
    payload[1] += 1;
    let decoded =
        DatagramMessage::decode(CLUSTER, &frame_of(&[payload, body].concat()), None).unwrap();
    assert_eq!(decoded.heartbeat, heartbeat);
}

#[test]
fn a_stream_ping_without_a_target_is_invalid() {
    let ping = [5 << 3 | 2, 5, 1 << 3 | 5, 1, 2, 3, 4];
    let bytes = frame_of(&[&head()[..], &ping].concat());
    assert_eq!(FrameMessage::decode(CLUSTER, &bytes, None), invalid("ping.target"));
}

#[test]
fn truncated_symbols_are_invalid() {
    for length in 0..40_u8 {
        let symbols = vec![7; length.into()];
        let body = [&[7 << 3 | 2, length + 2, 3 << 3 | 2, length], &symbols[..]].concat();
        let bytes = frame_of(&[&head()[..], &body].concat());
        let expected = match length % 12 {
            0 => Ok(usize::from(length / 12)),
            _ => invalid("sketch.symbols"),
        };
        let decoded =
            DatagramMessage::decode(CLUSTER, &bytes, None).map(|datagram| match datagram.body {
                Body::Sketch(SketchPart { symbols, .. }) => symbols.len(),
                other => panic!("not a sketch: {other:?}"),
            });
        assert_eq!(decoded, expected, "{length} bytes");
    }
}

#[test]
fn a_length_beyond_the_end_is_malformed() {
    // Symbols and requested keys with a claimed length of 2^32 - 1 bytes.
    for (body, items) in [(7_u8, 3_u8), (9, 1)] {
        let body = [body << 3 | 2, 6, items << 3 | 2, 0xff, 0xff, 0xff, 0xff, 0x0f];
        let refused =
            DatagramMessage::decode(CLUSTER, &frame_of(&[&head()[..], &body].concat()), None);
        assert_matches!(refused, Err(DecodeError::Malformed(_)));
    }
}

#[test]
fn truncated_keys_are_malformed() {
    let wants = [9 << 3 | 2, 5, 1 << 3 | 2, 3, 1, 2, 3];
    let refused =
        DatagramMessage::decode(CLUSTER, &frame_of(&[&head()[..], &wants].concat()), None);
    assert_matches!(refused, Err(DecodeError::Malformed(_)));
}

#[test]
fn a_load_without_an_uptime_is_ignored() {
    // Field 8 of the heartbeat: a load of 42.
    let mut head = DatagramBuilder::new(
        CLUSTER,
        512,
        &samples::idle_heartbeat(),
        &Body::Gossip { table: None },
    )
    .finish()
    .split_off(HEADER_BYTES)
    .to_vec();
    let body = head.split_off(head.len() - 2);
    head[1] += 2;
    let bytes = frame_of(&[&head[..], &[8 << 3, 42], &body].concat());
    let heartbeat = DatagramMessage::decode(CLUSTER, &bytes, None).unwrap().heartbeat;
    assert_eq!(heartbeat, samples::idle_heartbeat());
}

#[test]
fn a_refusal_that_names_too_many_members_is_invalid() {
    let others = vec![samples::record(2); 16];
    let refuse = Refuse { code: RefuseCode::Busy, detail: String::new(), others };
    let heartbeat = samples::heartbeat();
    let bytes = FrameMessage::new(heartbeat, Frame::Refuse(refuse)).encode(CLUSTER);
    let whole = unprefixed(&bytes);
    assert!(FrameMessage::decode(CLUSTER, whole, None).is_ok());
    let another = &whole[whole.len() - update_bytes(&samples::record(2))..];
    let grown = frame_of(&[&whole[HEADER_BYTES..], another].concat());
    assert_eq!(FrameMessage::decode(CLUSTER, &grown, None), invalid("updates"));
}

#[test]
fn a_hello_with_an_empty_protocol_range_is_invalid() {
    let hello = Hello {
        purpose: Purpose::Exchange,
        protocol: ProtocolRange { min: 3, max: 2 },
        own: None,
        parameters: None,
        after: None,
        unix_ms: 0,
    };
    let frame = FrameMessage::new(samples::heartbeat(), Frame::Hello(hello));
    let bytes = frame.encode(CLUSTER);
    assert_eq!(
        FrameMessage::decode(CLUSTER, unprefixed(&bytes), None),
        invalid("hello.protocol_min")
    );
}

fn round_trip(update: &Update) -> Result<Update, DecodeError> {
    let gossip = Body::Gossip { table: None };
    let mut builder = DatagramBuilder::new(CLUSTER, 1_400, &samples::heartbeat(), &gossip);
    assert!(builder.push(update));
    DatagramMessage::decode(CLUSTER, &builder.finish(), None)
        .map(|mut datagram| datagram.updates.remove(0))
}
