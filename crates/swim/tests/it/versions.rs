//! Members that have no protocol version in common with this node.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use headcount_state::{Attributes, ProtocolRange, Status, Time, Update};
use headcount_swim::{Engine, StreamEnd, StreamStep};
use headcount_wire::{
    Body, DEFAULT_BUDGET, DatagramBuilder, DatagramMessage, Frame, FrameMessage, Heartbeat,
    PROTOCOL, Target,
};

use crate::net::{self, address, config, id, identity, name};

const VERSION_1: ProtocolRange = ProtocolRange { min: 1, max: 1 };

fn record(node: usize, protocol: ProtocolRange) -> Update {
    let life = identity(&name(node), address(node), 1, 100 + node as u64).life;
    let attributes = net::attributes(&name(node), address(node), life, 0);
    net::update(Attributes { protocol, ..attributes }, 0, Status::Alive)
}

/// Runs a new node whose peers, from node 1 on, support these versions. Only node 1 answers, and
/// its acks show a later epoch and other facts. Returns the node, and where it asked for facts.
fn run_with(peers: &[ProtocolRange], span: Duration) -> (Engine, BTreeSet<SocketAddr>) {
    let cluster = config().cluster;
    let own = identity(&name(0), address(0), 1_000, 100);
    let mut engine = Engine::new(config(), own, 0, Time::ZERO).expect("an engine");
    let records: Vec<Update> = (1..).zip(peers).map(|(node, it)| record(node, *it)).collect();
    let mut heartbeat =
        Heartbeat { epoch: 7, ..Heartbeat::new(Target::of(id(1), records[0].claim.life())) };
    let mut datagram = |body: &Body| {
        heartbeat.seq += 1;
        let mut datagram = DatagramBuilder::new(cluster, DEFAULT_BUDGET, &heartbeat, body);
        datagram.add_facts_hash(9);
        assert!(records.iter().all(|update| datagram.push(update)));
        datagram.finish()
    };
    engine.receive(Time::ZERO, address(1), &datagram(&Body::Gossip { table: None }));

    let mut asked = BTreeSet::new();
    while let Some(now) = engine.poll_timeout().filter(|at| *at <= Time::ZERO + span) {
        engine.tick(now);
        while let Some(sent) = engine.poll_transmit(now) {
            let body = DatagramMessage::decode(cluster, &sent.bytes, None).expect("valid").body;
            if let Body::Ping { nonce, .. } = body
                && sent.to == address(1)
            {
                let ack = Body::Ack { nonce, responder: None, not_me: false };
                engine.receive(now, address(1), &datagram(&ack));
            }
        }
        while let Some(open) = engine.poll_stream() {
            if let StreamStep::Send(bytes) = engine.stream_next(now, open.id) {
                let sent = FrameMessage::decode(cluster, &bytes[4..], None).expect("valid");
                let is_fetch = matches!(sent.frame, Frame::Ping { .. }) && sent.facts.is_some();
                asked.extend(is_fetch.then_some(open.to));
            }
            engine.stream_closed(now, open.id, StreamEnd::Failed("timed out".to_owned()));
        }
    }
    (engine, asked)
}

#[test]
fn a_member_without_a_common_version_stays_listed_and_is_neither_asked_for_facts_nor_awaited() {
    let later = ProtocolRange { min: PROTOCOL.max + 1, max: PROTOCOL.max + 1 };
    for (protocol, is_source) in [(PROTOCOL, true), (VERSION_1, false), (later, false)] {
        let (engine, asked) = run_with(&[protocol], Duration::from_secs(120));
        assert_eq!(asked, BTreeSet::from_iter(is_source.then_some(address(1))), "{protocol}");
        assert_eq!(engine.knows_missing_members(), !is_source, "{protocol}");
        assert_eq!(engine.member(id(1)).map(|it| it.status()), Some(Status::Alive), "{protocol}");
    }
}

#[test]
fn a_node_that_hears_only_such_a_member_asks_another_one_for_facts() {
    let (engine, asked) = run_with(&[VERSION_1, PROTOCOL], Duration::from_secs(4));
    assert_eq!(asked, BTreeSet::from([address(2)]));
    assert!(!engine.knows_missing_members());
}
