//! Membership behind NAT and without UDP, and what a forged source address can achieve.

use std::assert_matches;
use std::net::SocketAddr;
use std::time::Duration;

use headcount_state::{OwnAttributes, Serving, Status};
use headcount_swim::{Event, StreamStep};
use headcount_wire::{Body, DatagramMessage, Frame, FrameMessage, Target};

use crate::net::{self, Net, config, id};

fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

fn without_datagrams(nodes: usize) -> Net {
    let mut net = Net::warmed_up(nodes);
    net.datagrams_pass = Box::new(|_, _| false);
    net.run(secs(10));
    net
}

#[test]
fn attributes_spread_without_datagrams() {
    let mut net = without_datagrams(30);
    let now = net.now;
    net.engine(0).set_own(now, OwnAttributes::Serving(Serving::Draining)).expect("it fits");
    net.run(secs(2));
    for at in 0..30 {
        assert_eq!(net.engine(at).member(id(0)).expect("known").serving(), Serving::Draining);
    }
}

#[test]
fn a_leave_is_acknowledged_without_datagrams() {
    let mut net = without_datagrams(5);
    let now = net.now;
    net.engine(0).leave(now);
    net.run(secs(1));
    assert_eq!(net.engine(0).departed_acks(), 4);
    assert!((1..5).all(|at| net.status(at, 0) == Some(Status::Left)));
}

#[test]
fn a_partition_heals_without_datagrams() {
    let mut net = without_datagrams(6);
    (0..6).for_each(|node| net.engine(node).set_seeds(Vec::new()));
    net.passes = Box::new(|from, to| (from < 3) == (to < 3));
    net.run(secs(120));
    assert!((0..6).all(|at| net.count(at, Status::Alive) == 3));
    net.passes = Box::new(|_, _| true);
    net.run(secs(20));
    assert!((0..6).all(|at| net.count(at, Status::Alive) == 6));
}

#[test]
fn streams_are_given_up_when_datagrams_pass_again() {
    let mut net = without_datagrams(20);
    net.datagrams_pass = Box::new(|_, _| true);
    net.run(secs(40));
    net.calls.clear();
    net.run(secs(40));
    assert_eq!(net.calls, []);
}

#[test]
fn udp_is_not_reported_as_restored_when_the_peer_dies() {
    let mut net = without_datagrams(3);
    net.run(secs(30));
    assert!(net.engine(0).member(id(1)).expect("known").has_lost_datagrams());
    net.kill(1);
    net.kill(2);
    net.run(secs(30));
    assert!(!net.events_at(0).any(|event| matches!(event, Event::DatagramsPass(_))));
}

#[test]
fn queries_and_comparisons_with_a_forged_source_are_not_reflected() {
    let victim: SocketAddr = ([10, 9, 9, 9], 53).into();
    let mut net = Net::warmed_up(5);
    let stale = net::datagram(net.engine(1), config().cluster, &Body::Compare, &[]);
    let now = net.now;
    for node in 2..5 {
        net.engine(node).set_own(now, OwnAttributes::Serving(Serving::Draining)).expect("it fits");
    }
    net.run(secs(3));
    let subject = Target::of(id(2), net.engine(2).table().own_life());
    let since = Duration::ZERO;
    let query = Body::Query { nonce: 1, subject, since, refused: false, link_test: false };
    let query = net::datagram(net.engine(1), config().cluster, &query, &[]);
    net.log.clear();
    let now = net.now;
    net.engine(0).receive(now, victim, &query);
    net.run(secs(1));
    assert!(net.log.iter().any(|(_, _, it)| matches!(it.body, Body::Opinion { nonce: 1, .. })));
    assert_eq!(net.stray_bytes, 0, "the opinion goes to the recorded address");
    let now = net.now;
    net.engine(0).receive(now, victim, &stale);
    net.run(secs(1));
    assert!(net.stray_bytes <= 2 * stale.len(), "{} bytes for {}", net.stray_bytes, stale.len());
}

#[test]
fn a_tunnel_is_an_ordinary_stream_ping_with_whole_datagrams() {
    let mut net = without_datagrams(3);
    let now = net.now;
    net.engine(0).set_own(now, OwnAttributes::Serving(Serving::Draining)).expect("it fits");
    let due = net.engine(0).poll_timeout().expect("a timer").max(now + config().gossip_interval);
    net.engine(0).tick(due);
    while net.engine(0).poll_transmit(due).is_some() {}
    let open = net.engine(0).poll_stream().expect("a tunnel");
    let StreamStep::Send(bytes) = net.engine(0).stream_next(due, open.id) else {
        panic!("no frame")
    };
    let cluster = config().cluster;
    let FrameMessage { frame, datagrams, .. } =
        FrameMessage::decode(cluster, &bytes[4..], None).expect("a valid frame");
    assert_matches!(frame, Frame::Ping { .. });
    assert!(!datagrams.is_empty());
    assert!(
        datagrams.iter().all(|datagram| DatagramMessage::decode(cluster, datagram, None).is_ok())
    );
}
