//! Gossip and anti-entropy: claims reach all nodes, and tables become equal, at a bounded cost.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::net::{self, Net, address, config, id, identity, name};
use headcount_state::{OwnAttributes, Status, Tags, Time};
use headcount_swim::{Config, Engine, Event, Exchange, RESTART_TAG};
use headcount_wire::{Body, ClusterId, DatagramMessage, TablePart};

fn tags(value: &str) -> OwnAttributes {
    OwnAttributes::Tags(Tags::from([("color".to_owned(), value.to_owned())]))
}

/// Nodes whose tables all differ: each one changed its tags while updates were lost. They no longer
/// gossip the change.
fn diverged(nodes: usize, config: &Config) -> Net {
    let mut net = Net::converged(nodes, config);
    net.drop_updates = true;
    net.streams = false;
    let now = net.now;
    for node in 0..nodes {
        net.engine(node).set_own(now, tags("blue")).expect("set");
    }
    // By then each node has gossiped its change often enough, and no exchange has begun.
    net.run(Duration::from_millis(1_200));
    assert!(!equal_tables(&net));
    net.drop_updates = false;
    net.streams = true;
    net
}

fn equal_tables(net: &Net) -> bool {
    let sync = |engine: &Option<Engine>| engine.as_ref().map(|e| e.table().summary().sync);
    net.engines.windows(2).all(|pair| sync(&pair[0]) == sync(&pair[1]))
}

/// Number of exchanges begun with datagrams and over streams.
fn exchanges(net: &mut Net) -> (u64, u64) {
    let nodes = net.engines.len();
    let stats = (0..nodes).map(|at| *net.engine(at).stats()).collect::<Vec<_>>();
    let datagram = stats.iter().map(|s| s.exchanges_datagram).sum();
    (datagram, stats.iter().map(|s| s.exchanges_stream).sum())
}

#[test]
fn a_small_table_is_exchanged_in_datagrams() {
    let mut net = diverged(6, &config());
    let before = exchanges(&mut net);
    net.log.clear();
    let end = net.now + Duration::from_secs(15);
    assert!(net.run_until(end, equal_tables));
    let after = exchanges(&mut net);
    // Only a second exchange with the same peer uses a stream.
    let (datagram, stream) = (after.0 - before.0, after.1 - before.1);
    assert!(datagram > stream, "{datagram} by datagram, {stream} by stream");
    let complete = net.log.iter().all(|(_, _, datagram)| match datagram.body {
        Body::Gossip { table: Some(part) } => part.complete && datagram.updates.len() == 6,
        _ => true,
    });
    assert!(complete);
}

#[test]
fn large_tables_are_exchanged_over_a_stream() {
    let mut net = diverged(60, &Config { exchange: Exchange::Full, ..config() });
    let before = exchanges(&mut net);
    let end = net.now + Duration::from_secs(20);
    assert!(net.run_until(end, equal_tables));
    let after = exchanges(&mut net);
    assert!(after.1 > before.1);
    let whole = net.log.iter().any(|(_, _, datagram)| {
        matches!(datagram.body, Body::Gossip { table: Some(part) } if part.complete)
    });
    assert!(!whole, "no whole table in a datagram");
}

#[test]
fn without_streams_a_large_table_is_exchanged_in_parts() {
    let mut net = diverged(60, &Config { exchange: Exchange::Full, ..config() });
    net.streams = false;
    net.log.clear();
    let end = net.now + Duration::from_secs(120);
    assert!(net.run_until(end, equal_tables));
    let parts = net.log.iter().filter_map(|(_, _, datagram)| match datagram.body {
        Body::Gossip { table: Some(part) } => Some(part.complete),
        _ => None,
    });
    let parts = parts.collect::<Vec<_>>();
    assert!(!parts.is_empty() && parts.iter().all(|complete| !complete));
}

#[test]
fn each_node_gossips_a_claim_at_most_four_times_and_then_only_to_peers_that_miss_it() {
    let mut net = Net::converged(20, &config());
    let now = net.now;
    net.engine(7).set_own(now, tags("red")).expect("set");
    net.run(Duration::from_secs(30));
    assert!(equal_tables(&net));
    let mut sent: BTreeMap<usize, u32> = BTreeMap::new();
    for (_, node, datagram) in &net.log {
        let copies = datagram.updates.iter().filter(|u| u.claim.id == id(7)).count();
        *sent.entry(*node).or_default() += copies as u32;
    }
    let answers: u64 = (0..20).map(|at| net.engine(at).stats().missing_updates_sent).sum();
    let all: u32 = sent.values().sum();
    assert!(u64::from(all) <= 4 * 20 + answers, "{sent:?}");
    assert!((19..=4 * 20).contains(&all), "on average, answers included: {sent:?}");
}

/// How often a node sent gossip to at least six peers at once.
fn rounds_at_once(net: &Net) -> usize {
    let mut sent: BTreeMap<(usize, Time), u32> = BTreeMap::new();
    for (at, node, datagram) in &net.log {
        let is_gossip = datagram.body == Body::Gossip { table: None };
        *sent.entry((*node, *at)).or_default() += u32::from(is_gossip);
    }
    sent.into_values().filter(|count| *count >= 6).count()
}

#[test]
fn a_failure_is_known_to_nearly_all_within_milliseconds() {
    let mut net = Net::warmed_up(60);
    net.streams_hang = false;
    net.kill(7);
    let know = |net: &Net| {
        let failed = |at: &usize| *at != 7 && net.status(*at, 7) == Some(Status::Failed);
        (0..60).filter(failed).count()
    };
    assert!(net.run_until(net.now + Duration::from_secs(3), |net| know(net) > 0));
    net.run(net::LATENCY * 10);
    assert!(know(&net) >= 55, "{} of 59", know(&net));
}

#[test]
fn many_failures_travel_together() {
    let mut net = Net::warmed_up(60);
    net.streams_hang = false;
    (10..20).for_each(|node| drop(net.kill(node)));
    net.run(Duration::from_secs(3));
    assert!((10..20).all(|dead| net.status(0, dead) == Some(Status::Failed)));
    // Once a period, not once for each failure.
    let rounds = rounds_at_once(&net);
    assert!((50..=50 * 3).contains(&rounds), "{rounds} rounds of 50 nodes");
}

#[test]
fn after_its_last_copy_of_a_claim_a_node_compares_hashes_with_the_next_three_members() {
    let mut net = Net::converged(20, &config());
    let now = net.now;
    let engine = net.engine(7);
    let table = engine.table();
    let next: Vec<_> = table.live_after(id(7)).take(3).collect();
    engine.set_own(now, tags("red")).expect("set");
    let (mut copies, mut compared) = (0, Vec::new());
    while let Some(at) = engine.poll_timeout().filter(|at| *at < now + Duration::from_secs(2)) {
        engine.tick(at);
        while let Some(transmit) = engine.poll_transmit(at) {
            let datagram =
                DatagramMessage::decode(config().cluster, &transmit.bytes, None).expect("valid");
            copies += datagram.updates.iter().filter(|update| update.claim.id == id(7)).count();
            if datagram.body == Body::Compare && copies == 4 && compared.len() < 3 {
                let is_target = |node: &usize| address(*node) == transmit.to;
                compared.extend((0..20).find(is_target).map(id));
            }
        }
    }
    assert_eq!((copies, compared), (4, next));
}

#[test]
fn an_idle_cluster_sends_only_heartbeats() {
    let mut net = Net::converged(10, &config());
    net.run(Duration::from_secs(30));
    net.log.clear();
    net.run(Duration::from_secs(60));
    assert!(net.log.iter().all(|(_, _, datagram)| datagram.updates.is_empty()));
    // One ping and one ack per node and period, and sometimes a comparison of hashes.
    let per_node_and_second = net.log.len() as f64 / (10.0 * 60.0);
    assert!((2.0..2.5).contains(&per_node_and_second), "{per_node_and_second}");
}

#[test]
fn invalid_and_foreign_frames_are_counted_and_dropped() {
    let mut net = Net::converged(3, &config());
    let now = net.now;
    let other = Config::new(ClusterId::of("other"));
    let stranger = identity("stranger", address(9), 1, 9);
    let foreign = Engine::new(other, stranger, 1, now).expect("an engine");
    let engine = net.engine(0);
    let before = *engine.stats();
    engine.receive(now, address(9), b"GET / HTTP/1.1\r\n\r\n");
    engine.receive(now, address(9), &[]);
    let body = Body::Ping { nonce: 1, target: None };
    let frame = net::datagram(&foreign, ClusterId::of("other"), &body, &[]);
    engine.receive(now, address(9), &frame);
    let after = *engine.stats();
    assert_eq!(after.malformed_rejected - before.malformed_rejected, 2);
    assert_eq!(after.foreign_rejected - before.foreign_rejected, 1);
    assert_eq!(engine.poll_transmit(now), None, "no answer");
    assert_eq!(net.count(0, Status::Alive), 3);
}

#[test]
fn pings_from_strangers_use_up_no_copies_of_a_new_claim() {
    let mut net = Net::converged(20, &config());
    let now = net.now;
    let own = identity("stranger", address(99), 1, 9);
    let stranger = Engine::new(config(), own, 1, now).expect("an engine");
    net.engine(0).set_own(now, tags("red")).expect("set");
    for nonce in 0..20 {
        let body = Body::Ping { nonce, target: None };
        let ping = net::datagram(&stranger, config().cluster, &body, &[]);
        net.engine(0).receive(now, address(99), &ping);
    }
    while net.engine(0).poll_transmit(now).is_some() {}
    let all_know = |net: &Net| {
        let red = |at: usize| {
            let member = net.engines[at].as_ref().and_then(|e| e.member(id(0)));
            member.is_some_and(|m| !m.tags().is_empty())
        };
        (0..20).all(red)
    };
    assert!(
        net.run_until(now + Duration::from_secs(2), all_know),
        "by gossip, before any exchange"
    );
}

#[test]
fn strangers_do_not_get_the_table() {
    let mut net = Net::converged(12, &config());
    let now = net.now;
    let own = identity("stranger", address(99), 1, 9);
    let stranger = Engine::new(config(), own, 1, now).expect("an engine");
    let body = Body::Gossip { table: Some(TablePart { complete: false, reply: true }) };
    let request = net::datagram(&stranger, config().cluster, &body, &[]);
    let before = net.engine(0).stats().bytes_sent;
    for _ in 0..1_000 {
        net.engine(0).receive(now, address(99), &request);
    }
    while net.engine(0).poll_transmit(now).is_some() {}
    let sent = net.engine(0).stats().bytes_sent - before;
    assert!(sent <= 1_400, "{sent} bytes for {} received", request.len() * 1_000);
    assert!(net.engine(0).poll_stream().is_none());
}

#[test]
fn a_member_fails_at_once_if_another_process_answers_at_its_address() {
    let mut net = Net::converged(4, &config());
    net.kill(3);
    // A process with another name starts at the same address.
    let own = identity("usurper", address(3), 1, 700);
    net.engines[3] = Some(Engine::new(config(), own, 9, net.now).expect("an engine"));
    let end = net.now + Duration::from_secs(4);
    let failed = |net: &Net| (0..3).all(|at| net.status(at, 3) == Some(Status::Failed));
    assert!(net.run_until(end, failed), "earlier than after a suspicion of five periods");
}

#[test]
fn attributes_that_do_not_fit_into_a_datagram_are_refused() {
    let small = Config { datagram_budget: 512, ..config() };
    let mut long = identity(&"x".repeat(255), address(0), 1, 1);
    long.zone = "z".repeat(32);
    let error = Engine::new(small.clone(), long, 1, headcount_state::Time::ZERO);
    assert!(error.expect_err("too large").to_string().contains("shorter name"));

    let mut own = identity(&name(0), address(0), 1, 1);
    own.zone = "z".repeat(32);
    let mut engine = Engine::new(small, own, 1, headcount_state::Time::ZERO).expect("fits");
    let large = Tags::from([("k".to_owned(), "v".repeat(255))]);
    let change = OwnAttributes::Tags(large);
    assert!(engine.set_own(headcount_state::Time::ZERO, change).is_err());
    assert!(engine.table().own_attributes().tags.is_empty());
    assert!(!std::iter::from_fn(|| engine.poll_event()).any(|e| matches!(e, Event::Updated(_))));
}

#[test]
fn the_tag_of_a_restart_reaches_a_node_that_hears_of_the_leave_only_by_gossip() {
    let mut net = Net::converged(4, &config());
    net.passes = Box::new(|from, to| (from, to) != (0, 3));
    net.streams = false;
    let (now, tags) = (net.now, Tags::from([(RESTART_TAG.to_owned(), "1".to_owned())]));
    net.engine(0).set_own(now, OwnAttributes::Tags(tags.clone())).expect("it fits");
    net.engine(0).leave(now);
    assert!(
        net.run_until(now + Duration::from_secs(5), |net| net.status(3, 0) == Some(Status::Left))
    );
    assert_eq!(*net.engine(3).member(id(0)).expect("a record").tags(), tags);
}
