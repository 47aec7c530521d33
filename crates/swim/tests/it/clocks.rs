//! Wall clocks that step while their nodes run.

use std::time::Duration;

use headcount_state::Name;
use headcount_swim::{Engine, Event};

use crate::net::{Net, address, config, identity, name};

const SEC: Duration = Duration::from_secs(1);
const HOUR_MS: i64 = 3_600_000;

/// The right time when the network starts: 1 January 2030.
const START_MS: u64 = 1_893_456_000_000;

/// A cluster whose nodes have started with clocks that are ahead by these times.
fn cluster(ahead_ms: &[i64]) -> Net {
    let mut net = Net::new(0, &config());
    for (node, ahead_ms) in ahead_ms.iter().enumerate() {
        let unix_ms = START_MS.saturating_add_signed(*ahead_ms);
        let own = identity(&name(node), address(node), unix_ms, 100 + node as u64);
        net.engines
            .push(Some(Engine::new(config(), own, node as u64, net.now).expect("an engine")));
    }
    (1..ahead_ms.len()).for_each(|node| net.join(node, 0));
    net.run(30 * SEC);
    net
}

fn set_clock(net: &mut Net, node: usize, ahead_ms: i64) {
    let now = net.now;
    let unix_ms = (START_MS + now.as_millis()).saturating_add_signed(ahead_ms);
    net.engine(node).set_wall_clock(now, unix_ms);
}

/// By how many hours each node finds its peers ahead.
fn differences(net: &Net) -> Vec<i64> {
    let hours = |engine: &Engine| (engine.clock_difference_ms() as f64 / HOUR_MS as f64).round();
    net.engines.iter().flatten().map(|engine| hours(engine) as i64).collect()
}

#[test]
fn a_clock_difference_is_reported_after_a_clock_jump_and_cleared_after_its_correction() {
    let mut net = cluster(&[0; 4]);
    for (ahead_ms, expected) in [(HOUR_MS, -1), (0, 0), (-2 * HOUR_MS, 2)] {
        set_clock(&mut net, 3, ahead_ms);
        net.run(10 * SEC);
        assert_eq!(differences(&net)[3], expected);
        net.run(10 * SEC);
        assert_eq!(differences(&net), [0, 0, 0, expected]);
    }
    let reports = net.events_at(3).filter(|event| matches!(event, Event::ClockDiffers { .. }));
    assert_eq!(reports.count(), 2);
}

#[test]
fn a_node_that_started_with_a_wrong_clock_needs_no_restart() {
    // The second clock starts in 1970, before the earliest time that a table accepts.
    for ahead_ms in [-HOUR_MS, 1_000 - START_MS.cast_signed()] {
        let mut net = cluster(&[0, 0, 0, ahead_ms]);
        assert!(differences(&net)[3] > 0);
        set_clock(&mut net, 3, 0);
        net.run(10 * SEC);
        assert_eq!(differences(&net), [0; 4]);
        let now = net.now;
        assert_eq!(net.engine(3).table().unix_millis(now), START_MS + now.as_millis());
    }
}

#[test]
fn clocks_that_all_step_alike_do_not_differ_for_long() {
    let mut net = cluster(&[0; 12]);
    for node in 0..12 {
        set_clock(&mut net, node, HOUR_MS);
        net.run(SEC);
    }
    net.run(120 * SEC);
    assert_eq!(differences(&net), [0; 12]);
}

#[test]
fn a_node_notices_that_its_peers_were_corrected() {
    let mut net = cluster(&[HOUR_MS, 0]);
    assert_eq!(differences(&net), [-1, 1]);
    set_clock(&mut net, 0, 0);
    net.run(3 * SEC);
    assert_eq!(differences(&net), [0, 0]);
}

#[test]
fn the_clock_of_a_member_that_has_left_does_not_count() {
    let mut net = cluster(&[0, HOUR_MS]);
    let now = net.now;
    net.engine(1).leave(now);
    net.run(3 * SEC);
    assert_eq!(differences(&net)[0], 0);
}

#[test]
fn a_wrong_step_ends_no_ban_and_costs_one_stream_a_minute() {
    let mut net = cluster(&[0; 4]);
    let (now, banned) = (net.now, Name::new("other").expect("a name"));
    net.engine(3).evict(now, banned, 1_800 * SEC, String::new()).expect("a ban");
    set_clock(&mut net, 3, HOUR_MS);
    net.run(30 * SEC);
    net.calls.clear();
    net.run(600 * SEC);
    assert_eq!(net.engine(3).bans().len(), 1);
    assert!((9..=10).contains(&net.calls.len()), "{:?}", net.calls);
}
