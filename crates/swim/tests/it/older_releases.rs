//! Members of release 0.1.3, and the calls that only drivers of older releases make.

use std::time::Duration;

use headcount_state::{MemberId, Name, Status};
use headcount_swim::StreamStep;
use headcount_wire::{Body, Frame, FrameMessage};

use crate::net::{self, Net, address, config, id, name};

/// The members that node 0 sends to a joiner that supports only protocol version 1.
fn join_as_older(net: &mut Net, joiner: usize) -> Vec<MemberId> {
    let (now, cluster) = (net.now, config().cluster);
    let mut joiner_net = Net::new(joiner + 1, &config());
    // The joiner has just started. Otherwise it would count as established.
    let start = joiner_net.now;
    let engine = joiner_net.engine(joiner);
    engine.join(start, address(0));
    let opened = engine.poll_stream().expect("a join").id;
    let seed = net.engine(0);
    let accepted = seed.stream_accepted(now, address(joiner)).expect("room");
    let mut members = Vec::new();
    // The hellos, and then the tables.
    for _ in 0..2 {
        while let StreamStep::Send(bytes) = engine.stream_next(start, opened) {
            let mut sent = FrameMessage::decode(cluster, &bytes[4..], None).expect("a frame");
            if let Frame::Hello(hello) = &mut sent.frame {
                hello.protocol.max = 1;
            }
            seed.stream_frame(now, accepted, &sent.encode(cluster)[4..]);
        }
        while let StreamStep::Send(bytes) = seed.stream_next(now, accepted) {
            engine.stream_frame(start, opened, &bytes[4..]);
            let frame = FrameMessage::decode(cluster, &bytes[4..], None).expect("a frame").frame;
            if let Frame::Chunk { updates, .. } = frame {
                members.extend(updates.iter().map(|update| update.claim.id));
            }
        }
    }
    assert!(members.contains(&id(0)), "the seed has sent no table");
    members
}

/// The joiner drops the missing members of its own file, and never asks for the list again.
#[test]
fn the_first_joiner_receives_the_missing_members_of_the_state_file() {
    let mut net = Net::new(1, &config());
    let missing = Name::new(&name(9)).expect("a name");
    let age = Duration::from_secs(60);
    net.engine(0).restore_member((missing, address(9), String::new(), age), None);
    net.run(Duration::from_secs(2));
    assert!(join_as_older(&mut net, 1).contains(&id(9)));
}

#[test]
fn a_node_that_stayed_alone_sends_its_missing_members_to_a_joiner_of_an_older_release() {
    let mut net = Net::new(1, &config());
    let missing = Name::new(&name(9)).expect("a name");
    net.engine(0).restore_member((missing, address(9), String::new(), Duration::ZERO), None);
    net.run(config().detection_time * 4);
    assert_eq!(net.engine(0).cluster_health().missing, 1);
    assert!(join_as_older(&mut net, 1).contains(&id(9)));
}

#[test]
fn a_forgotten_member_is_banned_only_while_a_member_of_an_older_release_is_live() {
    for has_older_member in [false, true] {
        let mut net = Net::converged(2, &config());
        let now = net.now;
        if has_older_member {
            let life = net::identity(&name(5), address(5), 1, 5).life;
            let mut attributes = net::attributes(&name(5), address(5), life, 0);
            attributes.protocol.max = 1;
            let older = net::update(attributes, 0, Status::Alive);
            let body = Body::Gossip { table: None };
            let datagram = net::datagram(net.engine(1), config().cluster, &body, &[older]);
            net.engine(0).receive(now, address(1), &datagram);
        }

        let [live, dead] = [1, 9].map(|node| Name::new(&name(node)).expect("a name"));
        assert_eq!(net.engine(0).forget_members(now, vec![live, dead.clone()]), [dead]);
        let banned = Vec::from_iter(net.engine(0).bans().iter().map(|ban| ban.name.id()));
        assert_eq!(banned, Vec::from_iter(has_older_member.then_some(id(9))));
    }
}
