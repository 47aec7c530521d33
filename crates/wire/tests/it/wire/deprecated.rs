//! The deprecated entry points give the results that they were released with.

#![expect(deprecated, reason = "they are the subject")]

use bytes::Bytes;
use headcount_state::Name;
use headcount_wire::*;

use crate::wire::samples::{self, CLUSTER};
use crate::wire::view;

#[test]
fn datagram_decoders_return_their_parts() {
    let (heartbeat, update) = (samples::heartbeat(), samples::failure());
    let will = Will::new(update.claim.id, [7; Will::SECRET_BYTES]);
    let body = Body::Ack { nonce: 1, responder: None, not_me: false };
    let mut builder = DatagramBuilder::new(CLUSTER, DEFAULT_BUDGET, &heartbeat, &body);
    builder.add_facts_hash(9);
    assert!(builder.push_with_proof(&update, Some(&will)));
    let (bytes, pool) = (builder.finish(), AttributesPool::new(4));

    let sent = Datagram { heartbeat, body, updates: vec![update] };
    assert_eq!(decode_datagram(CLUSTER, &bytes), Ok(sent.clone()));
    assert_eq!(decode_datagram_with(CLUSTER, &bytes, &pool), Ok(sent.clone()));
    assert_eq!(decode_datagram_with_proofs(CLUSTER, &bytes, &pool), Ok((sent.clone(), vec![will])));
    assert_eq!(decode_datagram_with_facts_hash(CLUSTER, &bytes, &pool), Ok((sent, vec![will], 9)));
}

#[test]
fn frames_keep_their_bytes_and_their_attachments() {
    let pool = AttributesPool::new(4);
    for (name, message) in samples::frames() {
        let sent = StreamFrame { heartbeat: message.heartbeat, frame: message.frame.clone() };
        let bytes = encode_frame(CLUSTER, &sent);
        assert_eq!(bytes, message.encode(CLUSTER), "{name}");
        assert_eq!(decode_frame(CLUSTER, &bytes[4..]), Ok(sent.clone()));
        assert_eq!(decode_frame_with(CLUSTER, &bytes[4..], &pool), Ok(sent));
    }

    let frame = Frame::Ack { nonce: 1, not_me: false };
    let ack = StreamFrame { heartbeat: samples::heartbeat(), frame };
    let datagrams = vec![Bytes::from(samples::rich_datagram())];
    let bytes = encode_frame_with_datagrams(CLUSTER, &ack, &datagrams);
    assert_eq!(
        decode_frame_with_datagrams(CLUSTER, &bytes[4..], &pool),
        Ok((ack.clone(), datagrams))
    );
    let facts = FactsMessage { cursor: 5, ..FactsMessage::default() };
    let bytes = encode_frame_with_facts(CLUSTER, &ack, &facts);
    assert_eq!(
        decode_frame_with_facts(CLUSTER, &bytes[4..], &pool),
        Ok((ack, Vec::new(), Some(facts)))
    );
}

#[test]
fn requests_and_replies_keep_their_bytes_and_their_optional_fields() {
    let mut header = RequestHeader::default();
    header.caller = Name::new("a").ok();
    assert_eq!(&encode_request(CLUSTER, &Request::View)[REQUEST_HEAD_BYTES..], b"\x0a\0");
    let bytes = encode_request_from(CLUSTER, header.caller.as_ref(), &Request::View);
    assert_eq!(bytes, encode_request_with(CLUSTER, &header, &Request::View));
    let bytes = &bytes[REQUEST_HEAD_BYTES..];
    assert_eq!(bytes, b"\x0a\0\x22\x01a");
    assert_eq!(decode_request(bytes), Ok(Request::View));
    assert_eq!(decode_request_from(bytes), Ok((header.caller.clone(), Request::View)));
    assert_eq!(decode_request_with(bytes), Ok((header, Request::View)));

    let message = view::message(vec![samples::record(1)]);
    let (reply, details) = (message.reply.clone(), Some("{}".to_owned()));
    assert_eq!(encode_view_reply(&reply), message.encode());
    let bytes = encode_view_reply_with(&reply, details.clone());
    assert_eq!(decode_view_reply(&bytes), Ok(reply.clone()));
    assert_eq!(decode_view_reply_with(&bytes), Ok((reply, details)));
}
