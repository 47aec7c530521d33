use std::time::Duration;

use headcount_state::{Name, Update};
use headcount_wire::{
    ClusterId, LinkReport, REQUEST_HEAD_BYTES, Request, RequestHeader, ViewMessage, ViewReply,
};
use proptest::prelude::*;

use crate::wire::samples;
use crate::wire::strategies;

pub(crate) fn message(updates: Vec<Update>) -> ViewMessage {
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
    ViewMessage::new(ViewReply {
        name,
        view_id: 7,
        joined: true,
        links: vec![link, silent],
        updates,
    })
}

#[test]
fn a_link_cannot_lose_more_pings_than_it_had() {
    let mut odd = message(Vec::new());
    odd.reply.links[0].lost = 9;
    assert!(ViewMessage::decode(&odd.encode()).is_err());
}

#[test]
fn details_are_optional_in_the_request_and_in_the_reply() {
    for details in [None, Some("{}".to_owned())] {
        let mut header = RequestHeader::default();
        header.is_inspection = details.is_some();
        let bytes = Request::View.encode(ClusterId::of("a"), &header);
        assert_eq!(Request::decode(&bytes[REQUEST_HEAD_BYTES..]), Ok((header, Request::View)));
        let mut message = message(vec![samples::record(1)]);
        message.details = details;
        assert_eq!(ViewMessage::decode(&message.encode()), Ok(message));
    }
}

proptest! {
    #[test]
    fn every_reply_survives_a_round_trip(updates in strategies::updates()) {
        let message = message(updates);
        prop_assert_eq!(ViewMessage::decode(&message.encode()), Ok(message));
    }

    #[test]
    fn damaged_replies_never_panic(at in 0_usize..400, with in any::<u8>()) {
        let mut bytes = message(vec![samples::suspicion()]).encode();
        if let Some(byte) = bytes.get_mut(at) {
            *byte = with;
        }
        let _ = ViewMessage::decode(&bytes);
        let _ = ViewMessage::decode(&bytes[..at.min(bytes.len())]);
    }
}
