//! Table exchanges: with every [`Exchange`], two nodes end with the same live members.

use std::assert_matches;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use crate::net::{self, Net, address, config};
use headcount_state::{Instance, Life, MemberId, Status, Update, VersionVector};
use headcount_swim::{Config, Engine, Exchange, StreamEnd, StreamId, StreamStep};
use headcount_wire::{
    Body, DatagramMessage, Frame, FrameMessage, RefuseCode, TablePart, update_bytes,
};
use proptest::prelude::*;

/// A record: generation, incarnation, counter of the attributes, and status.
type Entry = (u64, u32, u32, Status);

fn update(number: u64, (generation, incarnation, counter, status): Entry) -> Update {
    // Every second generation is another process.
    let instance = Instance::from_u64(number * 8 + generation / 2 + 1).expect("not zero");
    let life = Life { generation, instance };
    let address = SocketAddr::from(([10, 9, (number >> 8) as u8, number as u8], 7946));
    let name = format!("member-{number}");
    net::update(net::attributes(&name, address, life, counter), incarnation, status)
}

/// Two nodes that know each other, with these other members in their tables.
fn two_nodes(config: &Config, tables: [&BTreeMap<u64, Entry>; 2]) -> Net {
    let mut net = Net::new(2, config);
    let now = net.now;
    let own = [0, 1].map(|node| {
        let engine = net.engine(node);
        engine.table().get(engine.table().own_id()).expect("itself").update(now)
    });
    for (node, table) in tables.into_iter().enumerate() {
        let known: Vec<Update> =
            table.iter().map(|(number, entry)| update(*number, *entry)).collect();
        net.engine(node).bootstrap_with(now, known.iter().chain([&own[1 - node]]));
    }
    net
}

/// The second node sends its hashes to the first one, once in two periods, until the tables are
/// equal. Returns the number of rounds.
fn exchange(net: &mut Net, rounds_max: usize) -> usize {
    let interval = net.engine(0).config().period * 2;
    for round in 0..rounds_max {
        if sync(net, 0) == sync(net, 1) {
            return round;
        }
        net.now += interval;
        let gossip = Body::Gossip { table: None };
        let cluster = net.engine(1).config().cluster;
        let heartbeat = net::datagram(net.engine(1), cluster, &gossip, &[]);
        let now = net.now;
        net.engine(0).receive(now, address(1), &heartbeat);
        net.deliver();
    }
    rounds_max
}

fn sync(net: &mut Net, node: usize) -> u64 {
    net.engine(node).table().summary().sync
}

fn live(net: &mut Net, node: usize) -> VersionVector {
    net.engine(node).table().live_version_vector()
}

fn entry() -> impl Strategy<Value = Entry> {
    let status = prop::sample::select(vec![
        Status::Alive,
        Status::Alive,
        Status::Suspect,
        Status::Failed,
        Status::Left,
    ]);
    (1..4_u64, 0..3_u32, 0..3_u32, status)
}

fn table() -> impl Strategy<Value = BTreeMap<u64, Entry>> {
    prop::collection::btree_map(0..80_u64, entry(), 0..60)
}

proptest! {
    #[test]
    fn all_exchanges_end_with_the_same_live_members(a in table(), b in table()) {
        let mut views = Vec::new();
        for way in Exchange::ALL {
            // Without verification of old death claims, which takes time.
            let config = Config { exchange: way, checks: false, ..config() };
            let mut net = two_nodes(&config, [&a, &b]);
            exchange(&mut net, 12);
            let view = live(&mut net, 0);
            prop_assert_eq!(&view, &live(&mut net, 1), "two sides, {:?}", way);
            views.push(view);
        }
        prop_assert!(views.windows(2).all(|pair| pair[0] == pair[1]));
    }
}

fn alive(numbers: impl Iterator<Item = u64>) -> BTreeMap<u64, Entry> {
    numbers.map(|number| (number, (1, 0, 0, Status::Alive))).collect()
}

/// Number of datagrams and bytes that each node has sent.
fn sent(net: &mut Net) -> [(usize, u64); 2] {
    [0, 1].map(|node| {
        let stats = net.engine(node).stats();
        (stats.datagrams_sent as usize, stats.bytes_sent)
    })
}

#[test]
fn one_difference_in_a_large_table_costs_three_datagrams() {
    let all = alive(0..2_000);
    let mut changed = all.clone();
    changed.insert(77, (1, 1, 0, Status::Alive));
    // More changes, known to both nodes, so that the difference is not among the latest changes.
    let mut net = two_nodes(&config(), [&all, &changed]);
    let later = alive(3_000..3_020);
    let now = net.now;
    let later: Vec<Update> = later.iter().map(|(number, entry)| update(*number, *entry)).collect();
    (0..2).for_each(|node| net.engine(node).bootstrap_with(now, &later));
    let before = sent(&mut net);
    assert!(exchange(&mut net, 3) <= 2);
    let after = sent(&mut net);
    assert_eq!(sync(&mut net, 0), sync(&mut net, 1));
    let datagrams = [0, 1].map(|node| after[node].0 - before[node].0);
    // The node that learns the difference also forwards it.
    assert!(datagrams[0] <= 2 + config().copies as usize && datagrams[1] <= 1, "{datagrams:?}");
    let stream_bytes = net.engine(0).stats().stream_bytes_sent;
    assert_eq!(stream_bytes, 0);
}

#[test]
fn many_differences_take_more_symbols_but_no_stream() {
    let tables = [alive(0..3_000), alive(500..3_500)];
    let mut net = two_nodes(&config(), [&tables[0], &tables[1]]);
    exchange(&mut net, 3);
    assert_eq!(sync(&mut net, 0), sync(&mut net, 1));
    assert_eq!(net.engine(0).table().live_len(), 3_502);
    let is_more = |d: &DatagramMessage| matches!(d.body, Body::More { count: 1.., .. });
    assert!(net.log.iter().any(|(_, _, datagram)| is_more(datagram)));
    assert_eq!(net.engine(0).stats().stream_bytes_sent, 0);
    let records: usize =
        net.log.iter().flat_map(|(_, _, datagram)| &datagram.updates).map(update_bytes).sum();
    let bytes: u64 = sent(&mut net).iter().map(|(_, bytes)| bytes).sum();
    let overhead = (bytes as f64 - records as f64) / 1_000.0;
    assert!(overhead < 40.0, "{overhead} bytes for each of 1,000 differences");
}

#[test]
fn tables_with_few_members_in_common_are_exchanged_over_a_stream() {
    let tables = [alive(0..1_600), alive(1_600..3_200)];
    let mut net = two_nodes(&config(), [&tables[0], &tables[1]]);
    exchange(&mut net, 3);
    assert_eq!(sync(&mut net, 0), sync(&mut net, 1));
    assert_eq!(net.engine(0).table().live_len(), 3_202);
    assert!(net.engine(0).stats().exchanges_stream > 0);
}

#[test]
fn a_difference_that_sketches_miss_is_repaired_over_a_stream() {
    let all = alive(0..2_000);
    let others = all.iter().filter(|(number, _)| **number != 77).map(|(n, entry)| (*n, *entry));
    let mut net = two_nodes(&config(), [&all, &others.collect()]);
    // Found by search: the sketch element of this life equals that of the life at the first node.
    let life = Life { generation: 1, instance: Instance::from_u64(25_150_159).expect("not zero") };
    let address = SocketAddr::from(([10, 9, 0, 77], 7946));
    let namesake = net::update(net::attributes("member-77", address, life, 0), 0, Status::Alive);
    let now = net.now;
    net.engine(1).bootstrap_with(now, &[namesake]);
    let elements = [0, 1].map(|node| net.engine(node).table().marked(MemberId::of("member-77")));
    assert_eq!(elements[0], elements[1]);
    let later: Vec<Update> =
        alive(3_000..3_020).iter().map(|(n, entry)| update(*n, *entry)).collect();
    (0..2).for_each(|node| net.engine(node).bootstrap_with(now, &later));
    assert!(exchange(&mut net, 6) < 6);
    assert!(net.engine(0).stats().stream_bytes_sent > 0);
}

#[test]
fn a_stream_is_used_where_sketches_are_lost() {
    let tables = [alive(0..200), alive(50..250)];
    let mut net = two_nodes(&config(), [&tables[0], &tables[1]]);
    // All datagrams of the second node are lost, as on a path that drops large ones.
    net.passes = Box::new(|from, to| !(from == 1 && to == 0));
    for _ in 0..8 {
        exchange(&mut net, 1);
    }
    assert!(net.engine(0).stats().exchanges_stream > 0);
}

#[test]
fn a_request_for_records_outside_of_an_exchange_is_ignored() {
    let tables = [alive(0..200), alive(50..250)];
    let mut net = two_nodes(&config(), [&tables[0], &tables[1]]);
    let now = net.now + Duration::from_secs(1);
    let table = net.engine(0).table();
    let live = table.live().filter_map(|record| table.marked(record.id()));
    let keys: Vec<u32> = live.map(|element| element.key).take(50).collect();
    let cluster = net.engine(1).config().cluster;
    let forged = net::datagram(net.engine(1), cluster, &Body::Wants { keys }, &[]);
    let before = net.engine(0).stats().bytes_sent;
    net.engine(0).receive(now, address(1), &forged);
    while net.engine(0).poll_transmit(now).is_some() {}
    assert_eq!(net.engine(0).stats().bytes_sent, before);
}

#[test]
fn no_stream_is_opened_while_the_transfer_budget_is_spent() {
    let (large, small) = (alive(0..6_000), alive(0..1));
    let mut net = two_nodes(&config(), [&large, &small]);
    let request = Body::Gossip { table: Some(TablePart { complete: false, reply: true }) };
    let (now, cluster) = (net.now, config().cluster);
    let opened = [3, 4, 5].map(|number: u8| {
        let instance = u64::from(number) * 8 + 1;
        let address = SocketAddr::from(([10, 9, 0, number], 7946));
        let own = net::identity(&format!("member-{number}"), address, 1, instance);
        let sender = Engine::new(config(), own, 1, now).expect("an engine");
        let datagram = net::datagram(&sender, cluster, &request, &[]);
        net.engine(0).receive(now, address, &datagram);
        net.engine(0).poll_stream().map(|open| open.to) == Some(address)
    });
    assert_eq!(opened, [true, false, false]);
}

#[test]
fn an_interrupted_transfer_resumes_until_it_is_complete() {
    let small = alive(0..1);
    for node in 0..2 {
        let large = alive(0..4_000);
        let mut tables = [&small, &small];
        tables[node] = &large;
        let config = Config { exchange: Exchange::Stream, ..config() };
        let mut net = two_nodes(&config, tables);
        let before = net.engine(node).stats().stream_bytes_sent;
        // Two hellos, one chunk of the caller, and at most three chunks of the server.
        net.stream_frames = 6;
        let calls = 2 + exchange(&mut net, 12);
        assert!((4..9).contains(&calls), "{calls} calls");
        assert_eq!(net.engine(1 - node).table().live_len(), 4_002);
        let sent = net.engine(node).stats().stream_bytes_sent - before;
        let once: usize = large.iter().map(|(n, entry)| update_bytes(&update(*n, *entry))).sum();
        assert!(sent < once as u64 * 5 / 4, "{sent} bytes for a table of {once} bytes");
    }
}

/// A newcomer opens a stream to the second node and sends its hello. Returns the ids of the stream
/// at both ends.
fn newcomer_joins(net: &mut Net, node: usize) -> (Engine, StreamId, StreamId) {
    let now = net.now;
    let own = net::identity(&net::name(node), address(node), 1, 9);
    let mut newcomer = Engine::new(config(), own, 1, now).expect("an engine");
    newcomer.join(now, address(1));
    let caller_end = newcomer.poll_stream().expect("a stream").id;
    let server_end = net.engine(1).stream_accepted(now, address(node)).expect("room");
    let StreamStep::Send(hello) = newcomer.stream_next(now, caller_end) else { panic!("a hello") };
    net.engine(1).stream_frame(now, server_end, &hello[4..]);
    (newcomer, caller_end, server_end)
}

#[test]
fn a_table_that_has_more_than_doubled_since_the_hello_takes_from_the_budget_again() {
    let small = alive(0..10);
    let mut net = two_nodes(&config(), [&small, &small]);
    let (now, cluster) = (net.now, config().cluster);
    let callers = [7, 8, 9].map(|node| newcomer_joins(&mut net, node));
    let waiting = callers.map(|(mut newcomer, caller_end, server_end)| {
        let StreamStep::Send(hello) = net.engine(1).stream_next(now, server_end) else {
            panic!("a hello")
        };
        newcomer.stream_frame(now, caller_end, &hello[4..]);
        let StreamStep::Send(table) = newcomer.stream_next(now, caller_end) else {
            panic!("a table")
        };
        net.engine(1).stream_frame(now, server_end, &table[4..]);
        server_end
    });
    let many: Vec<Update> = alive(0..12_000).iter().map(|(n, entry)| update(*n, *entry)).collect();
    net.engine(1).bootstrap_with(now, &many);
    let answers = waiting.map(|server_end| {
        let StreamStep::Send(frame) = net.engine(1).stream_next(now, server_end) else {
            panic!("an answer")
        };
        match FrameMessage::decode(cluster, &frame[4..], None).expect("a frame").frame {
            Frame::Chunk { .. } => None,
            Frame::Refuse(refuse) => Some((refuse.code, refuse.others.len())),
            other => panic!("{other:?}"),
        }
    });
    assert_eq!(answers, [None, Some((RefuseCode::Busy, 7)), Some((RefuseCode::Busy, 7))]);
    assert_matches!(net.engine(1).stream_next(now, waiting[1]), StreamStep::Close);
}

#[test]
fn sketches_are_answered_while_the_transfer_budget_is_spent() {
    let all = alive(0..12_000);
    let mut net = two_nodes(&config(), [&all, &all]);
    let now = net.now;
    let later: Vec<Update> =
        alive(20_000..20_020).iter().map(|(n, entry)| update(*n, *entry)).collect();
    net.engine(1).bootstrap_with(now, &later);
    let (_, _, server_end) = newcomer_joins(&mut net, 9);
    net.engine(1).stream_closed(now, server_end, StreamEnd::Finished);
    assert_eq!(exchange(&mut net, 3), 2);
    assert_eq!(net.engine(0).stats().stream_bytes_sent, 0);
}

#[test]
fn a_redirected_caller_does_not_send_its_table() {
    let all = alive(0..12_000);
    let config = Config { exchange: Exchange::Stream, ..config() };
    let mut net = two_nodes(&config, [&all, &all]);
    let now = net.now;
    // A newcomer uses up the transfer budget.
    let (_, _, server_end) = newcomer_joins(&mut net, 9);
    net.engine(1).stream_closed(now, server_end, StreamEnd::Finished);
    exchange(&mut net, 2);
    assert_eq!(net.engine(1).stats().streams_redirected, 1);
    let sent = net.engine(0).stats().stream_bytes_sent;
    assert!((1..500).contains(&sent), "{sent} bytes");
}

#[test]
fn tables_that_differ_only_in_dead_members_become_equal() {
    let config = config();
    let mut net = Net::converged(3, &config);
    let now = net.now;
    let with_status = |status| update(7, (1, 0, 0, status));
    for node in 0..3 {
        let status = if node == 0 { Status::Left } else { Status::Failed };
        let updates = [with_status(Status::Alive), with_status(status)];
        net.engine(node).bootstrap_with(now, &updates);
    }
    let dead = |net: &mut Net, node: usize| net.engine(node).table().summary().dead;
    assert_eq!(sync(&mut net, 0), sync(&mut net, 1), "the live members are the same");
    assert_ne!(dead(&mut net, 0), dead(&mut net, 1));
    net.run(config.period * 60);
    let hashes = [0, 1, 2].map(|node| dead(&mut net, node));
    assert_eq!(hashes[0], hashes[1]);
    assert_eq!(hashes[1], hashes[2]);
    let record = net.engine(2).table().get(with_status(Status::Left).claim.id);
    assert_eq!(record.map(|r| r.claim.status()), Some(Status::Left), "the larger claim");
}

#[test]
fn a_node_that_knows_only_the_dead_process_of_a_member_learns_of_the_live_one() {
    let config = Config { exchange: Exchange::Sketch, checks: false, ..config() };
    let restarted = |entry: Entry| (0..10).map(move |number| (number, entry));
    let others = || alive(100..140).into_iter();
    let tables = [
        others().chain(restarted((2, 0, 0, Status::Alive))).collect(),
        others().chain(restarted((1, 0, 0, Status::Alive))).collect(),
    ];
    let mut net = two_nodes(&config, [&tables[0], &tables[1]]);
    let now = net.now;
    let dead: Vec<Update> =
        (0..10).map(|number| update(number, (1, 0, 0, Status::Failed))).collect();
    net.engine(1).bootstrap_with(now, &dead);
    assert_eq!(net.engine(1).table().live_len(), 42);
    // The first node asks. The second one has the same members, but as failed.
    exchange(&mut net, 3);
    assert_eq!(net.engine(1).table().live_len(), 52);
}
