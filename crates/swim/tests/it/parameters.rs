//! Cluster parameters: changed while the cluster runs, and adopted by newcomers.

use std::time::Duration;

use crate::net::{Net, address, config, datagram, identity, name};
use headcount_state::{Name, Status};
use headcount_swim::{Config, Detector, Engine, Event, Parameters, Stored, StoredFacts};
use headcount_wire::{Body, DatagramMessage};

const SECOND: Duration = Duration::from_secs(1);

fn lifeguard() -> Config {
    Config { detector: Detector::Lifeguard, ..config() }
}

/// The lifetimes are too short for the default parameters.
fn short_lifetimes() -> Config {
    let mut config = config().with_period(Duration::from_millis(400));
    config.limits.tombstone_ttl = Duration::from_millis(500);
    Config { missing_ttl: SECOND * 3, ..config }
}

/// Changes the parameters at the first node, and waits until all nodes have them.
fn set(net: &mut Net, detector: Detector, detection_time: Duration) {
    let now = net.now;
    net.engine(0).set_parameters(now, detector, detection_time).expect("in range");
    net.run(SECOND * 60);
    assert!(agree(net, net.engines.len()));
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
fn a_newcomer_raises_its_lifetimes_to_fit_the_parameters() {
    let mut net = Net::converged(2, &config());
    let own = identity(&name(2), address(2), 1, 77);
    net.engines.push(Some(Engine::new(short_lifetimes(), own, 9, net.now).expect("an engine")));
    net.join(2, 0);
    net.run(SECOND);
    assert!(agree(&net, 3) && net.engine(2).parameter_conflict().is_none());
    let newcomer = net.engine(2);
    assert_eq!(
        (newcomer.config().missing_ttl, newcomer.table().limits().tombstone_ttl),
        (SECOND * 5, SECOND)
    );
}

#[test]
fn lifetimes_rise_with_new_parameters_and_fall_with_them_again() {
    let mut net = Net::converged(3, &short_lifetimes());
    for (detection_s, missing_s, tombstone_ms) in [(10, 10, 2_000), (1, 3, 500)] {
        set(&mut net, Detector::Observers, SECOND * detection_s);
        let Config { missing_ttl, limits, .. } = net.engine(2).config();
        assert_eq!(
            (missing_ttl.as_secs(), limits.tombstone_ttl.as_millis()),
            (missing_s, tombstone_ms)
        );
    }
}

#[test]
fn the_longest_period_stays_within_its_setting_whatever_the_period() {
    for (own_max_s, expected_ms) in
        [(3, [3_000, 5_000, 2_000, 3_000]), (1, [2_000, 5_000, 200, 1_000])]
    {
        let mut net = Net::converged(3, &Config { period_max: SECOND * own_max_s, ..lifeguard() });
        let longest_ms = [10, 25, 1, 5].map(|detection_s| {
            set(&mut net, Detector::Lifeguard, SECOND * detection_s);
            net.engine(2).config().period_max.as_millis()
        });
        assert_eq!(longest_ms, expected_ms);
    }
}

#[test]
fn another_detector_keeps_the_period_and_the_intervals() {
    let own = Config {
        detection_time: SECOND * 3,
        check_age: SECOND,
        ..config().with_period(SECOND / 10)
    };
    let mut net = Net::converged(3, &own);
    set(&mut net, Detector::Swim, own.detection_time);
    assert_eq!(*net.engine(2).config(), Config { detector: Detector::Swim, ..own });
}

/// Adds a node whose process has started at this Unix time.
fn add(net: &mut Net, config: &Config, started_ms: u64) {
    let node = net.engines.len();
    let own = identity(&name(node), address(node), started_ms, 77);
    net.engines.push(Some(Engine::new(config.clone(), own, 9, net.now).expect("an engine")));
}

#[test]
fn merged_clusters_take_the_older_parameters_or_in_a_tie_the_smaller() {
    let configs = [config(), lifeguard(), config().with_detection_time(SECOND * 2)];
    let pairs = configs.iter().flat_map(|a| configs.iter().map(move |b| (a, b)));
    let cases = [1, 10].map(|age_s| [1, 2, 3].map(|started_ms| (age_s, started_ms)));
    for (first, second) in pairs {
        for (age_s, second_started_ms) in cases.concat() {
            let mut net = Net::converged(1, first);
            net.engines.clear();
            for (config, started_ms) in [(first, 2), (second, second_started_ms)] {
                (0..2).for_each(|_| add(&mut net, config, started_ms));
            }
            let ranks = [(2, 0), (second_started_ms, 2)];
            let ranks = ranks.map(|(started_ms, node)| (started_ms, net.engine(node).parameters()));
            net.join(1, 0);
            net.join(3, 2);
            net.run(SECOND * age_s);
            net.join(3, 0);
            net.run(SECOND * 60);
            for node in 0..4 {
                let engine = net.engine(node);
                assert_eq!(engine.parameters(), ranks[0].min(ranks[1]).1, "{ranks:?} {age_s}");
                assert_eq!(engine.parameter_conflict(), None);
            }
        }
    }
}

#[test]
fn a_period_that_the_wire_has_rounded_down_wins_no_tie() {
    let config = config().with_period(SECOND / 3);
    let mut net = Net::converged(1, &config);
    net.engines.clear();
    (1..3).for_each(|started_ms| add(&mut net, &config, started_ms));
    for (node, seed) in [(1, 0), (0, 1)] {
        net.join(node, seed);
        net.run(SECOND * 10);
    }
    assert_eq!(net.engine(0).config().period, SECOND / 3);
}

#[test]
fn newcomers_that_meet_each_other_first_still_take_the_parameters_of_the_first_member() {
    let mut net = Net::converged(1, &config());
    net.engines.clear();
    add(&mut net, &config().with_detection_time(SECOND * 10), 1);
    (1..5).for_each(|_| add(&mut net, &config(), 2));
    (2..5).for_each(|node| net.join(node, 1));
    net.run(SECOND / 10);
    (1..5).for_each(|node| net.join(node, 0));
    net.run(SECOND * 60);
    assert!(agree(&net, 5));
    assert_eq!(net.engine(4).config().detection_time, SECOND * 10);
}

#[test]
fn an_older_process_that_never_had_a_peer_takes_the_parameters_of_the_cluster_that_it_joins() {
    let mut net = Net::converged(1, &config());
    net.engines.clear();
    add(&mut net, &config().with_detection_time(SECOND * 2), 1);
    (1..3).for_each(|_| add(&mut net, &config().with_detection_time(SECOND * 10), 2));
    net.join(2, 1);
    net.run(SECOND);
    net.join(0, 1);
    net.run(SECOND * 60);
    assert!(agree(&net, 3));
    assert_eq!(net.engine(0).config().detection_time, SECOND * 10);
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
    assert!(error.contains("stalls count"), "{error}");
    assert_eq!(net.engine(2).parameters(), before);
    net.engine(2).set_parameters(now, Detector::Observers, SECOND * 3).expect("slow enough");
}

#[test]
fn slow_links_do_not_prevent_the_same_or_a_longer_detection_time() {
    let mut net = Net::converged(6, &config());
    set(&mut net, Detector::Observers, SECOND * 2);
    net.latency = Duration::from_millis(250);
    for (millis, is_accepted) in [(2_000, true), (2_200, true), (2_100, false)] {
        // A change of the parameters resets the measured round trips.
        net.run(SECOND * 60);
        let now = net.now;
        let time = Duration::from_millis(millis);
        let result = net.engine(2).set_parameters(now, Detector::Observers, time);
        assert_eq!(result.is_ok(), is_accepted, "{time:?}: {result:?}");
    }
}

#[test]
fn members_that_cannot_use_new_parameters_keep_their_own_and_request_them_once() {
    let mut net = Net::converged(3, &config());
    let usual = net.engine(0).parameters();
    for (epoch, unusable) in [
        (5, Parameters { detector: 99, ..usual }),
        (6, Parameters { period: SECOND * 600, ..usual }),
    ] {
        let (now, before) = (net.now, net.engine(2).stats().parameters_refused);
        let facts =
            StoredFacts::of_settings(epoch, Vec::new(), Some(Parameters { epoch, ..unusable }));
        net.engine(0).restore(now, Stored { facts, ..Stored::default() });
        net.run(SECOND * 60);
        let refused = net.engine(2).stats().parameters_refused;
        assert!(refused > before && net.engine(2).parameter_conflict().is_some());
        net.run(SECOND * 300);
        assert_eq!(net.engine(2).stats().parameters_refused, refused);
        let in_force = net.engine(2).config();
        assert_eq!((in_force.detector, in_force.period), (config().detector, config().period));
    }
}

#[test]
fn acks_carry_a_hash_only_of_other_than_the_default_parameters_even_after_a_ban() {
    for (config, has_hash) in [(config(), false), (lifeguard(), true)] {
        let mut net = Net::converged(2, &config);
        let (now, stranger) = (net.now, Name::new("stranger").expect("a name"));
        net.engine(0).evict(now, stranger, SECOND * 600, String::new()).expect("there is room");
        net.run(SECOND * 60);
        // The ack to this nonce always carries the hashes.
        let ping =
            datagram(net.engine(1), config.cluster, &Body::Ping { nonce: 0, target: None }, &[]);
        let now = net.now;
        net.engine(0).receive(now, address(1), &ping);
        let sent = std::iter::from_fn(|| net.engine(0).poll_transmit(now));
        let mut sent = sent.map(|it| {
            DatagramMessage::decode(config.cluster, &it.bytes, None).expect("a datagram")
        });
        let ack = sent.find(|it| matches!(it.body, Body::Ack { nonce: 0, .. })).expect("an ack");
        assert_eq!(ack.parameters_hash != 0, has_hash);
    }
}
