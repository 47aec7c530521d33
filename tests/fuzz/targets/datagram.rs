//! The pool of attributes never changes a result, and a decoded datagram can be sent on.

#![no_main]

use headcount_fuzz::seed;
use headcount_fuzz::wire::{CLUSTER, datagrams, framed};
use headcount_wire::{self as wire, AttributesPool, DatagramBuilder, DatagramMessage};

libfuzzer_sys::fuzz_target!(init: seed("datagram", datagrams()), |input: &[u8]| check(input));

fn check(input: &[u8]) {
    let pool = AttributesPool::new(8);
    let decode = |bytes: &[u8]| DatagramMessage::decode(CLUSTER, bytes, Some(&pool)).ok();
    // Reaches the checks of the header.
    decode(input);
    let expected = DatagramMessage::decode(CLUSTER, &framed(input), None).ok();
    assert_eq!(decode(&framed(input)), expected);
    let Some(datagram) = &expected else { return };
    assert_eq!(decode(&framed(input)), expected, "with attributes from the pool");

    let mut builder =
        DatagramBuilder::new(CLUSTER, wire::MAX_BUDGET, &datagram.heartbeat, &datagram.body);
    _ = datagram.updates.iter().all(|update| builder.push(update));
    let encoded = builder.finish();
    let DatagramMessage { heartbeat, body, updates, .. } =
        DatagramMessage::decode(CLUSTER, &encoded, None).unwrap();
    assert_eq!(
        (&heartbeat, &body, &updates),
        (&datagram.heartbeat, &datagram.body, &datagram.updates)
    );

    let (mut compact, mut restored) = (Vec::new(), Vec::new());
    let seq = wire::to_compact(&encoded, &mut compact).unwrap();
    wire::from_compact(CLUSTER, datagram.heartbeat.sender, seq, &compact, &mut restored).unwrap();
    assert_eq!(restored, encoded);
}
