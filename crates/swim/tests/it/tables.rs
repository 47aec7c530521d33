//! Gossip of whole tables.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use headcount_state::{MemberId, OwnAttributes, Status, Tags, Time, Update};
use headcount_swim::{Config, Engine, Event, GossipMode, Identity, Transmit, Will};
use headcount_wire::{Body, DatagramMessage, TablePart};

use crate::net::{self, Net, config, id, name};

const PERIOD: Duration = Duration::from_secs(1);

fn will(node: usize) -> Will {
    Will::new(id(node), [7; Will::SECRET_BYTES])
}

/// The port is the number of the node, plus one.
fn identity(node: usize) -> Identity {
    let instance = will(node).instance().expect("not zero").as_u64();
    net::identity(&name(node), ([10, 0, 0, 1], node as u16 + 1).into(), 1_000, instance)
}

fn node_at(address: SocketAddr) -> usize {
    usize::from(address.port() - 1)
}

fn record(node: usize, status: Status) -> Update {
    let Identity { address, life, .. } = identity(node);
    net::update(net::attributes(&name(node), address, life, 0), 0, status)
}

/// A node that gossips tables, and knows these members. It suspects nobody for several periods.
fn engine(node: usize, known: impl IntoIterator<Item = usize>) -> Engine {
    let config = Config { detection_time: PERIOD * 30, ..config() };
    let mut engine = with_tables(config, identity(node));
    let records: Vec<Update> = known.into_iter().map(|node| record(node, Status::Alive)).collect();
    engine.bootstrap_with(Time::ZERO, &records);
    engine
}

fn with_tables(config: Config, own: Identity) -> Engine {
    let seed = own.life.instance.as_u64();
    Engine::new(Config { gossip: GossipMode::Tables, ..config }, own, seed, Time::ZERO)
        .expect("an engine")
}

/// A converged cluster in which the first `senders` nodes gossip tables.
fn cluster(nodes: usize, senders: usize, config: &Config) -> Net {
    let mut net = Net::new(nodes, config);
    for (node, engine) in net.engines[..senders].iter_mut().enumerate() {
        let own = Identity { address: net::address(node), ..identity(node) };
        *engine = Some(with_tables(config.clone(), own));
    }
    (1..nodes).for_each(|node| net.join(node, 0));
    net.run(PERIOD * 10);
    net.log.clear();
    net
}

fn decode(transmit: &Transmit) -> DatagramMessage {
    DatagramMessage::decode(config().cluster, &transmit.bytes, None).expect("a valid datagram")
}

fn is_of_round(datagram: &DatagramMessage) -> bool {
    matches!(datagram.body, Body::Gossip { table: Some(TablePart { reply: false, .. }) })
}

/// The datagrams of table rounds that an engine sends now. All other datagrams are lost.
fn poll_rounds(engine: &mut Engine, now: Time) -> Vec<Transmit> {
    std::iter::from_fn(|| engine.poll_transmit(now)).filter(|it| is_of_round(&decode(it))).collect()
}

/// The round of one period, by peer.
fn round(engine: &mut Engine, period: u32) -> BTreeMap<usize, Vec<DatagramMessage>> {
    let now = Time::ZERO + PERIOD * period;
    engine.tick(now);
    let mut peers: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for transmit in poll_rounds(engine, now) {
        peers.entry(node_at(transmit.to)).or_default().push(decode(&transmit));
    }
    peers
}

fn members_in(datagrams: &[DatagramMessage]) -> Vec<MemberId> {
    datagrams.iter().flat_map(|it| &it.updates).map(|update| update.claim.id).collect()
}

fn set_tag(engine: &mut Engine, now: Time, value: u32) {
    let tags = Tags::from([("v".to_owned(), value.to_string())]);
    engine.set_own(now, OwnAttributes::Tags(tags)).expect("a small tag");
}

#[test]
fn tables_alone_bring_all_nodes_to_one_view() {
    const NODES: usize = 50;
    // Each node knows only the next node, and an outdated version of it. No stream is ever opened.
    let mut engines: Vec<Engine> =
        (0..NODES).map(|node| engine(node, [(node + 1) % NODES])).collect();
    engines.iter_mut().for_each(|engine| set_tag(engine, Time::ZERO, 1));
    for now in (0..8_000).step_by(100).map(Time::from_millis) {
        for node in 0..NODES {
            engines[node].tick(now);
            for Transmit { to, bytes } in poll_rounds(&mut engines[node], now) {
                engines[node_at(to)].receive(now, identity(node).address, &bytes);
            }
        }
    }
    for engine in &engines {
        assert_eq!(engine.table().version_vector(), engines[0].table().version_vector());
        assert_eq!(
            engine.members().filter(|it| it.is_live() && it.tags().len() == 1).count(),
            NODES
        );
    }
}

#[test]
fn each_period_the_whole_table_goes_to_random_peers_that_have_not_failed() {
    let mut engine = engine(0, 1..60);
    let mut claims: Vec<Update> = (7..60).map(|node| record(node, Status::Failed)).collect();
    claims.extend([record(5, Status::Suspect), record(6, Status::Left)]);
    engine.bootstrap_with(Time::ZERO, &claims);
    let mut chosen = BTreeSet::new();
    for period in 1..=10 {
        let round = round(&mut engine, period);
        assert_eq!(round.len(), config().gossip_fanout);
        for (peer, datagrams) in round {
            let members = members_in(&datagrams);
            assert_eq!((members.len(), BTreeSet::from_iter(members).len()), (60, 60));
            chosen.insert(peer);
        }
    }
    assert_eq!(Vec::from_iter(chosen), [1, 2, 3, 4, 5]);
}

#[test]
fn a_large_table_sends_its_newest_records_first_and_rotates_through_the_rest() {
    let (mut engine, mut sent) = (engine(0, 1..1_000), BTreeSet::new());
    for period in 1..=3 {
        set_tag(&mut engine, Time::ZERO + PERIOD * period, period);
        let (_, datagrams) = round(&mut engine, period).pop_first().expect("a peer");
        assert_eq!((datagrams.len(), members_in(&datagrams)[0]), (16, id(0)));
        sent.extend(members_in(&datagrams));
    }
    assert_eq!(sent.len(), 1_000);
}

#[test]
fn a_record_that_fits_no_datagram_holds_up_no_other() {
    let mut engine = with_tables(Config { datagram_budget: 512, ..config() }, identity(0));
    let mut large = net::attributes(&"x".repeat(250), identity(2).address, identity(2).life, 0);
    large.tags.insert("v".to_owned(), "x".repeat(250));
    engine.bootstrap_with(
        Time::ZERO,
        &[record(1, Status::Alive), net::update(large, 0, Status::Alive)],
    );
    assert_eq!(members_in(&round(&mut engine, 1)[&1]).len(), 3);
}

#[test]
fn a_change_starts_a_round_in_place_of_a_burst_while_the_budget_lasts() {
    let mut engine = engine(0, 1..10);
    let sent = [1, 2, 3].map(|value| {
        set_tag(&mut engine, Time::ZERO, value);
        let all = std::iter::from_fn(|| engine.poll_transmit(Time::ZERO));
        all.inspect(|it| assert!(is_of_round(&decode(it)))).count()
    });
    assert_eq!(sent, [3, 3, 0]);
}

#[test]
fn a_round_begins_with_a_crash_and_its_proof() {
    // A refused port proves a crash only to a node that has reached the port before.
    let mut net = cluster(6, 6, &config());
    let (now, watcher) = (net.now, net.engine(0));
    watcher.enable_wills(will(0));
    let stream = watcher.will_received(now, will(1)).expect("it is taken");
    watcher.will_stream_ended(now, stream, true);
    watcher.knock_refused(now, stream);
    let first = poll_rounds(watcher, now).remove(0);
    assert_eq!(members_in(&[decode(&first)])[0], id(1));
    let peer = net.engine(2);
    peer.receive(now, net::address(0), &first.bytes);
    assert!(peer.member(id(1)).expect("known").is_proven_dead());
}

#[test]
fn sequence_numbers_rise_even_if_other_datagrams_interrupt_a_round() {
    let (mut engine, now) = (engine(0, 1..1_000), Time::ZERO + PERIOD);
    let ping = Body::Ping { nonce: 1, target: None };
    let ping = net::datagram(&self::engine(1, [0]), config().cluster, &ping, &[]);
    engine.tick(now);
    let mut numbers = Vec::new();
    while let Some(transmit) = engine.poll_transmit(now) {
        assert!(transmit.bytes.len() <= config().datagram_budget);
        numbers.push(decode(&transmit).heartbeat.seq);
        if is_of_round(&decode(&transmit)) {
            engine.receive(now, identity(1).address, &ping);
        }
    }
    assert!(numbers.len() >= 2 * 3 * 16 && numbers.is_sorted_by(|a, b| a < b), "{numbers:?}");
}

#[test]
fn a_tombstone_is_sent_for_ten_periods_after_its_arrival_whatever_its_age() {
    let mut net = cluster(6, 6, &config());
    net.run(PERIOD * 100);
    let leave = Update { age: PERIOD * 60, ..Update::claim(record(5, Status::Left).claim) };
    let leave =
        net::datagram(&net.kill(5), config().cluster, &Body::Gossip { table: None }, &[leave]);
    let arrival = net.now;
    net.engine(0).receive(arrival, net::address(5), &leave);
    net.run(PERIOD * 30);
    let (last, ..) = net
        .log
        .iter()
        .rfind(|(_, from, it)| {
            *from == 0 && is_of_round(it) && it.updates.iter().any(|update| !update.claim.is_live())
        })
        .expect("a round with the tombstone");
    assert!((PERIOD * 9..=PERIOD * 10).contains(&last.since(arrival)), "{last}");
}

#[test]
fn a_node_that_was_cut_off_during_100_departures_learns_them_and_revives_nobody() {
    let mut net = cluster(104, 4, &config());
    (net.passes, net.streams_hang) = (Box::new(|from, to| from != 3 && to != 3), true);
    for node in 4..104 {
        let now = net.now;
        net.engine(node).leave(now);
        net.run(PERIOD / 10);
        net.kill(node);
    }
    net.run(PERIOD * 30);
    assert_eq!([0, 3].map(|node| net.count(node, Status::Left)), [100, 0]);
    net.passes = Box::new(|_, _| true);
    net.events.clear();
    net.run(PERIOD * 30);
    for node in 0..4 {
        assert_eq!([Status::Alive, Status::Left].map(|it| net.count(node, it)), [4, 100]);
    }
    for (_, _, event) in &net.events {
        let is_revival =
            matches!(event, Event::Joined(it) | Event::Recovered(it) if it.id() != id(3));
        assert!(!is_revival, "{event}");
    }
    net.log.clear();
    net.run(PERIOD);
    let rounds = net.log.iter().filter(|(_, _, it)| is_of_round(it));
    assert_eq!(Vec::from_iter(rounds.map(|(_, _, it)| it.updates.len())), [4; 12]);
}

#[test]
fn tombstones_are_sent_for_at_most_half_their_lifetime_and_then_expire() {
    let mut config = config();
    config.limits.tombstone_ttl = PERIOD * 12;
    let mut net = cluster(6, 6, &config);
    net.kill(5);
    net.run(PERIOD * 20);
    for _ in 0..2 {
        assert!((0..5).all(|node| net.engine(node).table().len() == 5));
        net.run(PERIOD * 20);
    }
    let updates =
        net.log.iter().filter(|(_, _, it)| is_of_round(it)).flat_map(|(_, _, it)| &it.updates);
    let oldest =
        updates.filter(|it| !it.claim.is_live()).map(|it| it.age).max().expect("a tombstone");
    assert!((PERIOD * 5..=PERIOD * 6).contains(&oldest), "{oldest:?}");
}

#[test]
fn table_gossip_sends_equal_tables_and_nodes_without_table_gossip_do_not_answer() {
    let mut net = cluster(6, 3, &config());
    net.run(PERIOD * 10);
    let sent = |node| {
        net.log.iter().filter(|(_, from, it)| *from == node && !it.updates.is_empty()).count()
    };
    assert_eq!([0, 1, 2, 3, 4, 5].map(sent), [30, 30, 30, 0, 0, 0]);
}

#[test]
fn a_node_that_has_left_runs_no_more_rounds() {
    let mut engine = engine(0, 1..10);
    engine.leave(Time::ZERO);
    poll_rounds(&mut engine, Time::ZERO);
    assert!((1..5).all(|period| round(&mut engine, period).is_empty()));
}

#[test]
fn without_udp_changes_spread_and_no_round_enters_a_tunnel() {
    let [changes, tables] = [0, 6].map(|senders| {
        let mut net = cluster(6, senders, &config());
        net.datagrams_pass = Box::new(|_, _| false);
        net.run(PERIOD * 30);
        let now = net.now;
        set_tag(net.engine(0), now, 1);
        net.run(PERIOD * 5);
        assert!(
            (0..6)
                .all(|node| net.engine(node).member(id(0)).is_some_and(|it| it.tags().len() == 1))
        );
        net.engines.iter().flatten().map(|it| it.stats().stream_bytes_sent).sum::<u64>()
    });
    assert!(tables < changes * 3 / 2, "{tables} bytes against {changes}");
}
