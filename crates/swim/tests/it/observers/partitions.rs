//! Which losses are reported as a network partition.

use std::time::Duration;

use headcount_health::MissingCause;
use headcount_state::Status;
use headcount_swim::{Config, Engine, Event};

use crate::net::{Net, address, config, identity};
use crate::observers::{count, secs};

/// The cause that a node gives for its missing members, and how many partitions it has reported.
fn diagnosis(net: &mut Net, at: usize) -> (Option<MissingCause>, usize) {
    let reports = count(net, at, |event| matches!(event, Event::CutOff { .. }));
    (net.engine(at).cluster_health().cause, reports)
}

/// Stops a node whose host then answers nothing, not even with a refusal.
fn power_off(net: &mut Net, node: usize) {
    net.kill(node);
    let is_on: Vec<bool> = net.engines.iter().map(Option::is_some).collect();
    net.passes = Box::new(move |_, to| is_on[to]);
}

/// Starts a member with a new name at the address of a node.
fn replace(net: &mut Net, node: usize) {
    let own = identity(&format!("new{node}"), address(node), 2_000, 500 + node as u64);
    net.engines[node] =
        Some(Engine::new(config(), own, 50 + node as u64, net.now).expect("an engine"));
    net.passes = Box::new(|_, _| true);
    net.join(node, 0);
}

#[test]
fn members_that_die_one_after_another_are_no_partition() {
    for gap_ms in [500, 1_000, 1_500] {
        let mut net = Net::warmed_up(40);
        for node in 15..40 {
            power_off(&mut net, node);
            net.run(Duration::from_millis(gap_ms));
        }
        net.run(secs(30));
        for at in 0..15 {
            assert_eq!(net.count(at, Status::Failed), 25);
            assert_eq!(diagnosis(&mut net, at).0, Some(MissingCause::Failed), "{gap_ms}, at {at}");
        }
    }
}

#[test]
fn members_whose_addresses_are_reused_at_once_are_no_partition() {
    let mut net = Net::warmed_up(8);
    (3..8).for_each(|node| replace(&mut net, node));
    net.run(secs(30));
    for at in 0..3 {
        assert_eq!(net.count(at, Status::Failed), 5);
        assert_eq!(diagnosis(&mut net, at), (Some(MissingCause::Failed), 0), "at {at}");
    }
}

#[test]
fn a_partition_is_ruled_out_when_new_members_take_the_addresses() {
    let mut net = Net::warmed_up(8);
    (5..8).for_each(|node| power_off(&mut net, node));
    net.run(secs(30));
    assert_eq!(diagnosis(&mut net, 0), (Some(MissingCause::CutOff), 1));
    (5..8).for_each(|node| replace(&mut net, node));
    net.run(secs(10));
    assert_eq!(diagnosis(&mut net, 0), (Some(MissingCause::Failed), 1));
}

#[test]
fn both_sides_of_an_uneven_partition_name_it_also_after_another_death() {
    let mut net = Net::warmed_up(60);
    net.passes = Box::new(|from, to| (from < 7) == (to < 7));
    net.run(secs(90));
    net.kill(59);
    net.passes = Box::new(|from, to| (from < 7) == (to < 7) && to != 59);
    net.run(secs(20));
    for at in 0..59 {
        assert_eq!(net.count(at, Status::Failed), if at < 7 { 53 } else { 8 }, "at {at}");
        assert_eq!(diagnosis(&mut net, at).0, Some(MissingCause::CutOff), "at {at}");
    }
}

#[test]
fn a_partition_of_two_members_is_reported_whenever_it_opens() {
    let short_period = config().with_period(Duration::from_millis(300));
    let mut unreported = Vec::new();
    for config in [config(), Config { detection_time: secs(3), ..short_period }] {
        for step in 0..100 {
            let mut net = Net::converged(5, &config);
            net.streams_hang = true;
            net.run(config.period * (12 + step) / 3);
            net.passes = Box::new(|from, to| (from < 3) == (to < 3));
            net.run(secs(20));
            let diagnoses = [0, 1, 2].map(|at| diagnosis(&mut net, at));
            if diagnoses != [(Some(MissingCause::CutOff), 1); 3] {
                unreported.push((config.period, step, diagnoses));
            }
        }
    }
    assert_eq!(unreported, []);
}
