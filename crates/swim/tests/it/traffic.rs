//! Traffic stays bounded: nodes do not answer each other endlessly, and no sender can make them.

use std::time::Duration;

use crate::net::{self, Net, address, config, id, identity};
use headcount_state::{Attributes, Instance, Life, Status, Tags, Update};
use headcount_swim::{Config, Engine, Event};
use headcount_wire::{Body, DatagramMessage};

fn update(name: &str, life: (u64, u64), status: Status, tag_bytes: usize) -> Update {
    let (generation, instance) = life;
    let life = Life { generation, instance: Instance::from_u64(instance).expect("not zero") };
    let address = ([10, 9, 0, 1], 7946).into();
    let tags = Tags::from([("t".to_owned(), "x".repeat(tag_bytes))]);
    let attributes = Attributes { tags, ..net::attributes(name, address, life, 0) };
    net::update(attributes, 0, status)
}

#[test]
fn claims_under_verification_cause_no_endless_gossip() {
    for tag_bytes in [0, 240] {
        let mut net = Net::converged(2, &config());
        net.run(Duration::from_secs(20));
        let now = net.now;
        let updates = |status, age| -> Vec<Update> {
            let name = |number| format!("x{number}");
            let all =
                (0..6).map(|number| update(&name(number), (5, 9 + number), status, tag_bytes));
            all.map(|update| Update { age, ..update }).collect()
        };
        for node in 0..2 {
            net.engine(node).bootstrap_with(now, &updates(Status::Alive, Duration::ZERO));
        }
        net.engine(1).bootstrap_with(now, &updates(Status::Failed, Duration::from_secs(8)));
        net.log.clear();
        net.run(Duration::from_secs(3));
        assert!(net.engine(0).stats().verifications > 0, "something was verified");
        assert!(
            (1..300).contains(&net.log.len()),
            "{} datagrams in 3 s, tags of {tag_bytes}",
            net.log.len()
        );
    }
}

#[test]
fn a_process_that_has_left_but_still_answers_causes_little_traffic() {
    let mut config = config();
    config.limits.tombstone_ttl = Duration::from_secs(5);
    let mut net = Net::converged(3, &config);
    let now = net.now;
    net.engine(0).leave(now);
    net.run(Duration::from_secs(20));
    net.log.clear();
    net.run(Duration::from_secs(10));
    // Two members send a ping, an ack and a little more per second, and look for the missing seed.
    assert!((20..200).contains(&net.log.len()), "{} datagrams in 10 s", net.log.len());
}

#[test]
fn a_failed_member_that_is_then_reported_as_left_is_not_missing() {
    let mut net = Net::converged(3, &config());
    net.kill(2);
    net.run(Duration::from_secs(60));
    let now = net.now;
    assert_eq!(net.engine(0).agreement(now).failed, 1);
    let record = net.engine(0).table().get(id(2)).expect("a record").update(now);
    let left = Update { claim: record.claim.with_status(Status::Left), ..record };
    let cluster = config().cluster;
    let datagram = net::datagram(net.engine(1), cluster, &Body::Gossip { table: None }, &[left]);
    net.engine(0).receive(now, address(1), &datagram);
    assert_eq!(net.status(0, 2), Some(Status::Left));
    assert_eq!(net.engine(0).agreement(now).failed, 0);
}

#[test]
fn a_stranger_gets_at_most_one_datagram_as_an_answer() {
    let mut net = Net::converged(2, &config());
    let now = net.now;
    let updates = |generation, status| -> Vec<Update> {
        let one = |n: u64| update(&format!("x{n}"), (generation, 9 + n), status, 200);
        (0..20).map(one).collect()
    };
    net.engine(0).bootstrap_with(now, &updates(5, Status::Alive));
    let own = identity("stranger", address(77), 1, 1);
    let stranger = Engine::new(config(), own, 1, now).expect("an engine");
    let old: Vec<Update> =
        updates(1, Status::Alive).into_iter().map(|u| Update { attributes: None, ..u }).collect();
    let cluster = config().cluster;
    let datagram = net::datagram(&stranger, cluster, &Body::Gossip { table: None }, &old);
    net.engine(0).receive(now, address(77), &datagram);
    let mut to_stranger = 0;
    while let Some(transmit) = net.engine(0).poll_transmit(now) {
        to_stranger += usize::from(transmit.to == address(77));
    }
    assert_eq!(to_stranger, 1);
}

#[test]
fn repeated_requests_for_symbols_get_a_bounded_number() {
    let mut net = Net::converged(2, &config());
    let many: Vec<Update> =
        (0..60).map(|n| update(&format!("x{n}"), (5, 9 + n), Status::Alive, 9)).collect();
    let now = net.now;
    net.engine(0).bootstrap_with(now, &many);
    let cluster = config().cluster;
    let gossip = net::datagram(net.engine(1), cluster, &Body::Gossip { table: None }, &[]);
    let later = now + Duration::from_secs(3);
    net.engine(0).receive(now, address(1), &gossip);
    net.engine(0).receive(later, address(1), &gossip);
    let symbols = |net: &mut Net| -> usize {
        let mut all = 0;
        while let Some(transmit) = net.engine(0).poll_transmit(later) {
            let datagram = DatagramMessage::decode(cluster, &transmit.bytes, None).expect("valid");
            if let Body::Sketch(part) = datagram.body {
                all += part.symbols.len();
            }
        }
        all
    };
    assert!(symbols(&mut net) > 0, "it has begun an exchange");
    let more = Body::More { first: 0, count: 4_096 };
    let more = net::datagram(net.engine(1), cluster, &more, &[]);
    for _ in 0..10 {
        net.engine(0).receive(later, address(1), &more);
    }
    let sent = symbols(&mut net);
    assert!((1..=8_192).contains(&sent), "{sent}");
}

#[test]
fn a_census_counts_members_that_agreed_when_asked_and_members_that_joined_too_late() {
    let mut net = Net::converged(4, &config());
    let now = net.now;
    // Node 3 is silent at first, so that the census lasts until another member has joined.
    net.passes = Box::new(|from, to| from != 3 && to != 3);
    net.engine(0).take_census(now);
    net.run(Duration::from_millis(20));
    net.passes = Box::new(|_, _| true);
    let late = update("late", (5, 9), Status::Alive, 0);
    let now = net.now;
    let cluster = Config::clone(&config()).cluster;
    let gossip = Body::Gossip { table: None };
    let datagram = net::datagram(net.engine(1), cluster, &gossip, &[late]);
    for node in 0..4 {
        net.engine(node).receive(now, address((node + 1) % 4), &datagram);
    }
    net.run(Duration::from_secs(4));
    let census = net.events_at(0).find_map(|event| match event {
        Event::Census(census) => Some(census.clone()),
        _ => None,
    });
    let census = census.expect("it ended");
    assert_eq!((census.agree, census.differ, census.silent), (4, 0, 1), "{census:?}");
    assert!(!census.is_unanimous());
}

#[test]
fn copies_of_an_outdated_claim_get_a_bounded_number_of_answers() {
    let mut net = Net::converged(2, &config());
    let now = net.now;
    net.engine(0).bootstrap_with(now, &[update("x", (5, 9), Status::Alive, 0)]);
    net.pump(0);
    let (gossip, old) = (Body::Gossip { table: None }, update("x", (1, 9), Status::Alive, 0));
    let datagram = net::datagram(net.engine(1), config().cluster, &gossip, &[old]);
    let engine = net.engine(0);
    (0..100).for_each(|_| engine.receive(now, address(1), &datagram));
    let answers = std::iter::from_fn(|| engine.poll_transmit(now)).count();
    assert!((1..=10).contains(&answers), "{answers}");
    assert!(engine.stats().corrections_withheld >= 90);
}

#[test]
fn a_member_that_missed_its_ban_does_not_refute_on_every_round_trip() {
    let mut config = config();
    config.limits.tombstone_ttl = Duration::from_secs(6);
    let mut net = Net::converged(3, &config);
    (net.streams_hang, net.passes) = (true, Box::new(|from, to| from != 2 && to != 2));
    let (now, name) = (net.now, net.engine(2).table().own_attributes().name.clone());
    net.engine(0).evict(now, name, Duration::from_secs(3_600), String::new()).expect("a ban");
    net.run(Duration::from_secs(15));
    // Without streams, the member cannot fetch its ban.
    (net.streams, net.passes) = (false, Box::new(|_, _| true));
    let before = net.engine(2).table().own_life().generation;
    net.log.clear();
    net.run(Duration::from_secs(20));
    let generations = net.engine(2).table().own_life().generation - before;
    assert!(generations <= 5 && net.log.len() < 400, "{generations}, {} datagrams", net.log.len());
    assert!(!net.engine(0).table().is_peer(id(2)));
}
