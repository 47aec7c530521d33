//! When tables are exchanged, and by which means.

use headcount_wire::DatagramMessage;

use super::*;
use crate::shared::SharedState;
use crate::shared::fixture::{
    START, address, after, back_off, bodies, heartbeat, id, opened, set_status,
};
use crate::shared::outbox::GOSSIP;
use crate::shared::streams::Role;
use crate::spread::fixture::node;

/// What the node has sent since the last call.
fn sent(shared: &mut SharedState) -> String {
    let kinds = bodies(shared).into_iter().map(|body| match body {
        Body::Gossip { table: Some(TablePart { reply: true, .. }) } => "table",
        Body::Gossip { table: Some(_) } => "answer",
        Body::Sketch(_) => "sketch",
        Body::Compare => "compare",
        Body::Ping { .. } => "ping",
        other => panic!("{other:?}"),
    });
    Vec::from_iter(kinds.chain(vec!["stream"; opened(shared).len()])).join(" ")
}

#[test]
fn a_round_depends_on_the_standing_of_the_node_and_on_catch_up() {
    let round = |prepare: fn(&mut Spread, &mut SharedState)| {
        let (mut spread, mut shared) = node(16);
        spread.size_check.datagram_sent(1_000);
        prepare(&mut spread, &mut shared);
        spread.exchange_round(&mut shared.at(START));
        sent(&mut shared)
    };
    assert_eq!(round(|_, _| {}), "ping compare");
    assert_eq!(round(|spread, _| spread.catch_up.start(Time::MAX)), "ping table");
    assert_eq!(round(|_, shared| back_off(shared)), "compare");
    assert_eq!(round(|_, shared| shared.table.leave(START)), "");
}

#[test]
fn an_exchange_uses_a_stream_once_datagrams_have_not_helped() {
    for (members, peers, expected) in [
        (29, [1, 1, 2, 3], ["table", "stream", "table", "table"]),
        (30, [1, 1, 2, 3], ["sketch", "stream", "sketch", "stream"]),
        (30, [1, 2, 3, 4], ["sketch", "sketch", "stream", "sketch"]),
    ] {
        let (mut spread, mut shared) = node(members);
        let exchange = |peer| {
            spread.exchange_tables(&mut shared.at(START), id(peer), address(peer));
            sent(&mut shared)
        };
        assert_eq!(peers.map(exchange), expected);
    }
}

#[test]
fn after_a_failed_stream_tables_go_in_datagrams_for_a_reconnect_interval() {
    let (mut spread, mut shared) = node(30);
    spread.stream_exchange_failed(&mut shared.at(START), id(1), address(1));
    spread.exchange_by_stream(&mut shared.at(after(2_999)), id(1), address(1));
    assert!(!spread.switch_to_stream(&mut shared.at(after(2_999)), id(1), address(1)));
    assert_eq!(sent(&mut shared), "table table");
    assert!(spread.switch_to_stream(&mut shared.at(after(3_000)), id(1), address(1)));
    assert_eq!(sent(&mut shared), "stream");
}

#[test]
fn a_table_is_answered_once_and_only_if_a_peer_asks() {
    let (mut spread, mut shared) = node(2);
    let answer = |(sender, reply)| {
        spread.answer_table(&mut shared.at(START), TablePart { complete: true, reply }, id(sender));
        sent(&mut shared)
    };
    assert_eq!([(9, true), (1, false), (1, true), (1, true)].map(answer), ["", "", "answer", ""]);
}

#[test]
fn a_node_in_back_off_fetches_another_view_once_per_exchange_interval() {
    let (mut spread, mut shared) = node(2);
    let mut follow = |shared: &mut SharedState, ms, difference: u32| {
        let view = shared.table.summary().view_id as u32 ^ difference;
        spread.follow_view_in_back_off(&mut shared.at(after(ms)), id(1), view);
        sent(shared)
    };
    assert_eq!(follow(&mut shared, 0, 1), "");
    back_off(&mut shared);
    assert_eq!(follow(&mut shared, 0, 0), "");
    assert_eq!([0, 3_999, 4_000].map(|ms| follow(&mut shared, ms, 1)), ["stream", "", "stream"]);
}

#[test]
fn a_peer_gets_the_change_that_it_misses_but_its_gossip_is_answered_only_after_a_pause() {
    let (mut spread, mut shared) = node(3);
    let behind = Heartbeat { sync: shared.table.summary().sync, ..heartbeat(1) };
    set_status(&mut shared, 2, Status::Suspect);
    let mut gets = |ms, body, is_verifying| {
        spread.missing_at_sender(&mut shared.at(after(ms)), address(1), &behind, &body, |_| {
            is_verifying
        }) == [id(2)]
    };
    assert!(!gets(0, Body::Compare, true));
    assert!(!gets(0, Body::Wants { keys: Vec::new() }, false));
    assert_eq!([0, 214, 215].map(|ms| gets(ms, GOSSIP, false)), [true, false, true]);
    assert!(gets(215, Body::Compare, false));
    assert!(!gets(1_500, Body::Compare, false), "an exchange is due");
    assert_eq!(sent(&mut shared), "table");
}

#[test]
fn a_failed_member_gets_an_eighth_as_many_exchanges_as_a_member_that_left() {
    for (status, expected) in [(Status::Left, 400..401), (Status::Failed, 20..80)] {
        let (mut spread, mut shared) = node(3);
        set_status(&mut shared, 1, status);
        let exchanges = (0..800).filter(|step| {
            spread.compare_tables(
                &mut shared.at(after(step * 1_500)),
                &heartbeat(1),
                address(1),
                &Body::Compare,
                |_| false,
            );
            !sent(&mut shared).is_empty()
        });
        assert!(expected.contains(&exchanges.count()), "{status:?}");
    }
}

#[test]
fn a_peer_with_other_tombstones_gets_16_recent_ones() {
    let (mut spread, mut shared) = node(20);
    (2..20).for_each(|place| set_status(&mut shared, place, Status::Left));
    let same = shared.table.summary().dead as u32;
    let count = |(sender, dead, ms)| {
        spread
            .tombstones_missing_at_peer(
                &shared.at(after(ms)),
                &Heartbeat { dead, ..heartbeat(sender) },
            )
            .len()
    };
    let heard = [(1, same, 0), (2, !same, 0), (1, !same, 0), (1, !same, 1), (1, !same, 150_000)];
    assert_eq!(heard.map(count), [0, 0, 16, 0, 0]);
}

#[test]
fn the_parts_of_a_table_have_each_record_once_and_then_begin_again() {
    let (mut spread, mut shared) = node(40);
    let cluster = shared.config.cluster;
    let [first, second, third] = [(); 3].map(|()| {
        let mut datagram = DatagramBuilder::new(cluster, 1_400, &heartbeat(0), &GOSSIP);
        spread.pack_table_part(&mut shared.at(START), &mut datagram);
        DatagramMessage::decode(cluster, &datagram.finish(), None).unwrap().updates
    });
    let ids = first.iter().chain(&second).map(|update| update.claim.id);
    assert!(ids.eq(shared.table.newest_before(u64::MAX).map(|(_, record)| record.id())));
    assert_eq!((third, shared.stats.exchanges_datagram), (first, 3));
}

#[test]
fn a_node_without_peers_asks_the_first_stranger_at_once_unless_it_is_joining() {
    for (is_joining, expected) in [(false, "table"), (true, "")] {
        let (mut spread, mut shared) = node(1);
        if is_joining {
            let join = Role::Join { seed: address(9), redirects: 0, skip_gossip: false };
            shared.streams.insert(join, address(9));
        }
        for stranger in [7, 8] {
            spread.compare_tables(
                &mut shared.at(START),
                &heartbeat(stranger),
                address(stranger),
                &GOSSIP,
                |_| false,
            );
        }
        assert_eq!(sent(&mut shared), expected);
    }
}
