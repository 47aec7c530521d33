//! Clusters that have lost many members.

use std::net::SocketAddr;
use std::ops::Range;
use std::time::Duration;

use headcount_state::{Name, Status};
use headcount_swim::{Config, Engine, Event};

use crate::net::{self, Net, address, attributes, identity, update};

const SECOND: Duration = Duration::from_secs(1);

fn config() -> Config {
    let mut config = Config { missing_ttl: SECOND * 60, ..net::config() };
    config.limits.tombstone_ttl = SECOND * 30;
    config
}

fn without_seeds(nodes: usize) -> Net {
    let mut net = Net::converged(nodes, &config());
    net.engines.iter_mut().flatten().for_each(|engine| engine.set_seeds(Vec::new()));
    net.run(SECOND * 20);
    net
}

fn dead_address(number: u16) -> SocketAddr {
    ([10, 1, 0, 1], 1 + number).into()
}

/// Gives every node the addresses of members that have failed for an unknown reason.
fn lose(net: &mut Net, numbers: Range<u16>) {
    let life = net.engine(0).table().own_life();
    let members = numbers.map(|it| attributes(&format!("dead-{it}"), dead_address(it), life, 0));
    let lives = members
        .flat_map(|it| [Status::Alive, Status::Failed].map(|status| update(it.clone(), 0, status)));
    let updates: Vec<_> = lives.collect();
    net.engines.iter_mut().flatten().for_each(|engine| engine.bootstrap_with(net.now, &updates));
}

/// What node 0 sends in ten minutes. A connection attempt counts as 100 bytes.
fn idle_bytes(net: &mut Net) -> u64 {
    let before = net.engine(0).stats().bytes_sent;
    net.calls.clear();
    net.run(SECOND * 600);
    let calls = net.calls.iter().filter(|(caller, ..)| *caller == 0).count() as u64;
    net.engine(0).stats().bytes_sent - before + 100 * calls
}

fn split_into_pairs(net: &mut Net, time: Duration) {
    net.passes = Box::new(|from, to| from / 2 == to / 2);
    net.run(time);
    assert!((0..4).all(|node| net.count(node, Status::Alive) == 2));
}

fn heals_within(net: &mut Net, time: Duration) -> bool {
    net.passes = Box::new(|_, _| true);
    net.run_until(net.now + time, |net| (0..4).all(|node| net.count(node, Status::Alive) == 4))
}

#[test]
fn addresses_that_refuse_cost_little_traffic() {
    for dead in [110, 1_000] {
        let mut net = without_seeds(3);
        let young = idle_bytes(&mut net);
        lose(&mut net, 0..dead);
        net.run(SECOND * 70);
        let old = idle_bytes(&mut net);
        assert!(
            young < old && old * 2 <= young * 3,
            "{dead} addresses: {old} bytes, and {young} without them"
        );
    }
}

#[test]
fn a_crash_that_looked_like_silence_is_reclassified_within_seconds() {
    let mut net = without_seeds(3);
    lose(&mut net, 0..110);
    net.run(SECOND * 70);
    lose(&mut net, 110..111);
    net.run(SECOND * 10);
    assert!((0..3).all(|node| net.engine(node).table().silent_losses().next().is_none()));
}

#[test]
fn a_fresh_partition_heals_within_ten_seconds_among_a_thousand_dead_addresses() {
    for (dead_are_silent, cut_is_silent) in
        [(true, true), (true, false), (false, true), (false, false)]
    {
        let mut net = without_seeds(4);
        net.streams_hang = dead_are_silent;
        lose(&mut net, 0..1_000);
        net.run(SECOND * 70);
        net.streams_hang = cut_is_silent;
        split_into_pairs(&mut net, SECOND * 25);
        assert!(heals_within(&mut net, SECOND * 10), "{dead_are_silent}, {cut_is_silent}");
    }
}

#[test]
fn a_partition_without_seeds_heals_long_after_its_members_stopped_being_missing() {
    for (has_udp, bound_s) in [(true, 60), (false, 300)] {
        for is_silent in [true, false] {
            let mut net = without_seeds(4);
            net.streams_hang = is_silent;
            lose(&mut net, 0..900);
            net.run(SECOND * 70);
            split_into_pairs(&mut net, SECOND * 30);
            lose(&mut net, 900..if is_silent { 998 } else { 902 });
            net.run(SECOND * 900);
            assert_eq!(net.engine(0).cluster_health().missing, 0);
            net.datagrams_pass = Box::new(move |from, to| has_udp || from / 2 == to / 2);
            assert!(heals_within(&mut net, SECOND * bound_s), "UDP {has_udp}, silent {is_silent}");
        }
    }
}

#[test]
fn a_member_that_restarts_without_seeds_is_found_after_many_later_crashes() {
    const NODES: usize = 30;
    let mut net = Net::warmed_up(NODES);
    for node in 2..NODES {
        net.kill(node);
        net.run(SECOND * 4);
    }
    net.run(SECOND * 30);
    for node in 2..6 {
        let own = identity(&net::name(node), address(node), 2_000_000, node as u64);
        net.engines[node] = Some(Engine::new(net::config(), own, 7, net.now).expect("an engine"));
        let is_found = |net: &Net| net.status(0, node) == Some(Status::Alive);
        assert!(net.run_until(net.now + SECOND * 60, is_found), "n{node}");
    }
}

#[test]
fn a_member_that_is_no_longer_missing_can_be_forgotten_everywhere() {
    let mut net = without_seeds(3);
    net.kill(2);
    net.run(SECOND * 120);
    let (now, name) = (net.now, Name::new("n2").expect("a name"));
    net.engine(0).forget_members(now, vec![name]);
    net.run(SECOND * 20);
    assert_eq!([0, 1].map(|node| net.engine(node).table().occupancy().roster), [0, 0]);
}

#[test]
fn the_last_member_is_isolated_only_while_it_misses_a_member_or_a_seed() {
    for (seed, stays_isolated) in [(0, false), (1, true)] {
        let mut net = without_seeds(2);
        net.engine(0).set_seeds(vec![address(seed)]);
        net.kill(1);
        net.run(SECOND * 40);
        assert!(net.engine(0).is_isolated());
        net.run(SECOND * 900);
        assert_eq!(net.engine(0).is_isolated(), stays_isolated);

        let restarted = identity("n1", address(1), 2_000_000, 7);
        net.engines[1] = Some(Engine::new(config(), restarted, 7, net.now).expect("an engine"));
        net.run(SECOND * 10);
        assert_eq!(net.count(0, Status::Alive), 2, "the address is still tried");
        let events =
            net.events_at(0).filter(|it| matches!(it, Event::Isolated | Event::Reconnected));
        assert_eq!(events.map(Event::name).collect::<Vec<_>>(), ["isolated", "reconnected"]);
    }
}
