//! The quorum, on a simulated network.

use std::time::Duration;

use crate::net::{Net, address, config, identity, name};
use headcount_state::{Name, Time};
use headcount_swim::{Config, Detector, Electorate, Engine, Event, QuorumVerdict};

const SEC: Duration = Duration::from_secs(1);

/// A majority is gained or lost within this time.
const IN_TIME: Duration = Duration::from_secs(7);

fn voters(places: &[usize]) -> Config {
    let names = places.iter().map(|node| Name::new(&name(*node)).expect("a name"));
    Config { electorate: Electorate::Voters(names.collect()), ..config() }
}

fn expecting(size: usize) -> Config {
    Config { electorate: Electorate::ExpectedSize(size), ..config() }
}

fn verdict(net: &Net, node: usize) -> QuorumVerdict {
    net.engines[node].as_ref().expect("a running node").quorum(net.now).verdict(net.now)
}

fn verdicts(net: &Net) -> Vec<QuorumVerdict> {
    (0..net.engines.len()).map(|node| verdict(net, node)).collect()
}

fn has_majority(net: &Net, node: usize) -> bool {
    let now = net.now;
    net.engines[node].as_ref().is_some_and(|engine| engine.quorum(now).is_majority(now))
}

/// Separates the nodes in `side` from the others.
fn partition(net: &mut Net, side: &'static [usize]) {
    net.passes = Box::new(|from, to| side.contains(&from) == side.contains(&to));
}

/// Runs in small steps. Returns the highest number of nodes with a majority at once, inside and
/// outside of `side`, and whether both sides ever had a majority at the same time.
fn watch(net: &mut Net, span: Duration, side: &[usize]) -> (usize, usize, bool) {
    let (mut max, mut both) = ((0, 0), false);
    let end = net.now + span;
    while net.now < end {
        net.run(SEC / 10);
        let count = |inside: bool| {
            let nodes = (0..net.engines.len()).filter(|p| side.contains(p) == inside);
            nodes.filter(|node| has_majority(net, *node)).count()
        };
        let (inside, outside) = (count(true), count(false));
        max = (max.0.max(inside), max.1.max(outside));
        both |= inside > 0 && outside > 0;
    }
    (max.0, max.1, both)
}

/// Starts a new process for a node. It joins through `seed`.
fn start(net: &mut Net, node: usize, config: &Config, seed: usize) {
    let now = net.now;
    let generation = 1_000 + now.as_millis();
    let own = identity(&name(node), address(node), generation, generation);
    let engine = Engine::new(config.clone(), own, generation, now).expect("an engine");
    if net.engines.len() == node {
        net.engines.push(None);
    }
    net.engines[node] = Some(engine);
    net.join(node, seed);
}

#[test]
fn a_process_has_no_vote_until_it_is_up_for_the_detection_time() {
    for detector in Detector::ALL {
        let config = Config { detector, ..voters(&[0, 1, 2]) };
        let mut net = Net::new(3, &config);
        (1..3).for_each(|node| net.join(node, 0));
        net.run_until(Time::from_millis(4_999), |_| false);
        assert!((0..3).all(|node| verdict(&net, node) < QuorumVerdict::Majority), "{detector:?}");
        net.run(SEC * 2);
        assert_eq!(verdicts(&net), [QuorumVerdict::Majority; 3], "{detector:?}");
    }
}

#[test]
fn an_isolated_voter_loses_its_majority_when_the_lease_ends_and_the_others_keep_theirs() {
    for detector in Detector::ALL {
        let config = Config { detector, ..voters(&[0, 1, 2]) };
        let mut net = Net::converged(3, &config);
        net.run(SEC * 10);
        let cut_at = net.now;
        partition(&mut net, &[2]);
        net.events.clear();
        while net.now < cut_at + SEC * 60 {
            net.run(SEC / 20);
            assert!(has_majority(&net, 0) && has_majority(&net, 1), "{detector:?} at {}", net.now);
            assert!(net.now < cut_at + SEC * 5 || !has_majority(&net, 2), "{detector:?}");
        }
        let changes = |node: usize| {
            let events = net.events.iter().filter(move |(_, at, _)| *at == node);
            events
                .filter_map(|(at, _, event)| match event {
                    Event::QuorumChanged { verdict, .. } => Some((*at, *verdict)),
                    _ => None,
                })
                .collect::<Vec<_>>()
        };
        assert_eq!((changes(0), changes(1)), (vec![], vec![]), "{detector:?}");
        let [(at, QuorumVerdict::Lost)] = changes(2)[..] else {
            panic!("{detector:?}: {:?}", changes(2))
        };
        assert!(at <= cut_at + SEC * 5, "{detector:?}: reported at {at}");
        net.passes = Box::new(|_, _| true);
        net.run(IN_TIME);
        assert_eq!(verdicts(&net), [QuorumVerdict::Majority; 3], "{detector:?}");
    }
}

#[test]
fn the_end_of_a_lease_is_reported_at_once() {
    let mut net = Net::converged(3, &voters(&[0, 1, 2]));
    net.run(SEC * 10);
    // Node 0 hears the others, but they do not hear it.
    net.passes = Box::new(|from, _| from != 0);
    net.run(SEC / 10);
    let now = net.now;
    let quorum = net.engine(0).quorum(now);
    let lease = quorum.lease.expect("a majority");
    assert_eq!(quorum.word, Some(lease));
    net.events.clear();
    net.run(IN_TIME);
    let changes = net.events.iter().filter_map(|(at, node, event)| match event {
        Event::QuorumChanged { verdict, .. } if *node == 0 => Some((*at, *verdict)),
        _ => None,
    });
    assert_eq!(changes.collect::<Vec<_>>(), [(lease, QuorumVerdict::Lost)]);
}

#[test]
fn a_late_answer_renews_the_lease_only_from_when_its_ping_was_sent() {
    let mut net = Net::converged(3, &voters(&[0, 1, 2]));
    net.run(SEC * 10);
    let mut voter = net.kill(0);
    let (begin, mut last, mut answers) = (net.now, net.now, Vec::new());
    while let Some(at) = voter.poll_timeout().filter(|at| *at <= begin + SEC * 3) {
        voter.tick(at);
        while let Some(ping) = voter.poll_transmit(at) {
            let Some(node) = (1..3).find(|node| address(*node) == ping.to) else { continue };
            last = at;
            net.engine(node).receive(at, address(0), &ping.bytes);
            while let Some(answer) = net.engine(node).poll_transmit(at) {
                answers.extend((answer.to == address(0)).then_some((node, answer.bytes)));
            }
        }
    }
    let late = last + SEC * 4;
    for (node, answer) in &answers {
        voter.receive(late, address(*node), answer);
    }
    let lease = voter.quorum(late).lease.expect("a majority, for a moment");
    assert!(lease <= last + SEC * 5, "pinged at {last}, answered at {late}, lease until {lease}");
}

#[test]
fn half_of_the_voters_is_a_minority_on_both_sides() {
    for config in [voters(&[0, 1, 2, 3]), expecting(4)] {
        let mut net = Net::converged(4, &config);
        net.run(SEC * 10);
        assert_eq!(verdicts(&net), [QuorumVerdict::Majority; 4]);
        partition(&mut net, &[0, 1]);
        net.run(IN_TIME);
        assert_eq!(verdicts(&net), [QuorumVerdict::Minority; 4]);
    }
}

#[test]
fn a_node_that_hears_others_but_cannot_reach_them_has_no_majority() {
    let mut net = Net::converged(3, &voters(&[0, 1, 2]));
    net.run(SEC * 10);
    net.passes = Box::new(|from, _| from != 0);
    net.run(IN_TIME);
    assert!(!net.engine(0).is_isolated());
    assert!(!has_majority(&net, 0) && has_majority(&net, 1));
}

#[test]
fn a_voter_that_restarts_on_the_other_side_never_causes_two_majorities() {
    // {0, 2} | {1}, and then {0} | {1, 2}: voter 2 dies and restarts on the other side.
    for config in [voters(&[0, 1, 2]), expecting(3)] {
        let mut net = Net::converged(3, &config);
        net.run(SEC * 10);
        partition(&mut net, &[0, 2]);
        net.run(SEC * 10);
        assert!(has_majority(&net, 0) && !has_majority(&net, 1));
        net.kill(2);
        partition(&mut net, &[0]);
        start(&mut net, 2, &config, 1);
        let (left, right, both) = watch(&mut net, SEC * 20, &[0]);
        assert_eq!((left, right), (1, 2), "each side had a majority once");
        assert!(!both, "but never at the same time");
    }
}

#[test]
fn a_voter_that_left_still_counts() {
    // Voters 3 and 4 leave, and only 0 and 1 know it. Then they restart on the side of 2. If
    // leaving reduced the number of voters, {0, 1} would be two of three, while {2, 3, 4} is three
    // of five.
    let config = voters(&[0, 1, 2, 3, 4]);
    let mut net = Net::converged(5, &config);
    net.run(SEC * 10);
    partition(&mut net, &[2]);
    net.run(SEC * 10);
    for node in [3, 4] {
        let now = net.now;
        net.engine(node).leave(now);
    }
    net.run(SEC * 2);
    assert!(
        [3, 4].iter().all(|node| verdict(&net, *node) == QuorumVerdict::Lost),
        "they have left"
    );
    net.kill(3);
    net.kill(4);
    partition(&mut net, &[0, 1]);
    start(&mut net, 3, &config, 2);
    start(&mut net, 4, &config, 2);
    net.run(IN_TIME);
    let (left, right, both) = watch(&mut net, SEC * 60, &[0, 1]);
    assert_eq!((left, right, both), (0, 3, false));
}

#[test]
fn members_beyond_the_expected_size_end_the_majority_and_are_reported() {
    let config = expecting(5);
    let mut net = Net::converged(5, &config);
    net.run(SEC * 10);
    partition(&mut net, &[0, 1, 2]);
    net.run(SEC * 10);
    net.events.clear();
    (5..8).for_each(|node| start(&mut net, node, &config, 3));
    net.run(IN_TIME);
    let (left, right, _) = watch(&mut net, SEC * 60, &[0, 1, 2]);
    assert_eq!((left, right), (3, 0));
    for node in 3..8 {
        assert_eq!(net.engine(node).quorum(Time::ZERO).excess, 3, "{node}");
        let reports_excess =
            |e: &Event| matches!(e, Event::QuorumChanged { quorum, .. } if quorum.excess > 0);
        assert!(net.events_at(node).any(reports_excess), "{node}");
    }
    // The tombstones expire, but the members still count.
    net.run(SEC * 320);
    assert_eq!(net.engine(3).members().count(), 5);
    assert_eq!(net.engine(3).quorum(Time::ZERO).excess, 3);
    assert!(!has_majority(&net, 3));
}

#[test]
fn a_restarted_member_counts_once_towards_the_expected_size() {
    let config = expecting(5);
    let mut net = Net::converged(4, &config);
    net.run(SEC * 10);
    start(&mut net, 4, &config, 0);
    net.kill(1);
    net.run(SEC * 10);
    start(&mut net, 1, &config, 0);
    net.run(SEC * 10);
    assert_eq!(verdicts(&net), [QuorumVerdict::Majority; 5]);
    assert!((0..5).all(|node| net.engines[node].as_ref().unwrap().quorum(net.now).heard == 5));
}

#[test]
fn a_failed_member_counts_towards_a_learned_electorate_until_it_leaves() {
    let mut net = Net::converged(4, &config());
    net.run(SEC * 10);
    let of = |net: &mut Net| net.engine(0).quorum(Time::ZERO).of;
    net.kill(3);
    net.run(SEC * 400);
    assert_eq!(net.engine(0).members().count(), 3, "its tombstone has expired");
    assert_eq!(of(&mut net), 4);
    let now = net.now;
    net.engine(2).leave(now);
    net.run(SEC * 5);
    assert_eq!(of(&mut net), 3);
}

#[test]
fn a_learned_majority_is_shown_but_not_asserted_and_needs_no_pings() {
    let mut net = Net::converged(3, &config());
    net.run(SEC * 20);
    assert_eq!(verdicts(&net), [QuorumVerdict::Majority; 3]);
    assert!((0..3).all(|node| !has_majority(&net, node)));
    assert!((0..3).all(|node| net.engine(node).stats().quorum_pings == 0));
}

#[test]
fn a_node_that_is_no_voter_follows_the_quorum_too() {
    let mut net = Net::converged(4, &voters(&[0, 1, 2]));
    net.run(SEC * 10);
    let quorum = net.engine(3).quorum(Time::from_millis(1));
    assert_eq!((quorum.heard, quorum.of), (3, 3));
    assert!(has_majority(&net, 3));
    partition(&mut net, &[0, 3]);
    net.run(IN_TIME);
    assert_eq!(verdict(&net, 3), QuorumVerdict::Minority);
    let now = net.now;
    assert_eq!(net.engine(3).silent_voters(now), ["n1", "n2"]);
}

#[test]
fn a_single_voter_always_has_a_majority() {
    let mut net = Net::converged(3, &voters(&[0]));
    net.run(SEC * 10);
    assert_eq!(verdicts(&net), [QuorumVerdict::Majority; 3]);
    partition(&mut net, &[0]);
    net.run(SEC * 30);
    assert_eq!(verdicts(&net), [QuorumVerdict::Majority, QuorumVerdict::Lost, QuorumVerdict::Lost]);
}

#[test]
fn a_silent_voter_is_pinged_once_per_period_and_others_rarely() {
    let mut net = Net::converged(3, &voters(&[0, 1, 2]));
    net.run(SEC * 10);
    let pings = |net: &mut Net| net.engine(0).stats().quorum_pings;
    let before = pings(&mut net);
    net.run(SEC * 100);
    let calm = pings(&mut net) - before;
    assert!(calm <= 60, "{calm}");
    net.kill(2);
    net.run(SEC * 10);
    let before = pings(&mut net);
    net.run(SEC * 100);
    let silent = pings(&mut net) - before;
    assert!((100..=100 + 60).contains(&silent), "{silent}");
}

#[test]
fn a_voter_without_a_vote_yet_is_not_pinged_more_often() {
    let config = voters(&[0, 1, 2]);
    let mut net = Net::converged(3, &config);
    net.run(SEC * 10);
    net.kill(2);
    start(&mut net, 2, &config, 0);
    let before = net.engine(0).stats().quorum_pings;
    net.run(SEC * 5);
    let pings = net.engine(0).stats().quorum_pings - before;
    assert!((1..=10).contains(&pings), "{pings}");
}
