//! The pool of attributes never changes a decoded frame. Requests and replies survive a round trip.

#![no_main]

use headcount_fuzz::seed;
use headcount_fuzz::wire::{CLUSTER, framed, frames, requests};
use headcount_wire::{self as wire, AttributesPool, FrameMessage, Operation, Request, ViewMessage};

libfuzzer_sys::fuzz_target!(
    init: seed("stream", [frames(), requests()].concat()),
    |input: &[u8]| check(input)
);

fn check(input: &[u8]) {
    let pool = AttributesPool::new(8);
    let decode = |pool| FrameMessage::decode(CLUSTER, &framed(input), pool).ok();
    assert_eq!(decode(Some(&pool)), decode(None));

    if let Ok((header, request)) = Request::decode(input) {
        let encoded = request.encode(CLUSTER, &header);
        assert_eq!(Request::decode(&encoded[wire::REQUEST_HEAD_BYTES..]), Ok((header, request)));
    }
    if let Some(operation) = Operation::decode_request(input) {
        let encoded = operation.clone().encode_request(CLUSTER);
        let decoded = Operation::decode_request(&encoded[wire::REQUEST_HEAD_BYTES..]);
        assert_eq!(decoded, Some(operation));
    }
    if let Ok(reply) = Operation::decode_reply(input) {
        assert_eq!(Operation::decode_reply(&reply.encode_reply()), Ok(reply));
    }
    if let Ok(message) = wire::decode_store_message(input) {
        assert_eq!(wire::decode_store_message(&wire::encode_store_message(&message)), Ok(message));
    }
    if let Ok(reply) = ViewMessage::decode(input) {
        assert_eq!(ViewMessage::decode(&reply.encode()), Ok(reply));
    }
    if let Ok(failure) = wire::decode_call_failure(input) {
        assert_eq!(wire::decode_call_failure(&wire::encode_call_failure(&failure)), Ok(failure));
    }
    if let Some(refusal) = wire::decode_refusal(input) {
        assert_eq!(wire::decode_refusal(&wire::encode_refusal(&refusal)), Some(refusal));
    }
}
