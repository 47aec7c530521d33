use std::time::Duration;

use headcount_state::{Name, Update};
use headcount_wire::{
    ClusterId, LinkReport, REQUEST_HEAD_BYTES, Request, RequestHeader, ViewReply,
    decode_request_with, decode_view_reply, decode_view_reply_with, encode_request_with,
    encode_view_reply, encode_view_reply_with,
};
use proptest::prelude::*;

use crate::wire::samples;
use crate::wire::strategies;

fn reply(updates: Vec<Update>) -> ViewReply {
    let link = LinkReport {
        member: samples::target("orders-2").id,
        heard: Duration::from_millis(400),
        pings: 8,
        lost: 1,
        latency: Some(Duration::from_micros(310)),
        jitter: Duration::from_micros(40),
    };
    let silent = LinkReport { latency: None, pings: 0, lost: 0, ..link };
    let name = Name::new("orders-1").unwrap();
    ViewReply { name, view_id: 7, joined: true, links: vec![link, silent], updates }
}

#[test]
fn a_link_cannot_lose_more_pings_than_it_had() {
    let mut odd = reply(Vec::new());
    odd.links[0].lost = 9;
    assert!(decode_view_reply(&encode_view_reply(&odd)).is_err());
}

#[test]
fn details_are_optional_in_the_request_and_in_the_reply() {
    for details in [None, Some("{}".to_owned())] {
        let mut header = RequestHeader::default();
        header.is_inspection = details.is_some();
        let bytes = encode_request_with(ClusterId::of("a"), &header, &Request::View);
        assert_eq!(decode_request_with(&bytes[REQUEST_HEAD_BYTES..]), Ok((header, Request::View)));
        let reply = reply(vec![samples::record(1)]);
        let bytes = encode_view_reply_with(&reply, details.clone());
        assert_eq!(decode_view_reply(&bytes).as_ref(), Ok(&reply));
        assert_eq!(decode_view_reply_with(&bytes), Ok((reply, details)));
    }
}

proptest! {
    #[test]
    fn every_reply_survives_a_round_trip(updates in strategies::updates()) {
        let reply = reply(updates);
        prop_assert_eq!(decode_view_reply(&encode_view_reply(&reply)), Ok(reply));
    }

    #[test]
    fn damaged_replies_never_panic(at in 0_usize..400, with in any::<u8>()) {
        let mut bytes = encode_view_reply(&reply(vec![samples::suspicion()]));
        if let Some(byte) = bytes.get_mut(at) {
            *byte = with;
        }
        let _ = decode_view_reply(&bytes);
        let _ = decode_view_reply(&bytes[..at.min(bytes.len())]);
    }
}
