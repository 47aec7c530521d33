//! The fast decoder agrees with prost on every stream frame. Requests and replies survive a round trip.

#![no_main]

use headcount_fuzz::seed;
use headcount_fuzz::wire::{CLUSTER, framed, framed_for_prost, frames, requests};
use headcount_wire::{self as wire, AttributesPool};

libfuzzer_sys::fuzz_target!(
    init: seed("stream", [frames(), requests()].concat()),
    |input: &[u8]| check(input)
);

fn check(input: &[u8]) {
    let pool = AttributesPool::new(8);
    let decode = |bytes: &[u8]| wire::decode_frame_with_facts(CLUSTER, bytes, &pool).ok();
    assert_eq!(decode(&framed(input)), decode(&framed_for_prost(input)));

    if let Ok((header, request)) = wire::decode_request_with(input) {
        let encoded = wire::encode_request_with(CLUSTER, &header, &request);
        assert_eq!(
            wire::decode_request_with(&encoded[wire::REQUEST_HEAD_BYTES..]),
            Ok((header, request))
        );
    }
    if let Ok(message) = wire::decode_store_message(input) {
        assert_eq!(wire::decode_store_message(&wire::encode_store_message(&message)), Ok(message));
    }
    if let Ok(reply) = wire::decode_view_reply(input) {
        assert_eq!(wire::decode_view_reply(&wire::encode_view_reply(&reply)), Ok(reply));
    }
    if let Ok(failure) = wire::decode_call_failure(input) {
        assert_eq!(wire::decode_call_failure(&wire::encode_call_failure(&failure)), Ok(failure));
    }
    if let Some(refusal) = wire::decode_refusal(input) {
        assert_eq!(wire::decode_refusal(&wire::encode_refusal(&refusal)), Some(refusal));
    }
}
