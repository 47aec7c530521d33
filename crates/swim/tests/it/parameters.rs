//! Cluster parameters: changed while the cluster runs, and adopted by newcomers.

use std::time::Duration;

use crate::net::{Net, address, config, identity, name};
use headcount_state::Status;
use headcount_swim::{Config, Detector, Engine, Event, SeedError};

const SECOND: Duration = Duration::from_secs(1);

fn lifeguard() -> Config {
    Config { detector: Detector::Lifeguard, ..config() }
}

/// A configuration that cannot adopt a longer period: its tombstones would expire within one.
fn without_longer_periods() -> Config {
    let mut config = config().with_period(Duration::from_millis(400));
    config.limits.tombstone_ttl = Duration::from_millis(500);
    config
}

fn agree(net: &Net, len: usize) -> bool {
    let parameters = |at: usize| net.engines[at].as_ref().map(Engine::parameters);
    (0..len).all(|at| parameters(at) == parameters(0))
}

#[test]
fn a_change_reaches_all_members_within_a_few_periods_and_takes_effect() {
    let mut net = Net::converged(12, &lifeguard());
    let now = net.now;
    net.engine(3).set_parameters(now, Detector::Observers, SECOND * 2).expect("in range");
    let end = net.now + SECOND * 15;
    assert!(net.run_until(end, |net| agree(net, 12)));
    for at in 0..12 {
        assert!(net.engine(at).parameters().epoch > 0);
        assert_eq!(net.engine(at).config().detector, Detector::Observers);
        assert_eq!(net.engine(at).config().period, SECOND * 2 / 5);
        let by_n3 = |event: &Event| matches!(event, Event::ParametersChanged { by: Some(by), .. } if by.as_str() == name(3));
        assert!(net.events_at(at).any(by_n3));
    }
    net.run(SECOND * 5);
    net.streams = false;
    net.kill(7);
    let end = net.now + SECOND * 4;
    let gone = |net: &Net| (0..12).all(|at| at == 7 || net.status(at, 7) == Some(Status::Failed));
    assert!(net.run_until(end, gone));
    let failed = net.events.iter().filter(|(_, _, e)| matches!(e, Event::Failed(_)));
    assert_eq!(failed.count(), 11);
}

#[test]
fn of_two_simultaneous_changes_the_same_one_wins_at_all_members() {
    let mut net = Net::converged(8, &config());
    let now = net.now;
    net.engine(1).set_parameters(now, Detector::Observers, SECOND * 2).expect("in range");
    net.engine(6).set_parameters(now, Detector::Observers, SECOND * 10).expect("in range");
    net.run(SECOND * 60);
    assert!(agree(&net, 8));
    assert!(net.engine(0).parameters().epoch > 0);
}

#[test]
fn a_newcomer_adopts_the_parameters_of_the_cluster() {
    let mut net = Net::converged(3, &config().with_detection_time(SECOND * 10));
    let own = identity(&name(3), address(3), 1, 77);
    let newcomer = config().with_detection_time(SECOND * 20);
    net.engines.push(Some(Engine::new(newcomer, own, 9, net.now).expect("an engine")));
    net.join(3, 0);
    net.run(SECOND * 5);
    assert!(agree(&net, 4));
    assert_eq!(net.engine(3).config().detection_time, SECOND * 10);
    assert!(net.events_at(3).any(|e| matches!(e, Event::ParametersChanged { .. })));
}

#[test]
fn a_newcomer_that_cannot_use_the_parameters_reports_why() {
    let mut net = Net::converged(2, &config());
    let own = identity(&name(2), address(2), 1, 77);
    net.engines
        .push(Some(Engine::new(without_longer_periods(), own, 9, net.now).expect("an engine")));
    net.join(2, 0);
    net.run(SECOND);
    let errors = net.events_at(2).filter_map(|event| match event {
        Event::Seed { result: Err(SeedError::Parameters(error)), .. } => Some(error),
        _ => None,
    });
    let is_named = errors.into_iter().any(|error| error.contains("tombstone_ttl"));
    assert!(is_named, "{:?}", net.events);
}

#[test]
fn a_member_that_cannot_use_new_parameters_keeps_its_own_and_requests_them_once() {
    let mut net = Net::converged(3, &without_longer_periods());
    for node in [0, 1] {
        let own = identity(&name(node + 3), address(node + 3), 1, 77);
        let config = config().with_period(Duration::from_millis(400));
        net.engines.push(Some(Engine::new(config, own, 9, net.now).expect("an engine")));
        net.join(node + 3, node);
    }
    net.run(SECOND * 5);
    let (now, before) = (net.now, net.engine(0).parameters());
    net.engine(3).set_parameters(now, Detector::Observers, SECOND * 10).expect("in range");
    net.run(SECOND * 10);
    let refused = net.engine(0).stats().parameters_refused;
    net.run(SECOND * 60);
    // It takes the epoch, because it merges the other facts and passes all of them on.
    let after = net.engine(0).parameters();
    assert_eq!((after.detection_time, after.period), (before.detection_time, before.period));
    assert!(refused > 0);
    assert_eq!(net.engine(0).stats().parameters_refused, refused);
    assert!(net.engine(4).parameters().epoch > 0);
}

#[test]
fn a_detection_time_out_of_range_changes_nothing() {
    let mut net = Net::converged(2, &config());
    let (now, before) = (net.now, net.engine(0).parameters());
    let error = net.engine(0).set_parameters(now, Detector::Observers, SECOND / 10);
    assert_eq!(error.expect_err("too short").field, "detection_time");
    assert_eq!(net.engine(0).parameters(), before);
}

#[test]
fn a_detection_time_too_short_for_slow_links_is_refused() {
    let mut net = Net::converged(6, &config());
    net.latency = Duration::from_millis(250);
    net.run(SECOND * 60);
    let now = net.now;
    let before = net.engine(2).parameters();
    let refused = net.engine(2).set_parameters(now, Detector::Observers, SECOND * 2);
    let error = refused.expect_err("a round trip takes half a second").to_string();
    assert!(error.starts_with("detection_time: 2s is out of range; use at least 2."), "{error}");
    assert!(error.contains("links take up to 5"), "{error}");
    assert_eq!(net.engine(2).parameters(), before);
    net.engine(2).set_parameters(now, Detector::Observers, SECOND * 3).expect("slow enough");
}
