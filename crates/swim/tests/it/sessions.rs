//! An agent's HTTP sessions are members, but no independent peers.

use std::time::Duration;

use headcount_state::Status;
use headcount_swim::{Engine, Event, QuorumVerdict};
use headcount_wire::Body;

use crate::net::{Net, address, config, datagram, identity, name};

const SETTLE: Duration = Duration::from_secs(60);

/// The nodes 1 to 3 are sessions of node 0. Further nodes are other hosts.
fn agent_with_sessions(nodes: usize) -> Net {
    with_sessions(nodes, 3)
}

fn with_sessions(nodes: usize, sessions: usize) -> Net {
    let mut net = Net::new(nodes, &config());
    for node in 1..=sessions {
        let mut own = identity(&name(node), address(node), 1_000, 100 + node as u64);
        own.tags.insert("session".to_owned(), name(0));
        net.engines[node] =
            Some(Engine::new(config(), own, node as u64, net.now).expect("an engine"));
    }
    (1..nodes).for_each(|node| net.join(node, 0));
    net.run(SETTLE);
    net
}

fn cut_off_agent() -> Net {
    let mut net = agent_with_sessions(6);
    net.streams_hang = true;
    net.passes = Box::new(|from, to| (from <= 3) == (to <= 3));
    net.run(SETTLE);
    net
}

#[test]
fn an_agent_with_only_its_sessions_left_misses_its_peers_and_is_not_isolated() {
    let mut net = cut_off_agent();
    assert_eq!((net.engine(0).cluster_health().missing, net.engine(0).is_isolated()), (2, false));
}

#[test]
fn an_agent_that_hears_other_hosts_sends_few_extra_pings() {
    let mut net = agent_with_sessions(12);
    net.log.clear();
    net.run(SETTLE);
    let [agent, other] = [0, 4].map(|node| {
        let sent = net.log.iter().filter(|(_, from, _)| *from == node);
        sent.filter(|(.., message)| matches!(message.body, Body::Ping { .. })).count()
    });
    assert!(agent < other * 3 / 2, "{agent} pings against {other}");
}

#[test]
fn a_single_agent_that_misses_only_sessions_is_not_isolated() {
    let mut net = agent_with_sessions(4);
    for session in 1..=3 {
        net.kill(session);
        net.run(SETTLE);
        assert!(!net.engine(0).is_isolated(), "without session {session}");
    }
}

#[test]
fn sessions_have_no_vote_in_a_learned_quorum() {
    let mut net = cut_off_agent();
    // The second time, the records of the missing members have expired.
    for _ in 0..2 {
        let now = net.now;
        let counts = [0, 1, 4].map(|node| net.engine(node).quorum(now));
        let counts = counts.map(|it| (it.heard, it.of, it.verdict(now) == QuorumVerdict::Majority));
        assert_eq!(counts, [(1, 3, false), (1, 3, false), (2, 3, true)]);
        net.run(SETTLE * 6);
    }
}

#[test]
fn an_agent_with_only_sessions_keeps_joining_through_its_seed() {
    let mut net = agent_with_sessions(4);
    net.engine(0).set_seeds(vec![address(9)]);
    net.run(SETTLE);
    let attempts = net.events_at(0).filter(|it| matches!(it, Event::Seed { .. })).count();
    assert!(attempts >= 30, "{attempts} attempts in 60 periods");
}

#[test]
fn the_acks_of_its_own_sessions_are_no_contact_for_an_agent() {
    let mut net = cut_off_agent();
    assert!(net.now.since(net.engine(0).host_acked()) >= SETTLE);
}

/// Delivers a ping from `node`, so that the agent hears the node without getting an ack.
fn hear(net: &mut Net, node: usize) {
    let ping = Body::Ping { nonce: 1, target: None };
    let cluster = config().cluster;
    let (now, bytes) = (net.now, datagram(net.engine(node), cluster, &ping, &[]));
    net.engine(0).receive(now, address(node), &bytes);
}

#[test]
fn an_agent_gets_acks_from_a_host_that_it_hears_but_rarely_probes() {
    let mut net = with_sessions(31, 29);
    let period = config().period;
    for _ in 0..200 {
        hear(&mut net, 30);
        net.run(period / 2);
        assert!(net.now.since(net.engine(0).host_acked()) <= period * 7);
    }
}

#[test]
fn a_host_that_failed_after_the_last_ack_belongs_to_the_last_contact_although_another_is_heard() {
    let mut net = agent_with_sessions(6);
    net.streams_hang = true;
    net.passes = Box::new(|from, to| (from <= 3) == (to <= 3));
    assert!(net.run_until(net.now + SETTLE, |net| net.count(0, Status::Failed) == 1));
    let live = (4..6).find(|host| net.status(0, *host) != Some(Status::Failed)).unwrap();
    hear(&mut net, live);
    let hosts = net.engine(0).hosts_of_last_contact();
    let mut addresses = Vec::from_iter(hosts.into_iter().map(|(_, address)| address));
    addresses.sort();
    assert_eq!(addresses, [address(4), address(5)]);
}
